package cluster

import (
	"fmt"
	"net/netip"

	"orch/agent/api"
	"orch/fsm"
)

// checkEncryptionChoice refuses a node whose requests would cross a public address in plain text, unless a user has
// chosen that. Below fsm.SafeDefaultsLevel, the state cannot record such a choice.
func checkEncryptionChoice(v *fsm.State, joiner fsm.Node, key string) error {
	if v.WireGuard.Mode != "" || v.AtLevel() < fsm.SafeDefaultsLevel {
		return nil
	}
	if admitted, ok := v.Node(joiner.ID); ok && admitted.Key == key {
		return nil // it resumes an interrupted join
	}

	for _, member := range v.Nodes {
		isOtherMachine := member.Status != fsm.NodeLeft && member.Addr != joiner.Addr
		if isOtherMachine && (isPublicAddr(member.Addr) || isPublicAddr(joiner.Addr)) {
			return fmt.Errorf("%w: requests between %s (%s) and %s (%s) would cross a public network in plain text: "+
				"on a member, run 'orchctl wireguard on' to encrypt them, or 'orchctl wireguard off' if you trust "+
				"that network; then join again with the same token",
				api.ErrBadRequest, joiner.ID, joiner.Addr, member.ID, member.Addr)
		}
	}

	return nil
}

// sharedAddressSpace (RFC 6598) is used by providers' internal networks and by Tailscale.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

func isPublicAddr(text string) bool {
	ip, _ := netip.ParseAddr(text) // the zero address is not global
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !sharedAddressSpace.Contains(ip.Unmap())
}
