package main

import (
	"errors"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/node"
	"orch/fsm"
)

// status --check prints one line per problem and sets the exit code.
func TestStatusCheck(t *testing.T) {
	l := serveFakeLeader(t)
	wantExitCode := func(want int, texts ...string) {
		t.Helper()
		out, err := runCLI(t, "status", "--check")
		got := cli.ExitError{}
		if errors.As(err, &got); got.Code != want {
			t.Errorf("exit code = %d (%v), want %d", got.Code, err, want)
		}
		for _, w := range texts {
			if !strings.Contains(out, w) {
				t.Errorf("no %q in\n%s", w, out)
			}
		}
	}
	wantExitCode(exitImpaired, "engine: no answer")
	l.status.Impaired = []api.Impairment{{What: "restarted", Reason: "it was stuck"}, {What: "slow disk", Reason: "a write took 80 ms"}}
	wantExitCode(0, "healthy: 1 node, 0 services")
	wantOutput(t, "status", "The cluster is healthy", "NOTE restarted: it was stuck", "NOTE slow disk: a write")
	for _, c := range []fsm.Command{
		fsm.PutService{Spec: fsm.Spec{Name: "acts", Image: "a"}.WithDefaults()},
		fsm.Decide{Service: "acts", Seen: 3, Decision: fsm.Decision{Desired: 2}},
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	wantExitCode(exitImpaired, "service acts: 0 of 2 containers are healthy")
	t.Setenv("ORCH_ADDR", "./nobody.sock")
	wantExitCode(exitUnreachable)
}

func TestEmptyNodeShowsAsDrained(t *testing.T) {
	var out strings.Builder
	node.Table(&out, []api.NodeInfo{{Role: "a", Status: fsm.NodeDraining, Remaining: "1 container left"},
		{Role: "b", Status: fsm.NodeDraining, Drained: true}, {Role: "c", Status: fsm.NodeDead, Drained: true}})
	wantText(t, out.String(), "a draining", "b drained", "c dead")
}

func TestServiceThatIsDownIsOneProblem(t *testing.T) {
	s := api.Status{ClusterID: "c1", Services: []api.ServiceStatus{{Name: "web", Desired: 1}},
		Impaired: []api.Impairment{{What: api.ServiceDownImpairment, Subject: "web"}}}
	if got := cli.StatusProblems(s); len(got) != 1 {
		t.Errorf("problems = %q, want one", got)
	}
}

func TestStatusShowsQuorumAndRollouts(t *testing.T) {
	for want, v := range map[string]api.Votes{
		"3 of 3 voters available; the cluster can lose 1 more and keep quorum": {All: 3, Able: 3, MayLose: 1},
		"2 of 3 voters available; losing one more blocks all changes":          {All: 3, Able: 2},
		"1 of 3 voters available: no quorum":                                   {All: 3, Able: 1},
		"1 of 1 voters available; no fault tolerance (that needs three nodes)": {All: 1, Able: 1},
	} {
		if got := describeQuorum(v); !strings.Contains(got, want) {
			t.Errorf("describeQuorum(%+v) = %q, want %q", v, got, want)
		}
	}
	l := serveFakeLeader(t)
	propose := func(c fsm.Command) {
		t.Helper()
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	wantStatus := func(want string) {
		t.Helper()
		if out, err := runCLI(t, "status"); err != nil || !strings.Contains(out, want) {
			t.Errorf("%v, no %q in\n%s", err, want, out)
		}
	}
	propose(fsm.PutService{Spec: fsm.Spec{Name: "acts", Image: "a"}.WithDefaults()})
	wantStatus("updating")
	propose(fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Failed, Reason: "exit code 3"})
	wantStatus("acts has failed")
	propose(fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Good})
	if out, _ := runCLI(t, "status"); strings.Contains(out, "acts: ") {
		t.Errorf("a good revision is mentioned:\n%s", out)
	}
	propose(fsm.PutService{Spec: fsm.Spec{Name: "acts", Image: "b"}.WithDefaults(), Base: 1})
	propose(fsm.RollBack{Service: "acts", Left: 2, To: 1, Failed: true, Reason: "it never got healthy"})
	wantStatus("revision 2 failed and was rolled back: it never got healthy")
}

// ps SERVICE lists only that service's containers, and rejects an unknown service.
func TestPSOfOneService(t *testing.T) {
	l := serveFakeLeader(t)
	for i, name := range []string{"acts", "web"} {
		for _, c := range []fsm.Command{
			fsm.PutService{Spec: fsm.Spec{Name: name, Image: "a", Routes: []string{"/" + name}}.WithDefaults()},
			fsm.Place{Service: name, Number: 1, Node: "n1", Port: 8000 + i},
		} {
			if _, err := l.ProposeHere(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
	}
	if out := mustRun(t, "ps", "web"); !strings.Contains(out, "web/1") || strings.Contains(out, "acts/1") {
		t.Errorf("ps web should list only web/1:\n%s", out)
	}
	if _, err := runCLI(t, "ps", "wbe"); err == nil || !strings.Contains(err.Error(), `"wbe"; run 'orchctl ls'`) {
		t.Errorf("unknown service: error = %v, want advice to list services", err)
	}
}
