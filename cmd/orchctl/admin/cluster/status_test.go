package cluster_test

import (
	"errors"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/admin/cluster"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// status --check prints one line per problem and sets the exit code.
func TestStatusCheck(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	wantExitCode := func(want int, texts ...string) {
		t.Helper()
		out, err := clitest.Run(t, "status", "--check")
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
	wantExitCode(cluster.ExitImpaired, "engine: no answer")
	l.ClusterStatus.Impaired = []api.Impairment{{What: "restarted", Reason: "it was stuck"}, {What: "slow disk", Reason: "a write took 80 ms"}}
	wantExitCode(0, "healthy: 1 node, 0 services")
	clitest.WantOutput(t, "status", "The cluster is healthy", "NOTE restarted: it was stuck", "NOTE slow disk: a write")
	for _, c := range []fsm.Command{
		fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "a"}.WithDefaults()},
		fsm.Decide{Service: "acts", Seen: 3, Decision: fsm.Decision{Desired: 2}},
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	wantExitCode(cluster.ExitImpaired, "service acts: 0 of 2 containers are healthy")
	t.Setenv("ORCH_ADDR", "./nobody.sock")
	wantExitCode(cluster.ExitUnreachable)
}

func TestSlowVotersAreNoLostQuorum(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	l.ClusterStatus.Impaired = nil
	l.ClusterStatus.Votes = api.Votes{All: 3, Able: 1}
	clitest.WantOutput(t, "status", "1 of 3 voters available to this node just now, but the cluster still has a leader")
	clitest.WantOutput(t, "status --check", "healthy")
}

func TestStatusShowsQuorumAndRollouts(t *testing.T) {
	for want, v := range map[string]api.Votes{
		"3 of 3 voters available; the cluster can lose 1 more and keep quorum": {All: 3, Able: 3, MayLose: 1},
		"2 of 3 voters available; losing one more blocks all changes":          {All: 3, Able: 2},
		"1 of 3 voters available: no quorum":                                   {All: 3, Able: 1},
		"1 of 1 voters available; no fault tolerance (that needs three nodes)": {All: 1, Able: 1},
	} {
		if got := cluster.DescribeQuorum(api.Status{Votes: v}); !strings.Contains(got, want) {
			t.Errorf("describeQuorum(%+v) = %q, want %q", v, got, want)
		}
	}
	l := clitest.ServeFakeLeader(t)
	propose := func(c fsm.Command) {
		t.Helper()
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	wantStatus := func(want string) {
		t.Helper()
		if out, err := clitest.Run(t, "status"); err != nil || !strings.Contains(out, want) {
			t.Errorf("%v, no %q in\n%s", err, want, out)
		}
	}
	propose(fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "a"}.WithDefaults()})
	wantStatus("updating")
	propose(fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Failed, Reason: "exit code 3"})
	wantStatus("acts has failed")
	propose(fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Good})
	if out, _ := clitest.Run(t, "status"); strings.Contains(out, "acts: ") {
		t.Errorf("a good revision is mentioned:\n%s", out)
	}
	propose(fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "b"}.WithDefaults(), Base: 1})
	propose(fsm.RollBack{Service: "acts", Left: 2, To: 1, Failed: true, Reason: "it never got healthy"})
	wantStatus("revision 2 failed and was rolled back: it never got healthy")
}

func TestStatusBeginsWithHealth(t *testing.T) {
	web := func(state api.State, cause string) []api.ServiceStatus {
		return []api.ServiceStatus{{Name: "web", State: state, Cause: cause}}
	}
	for want, s := range map[string]api.Status{
		"The cluster is healthy (0 nodes, 1 service): there is nothing to do.": {Services: web(api.StateStopped, "")},
		"Nothing has failed, and web is updating: watch it with 'orchctl ps'.": {Services: web(api.StateUpdating, "waiting for db")},
		"The cluster needs attention (web has failed): run 'orchctl describe web'.": {Services: web(api.StateFailed, "exit code 1"),
			Impaired: []api.Impairment{{What: "service", Subject: "web"}}},
		"The cluster needs attention (node n2 is down, web is unhealthy): follow the advice below.": {
			Services: web(api.StateUnhealthy, "n2 is dead"), Impaired: []api.Impairment{{What: "node", Subject: "n2"}}},
		"The cluster needs attention (node n2 is down): tell an administrator.": {Nodes: []api.NodeInfo{{ID: "n2", Status: fsm.NodeDead}}},
		`The cluster needs attention (node n3 has the problem "cut off"): follow the advice below.`: {
			Impaired: []api.Impairment{{What: "cut off", Node: "n3"}}},
		"This node is excluded from the cluster, and shows its last known state: follow the advice below.": {
			Impaired: []api.Impairment{{What: "excluded"}}},
		"The cluster needs attention (the last update of web failed): run 'orchctl describe web'.": {Services: []api.ServiceStatus{
			{Name: "web", State: api.StateHealthy, Rollout: &api.Rollout{Revision: 2, Runs: 3, Outcome: fsm.Failed}}}},
		"The cluster needs attention (web is blocked by a dependency): run 'orchctl describe web'.": {
			Services: web(api.StateUpdating, "waiting for db, but it is stopped"), Impaired: []api.Impairment{{What: "dependency", Subject: "web"}}},
		"The cluster needs attention (web is down): run 'orchctl describe web'.": {
			Services: web(api.StateUpdating, ""), Impaired: []api.Impairment{{What: api.ServiceDownImpairment, Subject: "web"}}},
	} {
		var out strings.Builder
		s.ClusterID, s.Leader = "c1", "n1"
		if cluster.StatusTable(&out, s, false); !strings.HasPrefix(out.String(), want+"\n") || !strings.HasSuffix(out.String(), "commit index 0)\n") {
			t.Errorf("status:\n%s\nwant %q first, and Raft's figures last", &out, want)
		}
	}
}
