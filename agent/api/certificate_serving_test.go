package api

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func stateWithNodes(ids ...string) *fsm.State {
	v := &fsm.State{Changed: 7, Applied: 20} // the later entries are turns, for which no proxy gets a table
	for _, id := range ids {
		v.Nodes = append(v.Nodes, fsm.Node{ID: id, Status: fsm.NodeAlive})
	}
	return v
}

func TestListShowsWhatTheNodesServe(t *testing.T) {
	now, shop := time.Now(), []string{"shop.test"}
	reports := map[string]Report{
		"n1": {TLS: &TLSReport{Open: true, File: &FileCertificate{Names: []string{"file.test"}, Until: now}}},
		"n2": {TLS: &TLSReport{Open: true, Failures: []LoadFailure{{Names: shop, Uploaded: true,
			Reason: "wrong key"}}}},
		"n3": {TLS: &TLSReport{PortError: "address in use"}},
		"n4": {},
	}
	list := CertificateList{Certificates: []CertificateInfo{
		{Names: shop, Uploaded: true, State: "valid"}, {Names: shop, State: "valid"},
	}}
	newServingReports(stateWithNodes("n1", "n2", "n3", "n4", "n5"), reports, 0).addTo(&list, now)

	var got []string
	for _, c := range list.Certificates {
		got = append(got, c.State+", "+c.Reason)
	}
	want := []string{
		"failed, not served by n2: it cannot be loaded: wrong key; not served by n3: address in use",
		"valid, not served by n3: address in use",
		"ended, only on n1, from its --tls-cert",
	}
	if !slices.Equal(got, want) || !slices.Equal(list.Unconfirmed, []string{"n4", "n5"}) {
		t.Errorf("list = %q, unconfirmed by %q, want %q, unconfirmed by n4 and n5", got, list.Unconfirmed, want)
	}
}

// timedReports gives each node's report as a function of the time since start.
type timedReports struct {
	start time.Time
	nodes map[string]func(time.Duration) *TLSReport
}

func (r timedReports) Reports(context.Context, *fsm.State) map[string]Report {
	out := map[string]Report{}
	for id, report := range r.nodes {
		out[id] = Report{TLS: report(time.Since(r.start))}
	}
	return out
}

func TestUploadWaitsForTheProxies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{backend: Backend{Reports: timedReports{time.Now(), map[string]func(time.Duration) *TLSReport{
			"late": func(d time.Duration) *TLSReport {
				return &TLSReport{Open: true, Index: 6 + uint64(d/time.Second)}
			},
			"opening": func(d time.Duration) *TLSReport { return &TLSReport{Open: d > 2*time.Second, Index: 7} },
			"stuck":   func(time.Duration) *TLSReport { return &TLSReport{Open: true, Index: 6} },
		}}}}

		for _, nodes := range [][]string{{"late"}, {"opening"}, {"late", "stuck"}} {
			reports, c := s.awaitServing(t.Context(), stateWithNodes(nodes...)), CertificateInfo{}
			reports.markUnserved(&c)
			if !slices.Equal(reports.unconfirmed, nodes[1:]) || len(c.Unserved) > 0 {
				t.Errorf("%q: unconfirmed = %q, unserved = %v, want %q and none",
					nodes, reports.unconfirmed, c.Unserved, nodes[1:])
			}
		}
	})
}

func TestRenewalWithTheSameKeyNamesOlderNodes(t *testing.T) {
	reports := newServingReports(stateWithNodes("n1", "n2"), map[string]Report{"n1": {TLS: &TLSReport{}}, "n2": {}}, 0)
	earlier := fsm.KeyPair{Key: "k", Chain: []byte("1")}

	err := reports.checkRenewalServed(earlier, fsm.KeyPair{Key: "k", Chain: []byte("2")})
	if err == nil || !strings.Contains(err.Error(), "release on n2 keeps") {
		t.Errorf("err = %v, want one that names n2", err)
	}
	if err := reports.checkRenewalServed(earlier, fsm.KeyPair{Key: "new", Chain: []byte("2")}); err != nil {
		t.Errorf("with a new key: %v", err)
	}
}

func TestLoginIsRefusedWhereItsZonesWouldBeIgnored(t *testing.T) {
	stored := fsm.DNSLogin{Token: "t", Zones: []fsm.DNSZone{{Name: "a.test"}}}
	changed := fsm.DNSLogin{Token: "t", Zones: []fsm.DNSZone{{Name: "b.test"}}}
	v := &fsm.State{Level: fsm.SafeDefaultsLevel - 1, DNS: fsm.DNS{Login: stored}}
	if checkZonesCanChange(v, changed) == nil || checkZonesCanChange(v, stored) != nil {
		t.Errorf("level %d: want only the login with other zones refused", v.Level)
	}

	v.Level++
	if err := checkZonesCanChange(v, changed); err != nil {
		t.Errorf("level %d: %v", v.Level, err)
	}
}
