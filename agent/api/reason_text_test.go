package api

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Nodes of different releases must store the same bytes, so the stored texts must never change.
func TestEventsAreStoredAsReleasedAndRewordedForDisplay(t *testing.T) {
	const latest = 1 << 20
	web := func(hosts ...string) fsm.PutService {
		return fsm.PutService{Spec: appspec.Spec{Name: "web", Image: "web:1", Hosts: hosts}.WithDefaults()}
	}
	db := appspec.Spec{Name: "db", Image: "db:1", Private: true, Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}}
	steps := []struct {
		command       fsm.Command
		stored, shown string // of one of its events; empty if the command is only a preparation
	}{
		{command: fsm.InitCluster{ClusterID: "c1", Level: 11, Authority: &fsm.Authority{Digest: "ca1"}}},
		{fsm.SetLevel{Level: 12, Seen: latest}, "every node knows level 12", "every node supports state level 12"},
		{command: fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}}},
		{command: fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "r2", APIAddr: "a2"}}},

		{fsm.PutToken{Token: fsm.JoinToken{Digest: "t", Uses: 1}}, "for 1 nodes, until 1970-01-01T00:00:00Z", "for 1 node, until 1970-01-01T00:00:00Z"},
		{fsm.AddAuthority{Seen: latest, Authority: fsm.Authority{Digest: "ca2"}},
			"a new CA is trusted beside the old one: ca2", "a new CA is trusted in addition to the old one: ca2"},
		{command: fsm.SetSigner{Seen: latest, Digest: "ca2"}},
		{fsm.DropAuthority{Seen: latest, Digest: "ca1"}, "the old CA is trusted no more: ca1", "the old CA is no longer trusted: ca1"},

		{fsm.SetACME{ACME: fsm.ACME{Directory: "https://acme.test", Key: "k"}},
			"https://acme.test is asked for certificates", "certificates are ordered from https://acme.test"},
		{fsm.SetACME{}, "no server is asked for certificates any more", "ACME is disabled"},
		{fsm.PutCertificate{Names: []string{"a.test"}, Pair: fsm.KeyPair{Chain: []byte{1}, Key: "k", Issuer: "Test CA", Until: 1000}},
			"a.test: by Test CA, until 1970-01-01 00:00:01", "a.test: issued by Test CA, valid until 1970-01-01 00:00:01"},

		{web("a.test", "b.test"), "web:1; answers to a.test, b.test", "web:1; serves a.test, b.test"},
		{web(), "revision 2: web:1; answers to every name", "revision 2: web:1; serves any host"},
		{fsm.RollBack{Service: "web", Left: 2, To: 1, Reason: "slow"},
			"from revision 2 to 1: slow; answers to a.test, b.test", "from revision 2 to 1: slow; serves a.test, b.test"},
		{fsm.RollBack{Service: "web", Left: 3, To: 1, By: "ann", Reason: "slow; answers to tickets"},
			"from revision 3 to 1: slow; answers to tickets", "from revision 3 to 1: slow; answers to tickets"},
		{fsm.RollBack{Service: "web", Left: 4, To: 2, By: clusterAuthor, Reason: "web/1 on n1 keeps crashing: " + fsm.ReasonCannotRun + "n1"},
			"from revision 4 to 2: web/1 on n1 keeps crashing: can not run on n1; answers to every name",
			"from revision 4 to 2: web/1 on n1 keeps crashing: cannot run on n1; serves any host"},
		{fsm.ManualScale{Service: "web", Count: 1}, "1 containers", "1 container"},
		{command: fsm.Place{Service: "web", Number: 1, Node: "n1", Port: 8000}},
		{command: fsm.Observe{Node: "n1", Service: "web", Number: 1, Generation: 1, Phase: fsm.Stopped}},
		{fsm.Stop{Row: fsm.Row{Service: "web", Number: 1, Generation: 1, Seen: latest}}, "it had ended before", "it had already exited"},

		{command: fsm.ReportVolumes{Node: "n1", Directories: []fsm.FoundDirectory{{Key: "data"}}}},
		{fsm.PutService{Spec: db.WithDefaults()}, "data: its data are on this node", "data: its data is on this node"},
		{fsm.MoveVolume{Key: "data", Seen: latest, To: "n2", Abandon: true},
			"data continues with what this node has; its data on n1 were abandoned", "data now uses this node's directory; its data on n1 was abandoned"},
		{command: fsm.Place{Service: "db", Number: 1, Node: "n2", Port: 8001}},
		{fsm.MoveVolume{Key: "data", Seen: latest, To: "n1", Abandon: true}, "the data of volume data were abandoned", "the data of volume data was abandoned"},

		{fsm.Note{What: "note", Reason: "1 containers"}, "1 containers", "1 containers"},
	}
	v := &fsm.State{}
	for _, step := range steps {
		var err error
		if v, _, err = fsm.Apply(v, v.Applied+1, 1, 0, step.command); err != nil {
			t.Fatalf("%T: %v", step.command, err)
		}
		shown := map[string]string{}
		for _, e := range v.Events {
			if e.Index == v.Applied {
				shown[e.Reason] = EventReason(v, e)
			}
		}
		if shown[step.stored] != step.shown {
			t.Errorf("%T: stored and shown texts = %q, want %q shown as %q", step.command, shown, step.stored, step.shown)
		}
	}
}
