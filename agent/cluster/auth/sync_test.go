package auth

import (
	"errors"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// A certificate that has expired, or was issued by a clock that ran ahead, is renewed from the
// local state before the node contacts another.
func TestInvalidCertificateIsRenewedAtStart(t *testing.T) {
	for name, offset := range map[string]time.Duration{"expired": -pki.NodeCertLifetime - time.Hour, "not begun": 365 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestCluster(t)
				n1, n2 := r.addNode("n1"), r.addNode("n2")
				c := n1.live.Get()
				a, _ := r.store.View().Trust.Authority(r.store.View().Trust.Signer)
				ca, err := n1.openCA(a)
				if err != nil {
					t.Fatal(err)
				}
				old := *c
				if old.Cert, err = ca.Sign(pki.Identity{Cluster: c.Cluster, Node: "n1"}, c.Key.Public(), time.Now().Add(offset), pki.NodeCertLifetime); err != nil {
					t.Fatal(err)
				}
				done, err := old.Complete()
				if err != nil {
					t.Fatal(err)
				}
				for _, err := range []error{n1.dir.SaveCredentials(done), n1.dir.SaveClusterKey(r.key), n1.dir.SaveGossipKeys(n1.GossipKeys())} {
					if err != nil {
						t.Fatal(err)
					}
				}
				again := NewManager("n1", n1.dir, r.store.View, slog.New(slog.DiscardHandler))
				if err := again.Load(datadir.Identity{ClusterID: c.Cluster, NodeID: "n1"}); err != nil {
					t.Fatal(err)
				}
				if err := handshake(again, n2); err == nil {
					t.Fatal("the invalid certificate was accepted")
				}
				registry := prometheus.NewRegistry()
				unregister, err := again.RegisterMetrics(registry)
				if err != nil {
					t.Fatal(err)
				}
				defer unregister()
				if got := readGauges(t, registry); got["orch_trust_certificate_end_seconds"] != done.Cert.NotAfter.Unix() || got["orch_trust_ca_end_seconds"] != done.CAs[0].NotAfter.Unix() {
					t.Errorf("metrics: %v", got)
				}
				again.syncKeys(time.Now(), func([][]byte) error { return nil })
				if err := handshake(again, n2); err != nil {
					t.Error(err)
				}
				if err := handshake(n2, again); err != nil {
					t.Error(err)
				}
				if got := readGauges(t, registry); got["orch_trust_certificate_end_seconds"] != time.Now().Add(pki.NodeCertLifetime).Unix() || got["orch_trust_behind"] != 0 {
					t.Errorf("metrics: %v", got)
				}
				kept, err := n1.dir.Credentials(c.Cluster)
				if err != nil || !kept.Cert.Equal(again.live.Get().Cert) {
					t.Errorf("on disk: %v", err)
				}
			})
		})
	}
}

func TestExpiryWarningsHaveAStartTime(t *testing.T) {
	r := newTestCluster(t)
	n := r.addNode("n1")
	cert := n.live.Get().Cert.NotAfter
	cas, err := Authorities(r.store.View())
	if err != nil {
		t.Fatal(err)
	}
	ca := cas[0].NotAfter
	for _, c := range []struct {
		now  time.Time
		want map[string]time.Time
	}{
		{cert.Add(-certificateWarningPeriod), nil},
		{cert.Add(-certificateWarningPeriod + time.Hour), map[string]time.Time{"certificate": cert.Add(-certificateWarningPeriod)}},
		{ca.Add(-caWarningPeriod + time.Hour), map[string]time.Time{"certificate": cert.Add(-certificateWarningPeriod), "CA": ca.Add(-caWarningPeriod)}},
	} {
		got := map[string]time.Time{}
		for _, i := range n.Impairments(r.store.View(), c.now) {
			got[i.What] = i.Since
		}
		if !maps.EqualFunc(got, c.want, time.Time.Equal) {
			t.Errorf("at %s: %v, want %v", c.now, got, c.want)
		}
	}
}

func readGauges(t *testing.T, r *prometheus.Registry) map[string]int64 {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]int64{}
	for _, f := range families {
		out[f.GetName()] = int64(f.GetMetric()[0].GetGauge().GetValue())
	}
	return out
}

// A node that replays its log passes states from before a CA rotation. Wherever it stops, the
// others must still accept it.
func TestKeysDoNotGoBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		n1, n2, late := r.addNode("n1"), r.addNode("n2"), r.addNode("n3")
		ignoreGossip := func([][]byte) error { return nil }
		var past []*fsm.State
		do := func(c fsm.Command) {
			past = append(past, r.store.View())
			r.mustApply(c)
			n1.syncKeys(time.Now(), ignoreGossip)
			n2.syncKeys(time.Now(), ignoreGossip)
		}
		for range 2 {
			time.Sleep(time.Minute)
			old := r.store.View().Trust.Signer
			a, err := NewAuthority(r.store.View().ClusterID, r.key)
			if err != nil {
				t.Fatal(err)
			}
			do(fsm.AddAuthority{Seen: r.index, Authority: a})
			do(fsm.SetSigner{Seen: r.index, Digest: a.Digest})
			do(fsm.DropAuthority{Seen: r.index, Digest: old})
		}
		for i, v := range past {
			n1.state = func() *fsm.State { return v }
			n1.syncKeys(time.Now(), ignoreGossip)
			if err := errors.Join(handshake(n1, n2), handshake(n2, n1)); err != nil {
				t.Fatalf("state %d: %v", i, err)
			}
		}
		late.syncKeys(time.Now(), ignoreGossip)
		if err := handshake(late, n2); err != nil {
			t.Errorf("a node that has seen only the last state: %v", err)
		}
	})
}
