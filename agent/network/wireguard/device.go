package wireguard

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"orch/agent/lib/disk"
	"orch/fsm"
)

// keyFile holds the private key, so that the tunnel returns after a reboot without a quorum.
const keyFile = "wireguard.key"

// loadKey returns the node's private key. It replaces one that is missing or damaged.
func loadKey(dir string) (wgtypes.Key, error) {
	path := filepath.Join(dir, keyFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wgtypes.Key{}, err
	}
	key, err := wgtypes.ParseKey(string(text))
	if err == nil {
		return key, nil
	}
	if key, err = wgtypes.GeneratePrivateKey(); err != nil {
		return key, err
	}
	return key, disk.WriteAtomically(path, []byte(key.String()))
}

// wantedPeers returns the entries of the other members, including dead ones.
func wantedPeers(v *fsm.State, self string) (peers []wgtypes.PeerConfig) {
	for _, n := range v.Nodes {
		p, ok := v.WireGuardPeer(n.ID)
		if !ok || n.ID == self {
			continue
		}
		key, keyErr := wgtypes.ParseKey(p.PublicKey)
		endpoint, addrErr := netip.ParseAddr(n.Addr)
		if keyErr != nil || addrErr != nil || !bindAddr(p).IsValid() {
			continue
		}
		bits := Addr(p).BitLen()
		peers = append(peers, wgtypes.PeerConfig{
			PublicKey: key, Endpoint: net.UDPAddrFromAddrPort(netip.AddrPortFrom(endpoint, Port)),
			ReplaceAllowedIPs: true, AllowedIPs: []net.IPNet{*ipNet(Addr(p), bits), *ipNet(bindAddr(p), bits)},
		})
	}
	return peers
}

// peerChanges leaves correct entries alone, because rewriting one can drop packets.
func peerChanges(have []wgtypes.Peer, want []wgtypes.PeerConfig) (changes []wgtypes.PeerConfig) {
	current := map[wgtypes.Key]wgtypes.Peer{}
	for _, p := range have {
		current[p.PublicKey] = p
	}
	for _, w := range want {
		p := current[w.PublicKey]
		delete(current, w.PublicKey)
		if !slices.Equal(sortedNetworks(p.AllowedIPs), sortedNetworks(w.AllowedIPs)) {
			changes = append(changes, w)
		} else if p.Endpoint == nil || !p.Endpoint.IP.Equal(w.Endpoint.IP) {
			changes = append(changes, wgtypes.PeerConfig{PublicKey: w.PublicKey, Endpoint: w.Endpoint})
		}
	}
	for key := range current {
		changes = append(changes, wgtypes.PeerConfig{PublicKey: key, Remove: true})
	}
	return changes
}

func sortedNetworks(networks []net.IPNet) (out []string) {
	for _, n := range networks {
		out = append(out, n.String())
	}
	slices.Sort(out)
	return out
}

func configureDevice(name string, key wgtypes.Key, peers []wgtypes.PeerConfig) error {
	client, err := wgctrl.New()
	if err != nil {
		return err
	}
	defer client.Close()

	device, err := client.Device(name)
	if err != nil {
		return fmt.Errorf("read the settings of %s: %w", name, err)
	}

	change := wgtypes.Config{Peers: peerChanges(device.Peers, peers)}
	if device.PrivateKey != key || device.ListenPort != Port {
		change.PrivateKey, change.ListenPort = &key, new(Port)
	} else if len(change.Peers) == 0 {
		return nil
	}

	if err := client.ConfigureDevice(name, change); err != nil {
		return fmt.Errorf("configure %s on UDP port %d: %w", name, Port, err)
	}

	return nil
}
