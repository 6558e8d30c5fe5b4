package fsm

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

// SetWireGuard starts the tunnel (WireGuardOn) or turns it off.
type SetWireGuard struct {
	Mode WireGuardMode `json:"mode" level:"17"`
	By   string        `json:"by,omitempty"`
}

// Kind implements Command.
func (SetWireGuard) Kind() Kind { return KindSetWireGuard }

func (c SetWireGuard) author() string { return c.By }

func (c SetWireGuard) apply(d *draft) (any, error) {
	w := &d.WireGuard
	recordsFirstChoice := w.Mode == "" && d.AtLevel() >= SafeDefaultsLevel // a join over a public address needs one
	switch {
	case c.Mode != WireGuardOn && c.Mode != WireGuardOff:
		return nil, fmt.Errorf(`%w: mode is %q, expected "on" or "off"`, ErrOutOfRange, truncate(string(c.Mode)))
	case c.Mode == WireGuardOff && (w.Enabled() || recordsFirstChoice):
		w.Mode = WireGuardOff
		d.addEvent("wireguard-off", "", 0, "", "requests between nodes are not encrypted")
	case c.Mode == WireGuardOn && !w.Enabled():
		w.Mode, w.Peers = WireGuardStarting, slices.Clone(w.Peers)
		for i := range w.Peers {
			w.Peers[i].Ready = false
		}
		d.addEvent("wireguard-starting", "", 0, "", "the nodes are testing the tunnel")
	}
	return nil, nil
}

// ReportWireGuard records a node's public key. It turns a starting tunnel on once every live node
// is ready.
type ReportWireGuard struct {
	Node      string `json:"node" level:"17"`
	PublicKey string `json:"public_key"`
	BindAddr  string `json:"bind_addr"`
	Ready     bool   `json:"ready,omitempty"`
}

// Kind implements Command.
func (ReportWireGuard) Kind() Kind { return KindReportWireGuard }

func (c ReportWireGuard) validate() error {
	key, err := base64.StdEncoding.DecodeString(c.PublicKey)
	if err != nil || len(key) != 32 || base64.StdEncoding.EncodeToString(key) != c.PublicKey {
		return fmt.Errorf("%w: public_key is %q, expected 32 bytes in base64", ErrOutOfRange, truncate(c.PublicKey))
	}
	const longestIPv6 = 39
	if c.BindAddr == "" || len(c.BindAddr) > longestIPv6 || strings.Trim(c.BindAddr, "0123456789abcdef.:") != "" {
		return fmt.Errorf("%w: bind_addr is %q, expected an IP address", ErrOutOfRange, truncate(c.BindAddr))
	}
	return nil
}

func (c ReportWireGuard) apply(d *draft) (any, error) {
	n, ok := d.Node(c.Node)
	if !ok || n.Status == NodeLeft {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(c.Node))
	}
	if err := c.validate(); err != nil || !d.WireGuard.Enabled() {
		return nil, err
	}

	var peers []WireGuardPeer
	for _, p := range d.WireGuard.Peers {
		if _, member := d.WireGuardPeer(p.Node); !member || p.Node == c.Node {
			continue
		}
		if p.BindAddr != c.BindAddr && p.PublicKey != c.PublicKey {
			peers = append(peers, p)
		} else if other, _ := d.Node(p.Node); !other.Status.gone() { // a new machine may get a dead one's address
			return nil, fmt.Errorf("%w: node %s has the same key or --addr (%s); both must be unique", ErrExists, p.Node, p.BindAddr)
		}
	}

	old, _ := d.WireGuardPeer(c.Node)
	number := max(old.Number, 1)
	for slices.ContainsFunc(peers, func(p WireGuardPeer) bool { return p.Number == number }) {
		number++
	}
	if number > MaxWireGuardPeers {
		return nil, fmt.Errorf("%w: the tunnel connects at most %d nodes", ErrOutOfRange, MaxWireGuardPeers)
	}

	peers = append(peers, WireGuardPeer{Node: n.ID, NodeKey: n.Key, Number: number, PublicKey: c.PublicKey, BindAddr: c.BindAddr, Ready: c.Ready})
	slices.SortFunc(peers, func(a, b WireGuardPeer) int { return a.Number - b.Number })
	if !slices.Equal(peers, d.WireGuard.Peers) {
		d.WireGuard.Peers, d.Changed = peers, d.index
	}

	if d.WireGuardCanTurnOn() {
		d.WireGuard.Mode = WireGuardOn
		d.addEvent("wireguard-on", "", 0, "", "every node reaches the others through the tunnel")
	}

	return nil, nil
}
