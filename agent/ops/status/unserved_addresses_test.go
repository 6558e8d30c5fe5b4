package status

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

func TestNoteListsOnlyUnservedPublicAddresses(t *testing.T) {
	for addrs, want := range map[string]string{
		"192.0.2.1 127.0.0.1 ::1 10.0.0.1 172.17.0.1 100.64.0.1 169.254.32.1 fe80::1 fd00::1": "",
		"192.0.2.1 192.0.2.2 2001:db8::1":         "192.0.2.2, 2001:db8::1",
		"192.0.2.2 192.0.2.3 192.0.2.4 192.0.2.5": "192.0.2.2, 192.0.2.3, 192.0.2.4 and 1 more",
	} {
		var local []net.Addr
		for a := range strings.FieldsSeq(addrs) {
			local = append(local, &net.IPNet{IP: net.ParseIP(a), Mask: net.CIDRMask(120, 128)})
		}
		notes := unservedNotes("n1", netip.MustParseAddr("192.0.2.1"), local)
		if (notes == nil) != (want == "") || want != "" && !strings.Contains(notes[0], "not on "+want+";") {
			t.Errorf("notes for %s = %q, want a list of %q", addrs, notes, want)
		}
	}
}
