package status

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestBundlesGetPublicAddresses(t *testing.T) {
	v := &fsm.State{PublicAPI: fsm.PublicAPI{Enabled: true}, Nodes: []fsm.Node{
		{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "n3", Status: fsm.NodeAlive},
		{ID: "n4", Status: fsm.NodeDead}, {ID: "n5", Status: fsm.NodeLeft},
	}}
	reports := map[string]api.Report{
		"n1": {PublicAPI: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:443")}},
		"n2": {PublicAPI: []netip.AddrPort{netip.MustParseAddrPort("100.64.0.2:8443")}},
	}
	expect := func(private bool, addrs ...string) {
		t.Helper()
		s := publicAPIStatus(v, reports)
		if !slices.Equal(s.Addrs, addrs) || s.Private != private || !slices.Equal(s.Waiting, []string{"n3"}) || !slices.Equal(s.Down, []string{"n4"}) {
			t.Errorf("status = %+v, want %v with Private = %v, n3 waiting and n4 down", s, addrs, private)
		}
	}
	expect(true, "10.0.0.1:443", "100.64.0.2:8443")
	v.DNS = fsm.DNS{Owners: map[string]string{"203.0.113.2": "n2"}, Records: []fsm.DNSRecord{{Addr: "2001:db8::1", Node: "n1"}}}
	expect(false, "203.0.113.2:8443", "[2001:db8::1]:443")
	v.PublicAPI.Hosts = []string{"orch.example:443"}
	expect(false, "orch.example:443")
}

func TestExpiringBundlesAreNotified(t *testing.T) {
	const day = int64(24 * time.Hour / time.Millisecond)
	v := &fsm.State{Trust: fsm.Trust{Users: []fsm.User{
		{Name: "ci", Role: fsm.RoleDeploy, Until: 113 * day, Projects: fsm.NewUserScope("blog", appspec.PreviewsPrefix+"shop")},
		{Name: "late", Until: 99 * day}, {Name: "new", Until: 115 * day}, {Name: "old", Until: 85 * day},
	}}}
	got := observeProblems(v, nil, 100*day).Problems
	if len(got) != 2 || got[0].Key != "bundle:ci" || !strings.Contains(got[1].Summary, "late expired") ||
		!strings.Contains(got[0].Advice, "'orchctl grant ci --role deploy --project blog --previews-of shop'") {
		t.Errorf("problems = %+v, want those of ci and late", got)
	}
}
