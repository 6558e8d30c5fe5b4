package fsm

import "slices"

// WireGuardLevel introduced the tunnel between nodes.
const WireGuardLevel = 17

// MaxWireGuardPeers is the number of addresses in the tunnel's network.
const MaxWireGuardPeers = 254

// WireGuardMode says how nodes reach the containers of other nodes.
type WireGuardMode string

// The modes. The zero value means that nobody has turned WireGuard on or off.
const (
	WireGuardOff      WireGuardMode = "off"
	WireGuardStarting WireGuardMode = "starting" // nodes test the tunnel; traffic is still plain
	WireGuardOn       WireGuardMode = "on"
)

// WireGuard is the state of the tunnel between nodes.
type WireGuard struct {
	Mode WireGuardMode `json:"mode"`
	// Peers may include removed nodes; see State.WireGuardPeer.
	Peers []WireGuardPeer `json:"peers,omitempty"` // by Number
}

// Enabled reports whether nodes maintain the tunnel.
func (w WireGuard) Enabled() bool { return w.Mode == WireGuardStarting || w.Mode == WireGuardOn }

// WireGuardPeer is one node's end of the tunnel.
type WireGuardPeer struct {
	Node      string `json:"node"`
	NodeKey   string `json:"node_key,omitempty"` // Node.Key, because a later node may have the same ID
	Number    int    `json:"number"`             // determines its address in the tunnel
	PublicKey string `json:"public_key"`
	BindAddr  string `json:"bind_addr"`       // address that its containers are published on
	Ready     bool   `json:"ready,omitempty"` // it reached all others while the tunnel was starting
}

// WireGuardPeer returns the entry of a node that is a member and has reported its key.
func (s *State) WireGuardPeer(node string) (WireGuardPeer, bool) {
	if n, ok := s.Node(node); ok && n.Status != NodeLeft {
		for _, p := range s.WireGuard.Peers {
			if p.Node == node && p.NodeKey == n.Key {
				return p, true
			}
		}
	}
	return WireGuardPeer{}, false
}

// WireGuardCanTurnOn reports whether the tunnel is starting and every live node is ready.
func (s *State) WireGuardCanTurnOn() bool {
	return s.WireGuard.Mode == WireGuardStarting && !slices.ContainsFunc(s.Nodes, func(n Node) bool {
		p, _ := s.WireGuardPeer(n.ID)
		return !p.Ready && !n.Status.gone()
	})
}
