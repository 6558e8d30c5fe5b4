package status

import (
	"slices"
	"testing"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

// liveState returns a cluster that lacks nothing.
func liveState() *fsm.State {
	return &fsm.State{
		Level: fsm.NewestLevel,
		Nodes: []fsm.Node{
			{ID: "n1", Addr: "192.0.2.1", Status: fsm.NodeAlive},
			{ID: "n2", Addr: "192.0.2.2", Status: fsm.NodeAlive},
			{ID: "n3", Addr: "192.0.2.3", Status: fsm.NodeAlive},
		},
		Services: []fsm.Service{
			{Name: "web", Spec: appspec.Spec{Name: "web", Project: "shop", Hosts: []string{"shop.example.com"}}},
		},
		ACME:             fsm.ACME{Directory: "https://acme.example.com/directory"},
		BackupRepository: &fsm.BackupRepository{Location: "/backups"},
		Notifications: fsm.Notifications{
			Targets: []fsm.NotifyTarget{{Format: fsm.NotifySlack}, {Format: fsm.NotifyHeartbeat}},
		},
	}
}

// bareState returns a cluster that lacks everything.
func bareState() *fsm.State {
	v := liveState()
	v.Nodes = v.Nodes[:1]
	v.Services[0].Spec.Hosts = nil
	v.ACME, v.BackupRepository, v.Notifications = fsm.ACME{}, nil, fsm.Notifications{}
	return v
}

func wantNoteCodes(t *testing.T, notes []fsm.CodedNote, want ...fsm.CauseCode) {
	t.Helper()
	if !slices.EqualFunc(notes, want, func(n fsm.CodedNote, code fsm.CauseCode) bool { return n.Code == code }) {
		t.Errorf("notes = %+v, want the codes %q", notes, want)
	}
}

func TestClusterThatIsNotForProductionGetsNoGoLiveNotes(t *testing.T) {
	for name, change := range map[string]func(*fsm.State){
		"dev up":    func(v *fsm.State) { v.Nodes[0].Addr = "127.0.0.1" },
		"empty":     func(v *fsm.State) { v.Services = nil },
		"rehearsal": func(v *fsm.State) { v.ClusterRestore.Rehearsal = true },
	} {
		t.Run(name, func(t *testing.T) {
			v := bareState()
			change(v)
			wantNoteCodes(t, goLiveNotes(v, nil, ""))
		})
	}
}

func TestNothingThatIsThereIsNamedAsMissing(t *testing.T) {
	for name, change := range map[string]func(*fsm.State){
		"complete":         func(*fsm.State) {},
		"dead node":        func(v *fsm.State) { v.Nodes[2].Status = fsm.NodeDead },
		"drained node":     func(v *fsm.State) { v.Nodes[2].DrainDeadline = 1 },
		"failing target":   func(v *fsm.State) { v.Notifications.Targets[0].Failure.Count = 3 },
		"private service":  func(v *fsm.State) { v.Services[0].Spec = appspec.Spec{Private: true} },
		"TCP service":      func(v *fsm.State) { v.Services[0].Spec = appspec.Spec{Protocol: appspec.TCP} },
		"one without host": func(v *fsm.State) { v.Services = append(v.Services, fsm.Service{Name: "www"}) },
		"own certificate": func(v *fsm.State) {
			v.Services[0].Spec.Hosts, v.Certificates = nil, []fsm.Certificate{{Uploaded: true}}
		},
		"own certificate without ACME": func(v *fsm.State) {
			v.ACME, v.Certificates = fsm.ACME{}, []fsm.Certificate{{Uploaded: true}}
		},
		"no name that a CA signs": func(v *fsm.State) {
			v.ACME, v.Services[0].Spec.Hosts = fsm.ACME{}, []string{"localhost", "192.0.2.1", "*.example.com"}
		},
		"managed records": func(v *fsm.State) { v.Services[0].Spec.Hosts, v.DNS.Records = nil, []fsm.DNSRecord{{}} },
	} {
		t.Run(name, func(t *testing.T) {
			v := liveState()
			change(v)
			wantNoteCodes(t, goLiveNotes(v, nil, ""))
		})
	}

	t.Run("--dns-name", func(t *testing.T) {
		v := liveState()
		v.Services[0].Spec.Hosts = nil
		wantNoteCodes(t, goLiveNotes(v, nil, "shop.example.com"))
	})
}

func TestCertificateIsNotMissingIfANodeIsConfiguredWithout(t *testing.T) {
	v := liveState()
	v.ACME = fsm.ACME{}
	for _, tls := range []*api.TLSReport{{Off: true}, {File: &api.FileCertificate{}}} {
		wantNoteCodes(t, goLiveNotes(v, map[string]api.Report{"n1": {TLS: tls}}, ""))
	}
	wantNoteCodes(t, goLiveNotes(v, map[string]api.Report{"n1": {TLS: &api.TLSReport{}}}, ""), "no-certificate")
}

func TestRepositoryIsOnANodeOnlyIfThatNodeReportsIt(t *testing.T) {
	// n1 runs 1.0.0, n2 has last checked the previous repository, and n3 does not respond.
	reports := map[string]api.Report{"n1": {Node: "n1"}, "n2": {Node: "n2", LocalRepository: "/previous"}}
	wantNoteCodes(t, goLiveNotes(liveState(), reports, ""))

	reports["n3"] = api.Report{Node: "n3", LocalRepository: "/backups"}
	wantNoteCodes(t, goLiveNotes(liveState(), reports, ""), "repository-on-node")
}

func TestScopedUserGetsNoGoLiveNotes(t *testing.T) {
	v := bareState()
	reports := map[string]api.Report{"n1": {LocalRepository: "/backups"}}
	for _, note := range append(goLiveNotes(v, nil, ""), goLiveNotes(liveState(), reports, "")...) {
		if scope.New(v, "shop").Concerns(note.Subjects...) {
			t.Errorf("a scoped user gets %+v, want no such note", note)
		}
	}
}

func TestMissingRepositoryIsNamedOnce(t *testing.T) {
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a"})
	notes := append(plan.BackupNotes(v, func(string) bool { return true }), repositoryNotes(v, v.Nodes, nil)...)
	wantNoteCodes(t, notes, "no-backup", "no-repository")
}

func TestEachMissingItemIsNamed(t *testing.T) {
	for code, change := range map[fsm.CauseCode]func(*fsm.State){
		"no-repository":    func(v *fsm.State) { v.BackupRepository = nil },
		"no-notifications": func(v *fsm.State) { v.Notifications.Targets = v.Notifications.Targets[1:] },
		"no-heartbeat":     func(v *fsm.State) { v.Notifications.Targets = v.Notifications.Targets[:1] },
		"no-domain":        func(v *fsm.State) { v.Services[0].Spec.Hosts = nil },
		"no-certificate":   func(v *fsm.State) { v.ACME = fsm.ACME{} },
		"too-few-nodes":    func(v *fsm.State) { v.Nodes[2].Status = fsm.NodeLeft },
	} {
		t.Run(string(code), func(t *testing.T) {
			v := liveState()
			change(v)
			wantNoteCodes(t, goLiveNotes(v, nil, ""), code)
		})
	}

	wantNoteCodes(t, goLiveNotes(bareState(), nil, ""),
		"no-repository", "no-notifications", "no-heartbeat", "no-domain", "too-few-nodes")
}
