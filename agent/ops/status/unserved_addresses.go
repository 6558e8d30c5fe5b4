package status

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// addressRefreshInterval is how long the note is cached, because the leader asks for reports often.
	addressRefreshInterval = 5 * time.Second
	// maxNotedAddresses limits the addresses that a note lists.
	maxNotedAddresses = 3
)

// sharedAddressSpace is used by carrier-grade NAT and by VPNs (RFC 6598).
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// unservedAddresses caches the note about public addresses on which the proxy does not listen.
type unservedAddresses struct {
	mu        sync.Mutex
	listening netip.Addr // invalid until the public port is open
	checkedAt time.Time
	notes     []string
}

// SetServing records that the public port is open at addr.
func (sr *Reporter) SetServing(addr net.Addr) {
	tcp, _ := addr.(*net.TCPAddr)
	sr.unserved.mu.Lock()
	defer sr.unserved.mu.Unlock()
	sr.unserved.listening = tcp.AddrPort().Addr().Unmap()
	sr.Serving.Store(true)
}

// addressNotes returns nothing for a proxy on loopback, which is not meant to be public.
func (sr *Reporter) addressNotes() []string {
	u := &sr.unserved
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.listening.IsGlobalUnicast() && time.Since(u.checkedAt) >= addressRefreshInterval {
		if local, err := net.InterfaceAddrs(); err == nil {
			u.checkedAt, u.notes = time.Now(), unservedNotes(sr.Self, u.listening, local)
		}
	}
	return slices.Clone(u.notes)
}

func unservedNotes(node string, listening netip.Addr, local []net.Addr) []string {
	var unserved []string
	for _, l := range local {
		prefix, _ := netip.ParsePrefix(l.String()) // an invalid address is not global
		if a := prefix.Addr(); a != listening && a.IsGlobalUnicast() && !a.IsPrivate() && !sharedAddressSpace.Contains(a) {
			unserved = append(unserved, a.String())
		}
	}
	if len(unserved) == 0 {
		return nil
	}
	list := strings.Join(unserved[:min(len(unserved), maxNotedAddresses)], ", ")
	if more := len(unserved) - maxNotedAddresses; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return []string{fmt.Sprintf("%s serves requests on %s, but not on %s; to serve all its addresses, "+
		"add --listen-all to ORCHD_OPTS in its /etc/default/orchd and run 'systemctl restart orchd'", node, listening, list)}
}
