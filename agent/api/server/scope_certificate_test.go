package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestScopedUserGetsNoKeyBeyondItsHosts(t *testing.T) {
	n := startTwoProjects(t)
	propose := func(c fsm.Command) {
		t.Helper()
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	upload := func(names ...string) {
		until := time.Now().AddDate(1, 0, 0).UnixMilli()
		propose(fsm.PutCertificate{Names: names, Pair: fsm.KeyPair{Chain: []byte(names[0]), Key: "k", Until: until}})
	}
	asking := func(service, host string) appspec.Spec {
		sv, _ := n.View().Service(service)
		sv.Spec.Certificates = []appspec.CertificateMount{{Host: host, Target: "/etc/tls"}}
		return sv.Spec
	}
	expect := func(host, want string) {
		t.Helper()
		err := scope.New(n.View(), "staging").CheckCommand(fsm.PutService{Spec: asking("staging-db", host)})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("asking for %s: %v, want %q", host, err, want)
		}
		if err != nil && strings.Contains(err.Error(), "prod") {
			t.Errorf("asking for %s: %v, which names another project", host, err)
		}
	}

	propose(fsm.PutService{Spec: asking("prod-db", "db.example")})
	staging, _ := n.View().Project("staging")
	propose(fsm.PutProject{Name: "staging", Isolated: true, Base: staging.Index,
		Settings: fsm.ProjectSettings{Hosts: []string{"*.example"}}})
	expect("mail.test", "not one that project staging may use")
	expect("db.example", "host db.example is in use outside project staging")
	expect("*.example", "in use outside project staging")

	upload("*.example")
	expect("mail.example", "must not get a key that is valid beyond its own hosts")

	upload("mail.example")
	expect("mail.example", "")

	// A container keeps its key when the certificate is removed, and nothing then says which key that is.
	propose(fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
	propose(fsm.PutService{Spec: asking("staging-db", "mail.example")})
	propose(fsm.Place{Service: "staging-db", Number: 1, Node: "n1", Port: 8100})
	propose(fsm.RemoveCertificate{Names: []string{"mail.example"}})
	if err := scope.New(n.View(), "staging").CheckExec("staging-db"); !errors.Is(err, scope.ErrForbidden) {
		t.Errorf("a command next to an unknown key: %v, want it forbidden", err)
	}
}
