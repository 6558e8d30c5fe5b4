package firewall

import (
	"bytes"
	"encoding/binary"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// A listing starts a program, which would be a third of what an idle node does. Where iptables
// writes to nftables the kernel counts every change of any rule, and to ask for that is one message.

// maxSkippedListings listings in a row: somebody may have changed which iptables this machine uses.
const maxSkippedListings = 30

// listingCache is what is known of the last one.
type listingCache struct {
	nftables   bool   // it was of these
	generation uint32 // before it, if it found the rules right; else 0
	skipped    int    // since
}

// usesNftables says whether a listing tells that it is. Older releases of iptables may not.
func usesNftables(out []byte) bool {
	first, _, _ := bytes.Cut(out, []byte("\n"))
	return bytes.HasPrefix(first, []byte("#")) && bytes.Contains(first, []byte("(nf_tables)"))
}

// unchanged says whether no rule has changed since the listing, and which generation it is now.
func (l *listingCache) unchanged() (ok bool, current uint32) {
	if !l.nftables {
		return false, 0
	}
	current = nftablesGeneration()
	l.skipped++
	return current != 0 && current == l.generation && l.skipped <= maxSkippedListings, current
}

// nftablesGeneration of the rules of nftables; 0 where the kernel does not say.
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
