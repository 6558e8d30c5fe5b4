package firewall

import (
	"bytes"
	"encoding/binary"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Listing the rules starts a process, which would be a third of the work of an idle node. If
// iptables uses the nftables backend, the kernel counts every rule change, and one netlink message
// reads that counter.

// maxSkippedListings limits how many consecutive listings are skipped, because the host may have
// been switched to another iptables backend.
const maxSkippedListings = 30

// listingCache describes the last listing of the rules.
type listingCache struct {
	nftables   bool   // it came from the nftables backend
	generation uint32 // the generation just before it, if the rules were correct; otherwise 0
	skipped    int    // listings skipped since then
}

// usesNftables reports whether a listing names the nftables backend. Older releases of iptables may
// not name it.
func usesNftables(out []byte) bool {
	first, _, _ := bytes.Cut(out, []byte("\n"))
	return bytes.HasPrefix(first, []byte("#")) && bytes.Contains(first, []byte("(nf_tables)"))
}

// unchanged reports whether the rules are unchanged since the last listing, and returns the current
// generation.
func (l *listingCache) unchanged() (ok bool, current uint32) {
	if !l.nftables {
		return false, 0
	}
	current = nftablesGeneration()
	l.skipped++
	return current != 0 && current == l.generation && l.skipped <= maxSkippedListings, current
}

// nftablesGeneration returns the generation of the nftables ruleset, or 0 if the kernel does not
// report it.
func nftablesGeneration() uint32 {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETGEN, 0)
	req.AddData(&nl.Nfgenmsg{NfgenFamily: unix.AF_UNSPEC, Version: unix.NFNETLINK_V0})
	responses, err := req.Execute(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWGEN)
	if err != nil || len(responses) != 1 || len(responses[0]) < nl.SizeofNfgenmsg {
		return 0
	}
	all, err := nl.ParseRouteAttrAsMap(responses[0][nl.SizeofNfgenmsg:])
	if id := all[unix.NFTA_GEN_ID].Value; err == nil && len(id) == 4 {
		return binary.BigEndian.Uint32(id)
	}
	return 0
}
