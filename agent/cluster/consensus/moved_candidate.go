package consensus

import (
	"errors"
	"net/netip"
)

var errMovedCandidate = errors.New("this node requests no votes until its new address is confirmed")

// AllowMovedCandidate sets whether this node requests votes while the Raft configuration has another IP address
// for it. By default it does not: it may be a clone, whose original has a quorum with other voters.
func (n *Node) AllowMovedCandidate(allowed bool) { n.movedCandidateAllowed.Store(allowed) }

func (n *Node) mayRequestVotes() bool {
	if n.raft.Load() == nil {
		return false
	}
	self, _, err := n.findMember(n.cfg.ID)
	return err == nil && (!self.HasMovedTo(n.Addr()) || n.movedCandidateAllowed.Load())
}

// HasMovedTo reports whether addr has another IP address than the member's configured one. Another port or
// spelling is no move, and a host name or wildcard address cannot show one.
func (m Member) HasMovedTo(addr string) bool {
	configured, present := specificIP(m.Addr), specificIP(addr)
	return configured.IsValid() && present.IsValid() && configured != present
}

// specificIP returns the canonical IP address of IP:PORT, or the zero value if it names none.
func specificIP(addr string) netip.Addr {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil || parsed.Addr().IsUnspecified() {
		return netip.Addr{}
	}
	return parsed.Addr().Unmap().WithZone("")
}
