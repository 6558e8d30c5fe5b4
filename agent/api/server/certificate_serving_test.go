package server

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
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
	reports := map[string]api.Report{
		"n1": {TLS: &api.TLSReport{Open: true, File: &api.FileCertificate{Names: []string{"file.test"}, Until: now}}},
		"n2": {TLS: &api.TLSReport{Open: true, Failures: []api.LoadFailure{{Names: shop, Uploaded: true,
			Reason: "wrong key"}}}},
		"n3": {TLS: &api.TLSReport{PortError: "address in use"}},
		"n4": {},
	}
	list := api.CertificateList{Certificates: []api.CertificateInfo{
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
	nodes map[string]func(time.Duration) *api.TLSReport
}

func (r timedReports) Reports(context.Context, *fsm.State) map[string]api.Report {
	out := map[string]api.Report{}
	for id, report := range r.nodes {
		out[id] = api.Report{TLS: report(time.Since(r.start))}
	}
	return out
}

func TestUploadWaitsForTheProxies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{backend: Backend{Reports: timedReports{time.Now(), map[string]func(time.Duration) *api.TLSReport{
			"late": func(d time.Duration) *api.TLSReport {
				return &api.TLSReport{Open: true, Index: 6 + uint64(d/time.Second)}
			},
			"opening": func(d time.Duration) *api.TLSReport {
				return &api.TLSReport{Open: d > 2*time.Second, Index: 7}
			},
			"stuck": func(time.Duration) *api.TLSReport { return &api.TLSReport{Open: true, Index: 6} },
		}}}}

		for _, nodes := range [][]string{{"late"}, {"opening"}, {"late", "stuck"}} {
			reports, c := s.awaitServing(t.Context(), stateWithNodes(nodes...)), api.CertificateInfo{}
			reports.markUnserved(&c)
			if !slices.Equal(reports.unconfirmed, nodes[1:]) || len(c.Unserved) > 0 {
				t.Errorf("%q: unconfirmed = %q, unserved = %v, want %q and none",
					nodes, reports.unconfirmed, c.Unserved, nodes[1:])
			}
		}
	})
}

func TestRenewalWithTheSameKeyNamesOlderNodes(t *testing.T) {
	reports := newServingReports(stateWithNodes("n1", "n2"),
		map[string]api.Report{"n1": {TLS: &api.TLSReport{}}, "n2": {}}, 0)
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

func TestRepeatedUploadIsServedOrSaysWhyNot(t *testing.T) {
	pair := fsm.KeyPair{Chain: []byte("1"), Key: "k", Until: 90}
	first := fsm.PutCertificate{Names: []string{"a.test", "b.test"}, Pair: pair}
	second := fsm.PutCertificate{Names: []string{"a.test"}, Pair: fsm.KeyPair{Chain: []byte("2"), Key: "k", Until: 90}}
	renewed := first
	renewed.Pair.Chain = []byte("3")

	for _, level := range []int{fsm.SafeDefaultsLevel - 1, fsm.SafeDefaultsLevel} {
		v := &fsm.State{Level: level}
		put := func(c fsm.PutCertificate) (err error) {
			if v, err = stateAfterPut(v, c); err != nil {
				t.Fatal(err)
			}
			stored, _ := v.Certificate(c.Names...)
			if !reflect.DeepEqual(stored.Pair, c.Pair) {
				t.Errorf("level %d: pair = %+v, want %+v", level, stored.Pair, c.Pair)
			}
			return checkServed(stored, certificateOverrides(v, stored, 1))
		}

		if err := errors.Join(put(first), put(second)); err != nil {
			t.Fatal(err)
		}
		if err := put(first); (err == nil) != (level == fsm.SafeDefaultsLevel) {
			t.Errorf("level %d: err = %v, want one only below level %d", level, err, fsm.SafeDefaultsLevel)
		}
		if err := put(renewed); err != nil {
			t.Errorf("level %d: renewal: %v", level, err)
		}
	}
}

func TestListShowsUploadsThatReplaceACMECertificates(t *testing.T) {
	v := &fsm.State{Certificates: []fsm.Certificate{
		{Names: []string{"*.a.test"}, Uploaded: true, Pair: fsm.KeyPair{Until: 50}},
		{Names: []string{"www.a.test"}, Pair: fsm.KeyPair{Until: 90}},
	}}
	for now, want := range map[int64][]api.CertificateOverride{1: {{Name: "www.a.test", By: []string{"*.a.test"}}},
		50: nil} {
		if got := certificateOverrides(v, v.Certificates[1], now); !reflect.DeepEqual(got, want) {
			t.Errorf("overrides at %d = %v, want %v", now, got, want)
		}
	}
}

func TestPutReportsNamesThatKeepAnotherCertificate(t *testing.T) {
	old := []string{"a.test", "www.b.test"}
	for level, want := range map[int][]api.CertificateOverride{
		11: {{Name: "a.test", By: old}, {Name: "www.b.test", By: old}},
		12: {{Name: "www.b.test", By: old}},
	} {
		v := &fsm.State{Level: level, Certificates: []fsm.Certificate{{Names: old, Uploaded: true, Pair: fsm.KeyPair{Key: "old", Until: 365}}}}
		put := fsm.PutCertificate{Names: []string{"*.b.test", "a.test", "c.test"}, Pair: fsm.KeyPair{Chain: []byte("new"), Key: "new", Until: 90}}
		v, err := stateAfterPut(v, put)
		if err != nil {
			t.Fatal(err)
		}
		stored, _ := v.Certificate(put.Names...)
		got := certificateOverrides(v, stored, 1)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("level %d: overrides = %v, want %v", level, got, want)
		}
		err = checkServed(stored, got)
		if level == 12 && err != nil {
			t.Errorf("level 12: err = %v, want none", err)
		}
		if level == 11 && (!errors.Is(err, fsm.ErrExists) || !strings.Contains(err.Error(), "not served for a.test because") || !strings.Contains(err.Error(), "'orchctl cert rm a.test www.b.test'")) {
			t.Errorf("level 11: err = %v, want one that names a.test and the certificate to remove", err)
		}
	}
}
