package consensus

import (
	"maps"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// addressOverrides holds the addresses to dial in place of those in the Raft configuration, by node ID.
type addressOverrides = atomic.Pointer[map[string]string]

// OverrideAddresses makes this node dial the given members, by ID, at other addresses than those in the Raft
// configuration, which cannot change without a quorum. It replaces the overrides of the previous call.
//
// A member is never dialed at both addresses, so it has one vote even if a clone of it runs at the other.
func (n *Node) OverrideAddresses(addrs map[string]string) { n.overrides.Store(new(maps.Clone(addrs))) }

// target returns the name under which the transport dials a member and pools its connections.
func (t transport) target(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	if overrides := t.overrides.Load(); overrides != nil {
		if addr, ok := (*overrides)[string(id)]; ok {
			return addressWithID(id, raft.ServerAddress(addr))
		}
	}
	return addressWithID(id, configured)
}
