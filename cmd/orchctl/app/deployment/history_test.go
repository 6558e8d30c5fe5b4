package deployment_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestWaitAndHistoryShowResponses(t *testing.T) {
	l := clitest.ServeActs(t)
	propose := func(c fsm.Command) {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Error(err)
		}
	}
	propose(fsm.SetLevel{Level: fsm.TrafficLevel, Seen: 1 << 20})
	changes, unsubscribe := l.Subscribe()
	defer unsubscribe()
	var leader sync.WaitGroup
	leader.Go(func() {
		for l.View().Services[0].Newest().Number != 2 {
			<-changes
		}
		propose(fsm.ReportResponses{Node: "n1", Service: "acts", Revision: 2, Total: fsm.CompareWindow(
			fsm.ResponseCounts{Requests: 8, Failures: 1, LatencyUS: 36_000}, fsm.ResponseCounts{Requests: 10, LatencyUS: 20_000})})
		propose(fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Good, Reason: "healthy" + fsm.ReasonTooFewRequests})
	})
	applied := clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
	leader.Wait()
	for _, out := range []string{applied, clitest.MustRun(t, "history", "acts")} {
		for _, want := range []string{"1 of 8 failed (12.5%), mean latency 4.5 ms", "0 of 10 failed (0.0%), mean latency 2.0 ms", "too few requests"} {
			if !strings.Contains(out, want) {
				t.Errorf("output lacks %q:\n%s", want, out)
			}
		}
	}
	clitest.WriteTestFile(t, "three.yaml", "name: acts\nimage: acts:3\nrollout: {max_errors: 5%, order: "+appspec.StopFirst+"}\n")
	if out := clitest.MustRun(t, "apply", "-f", "three.yaml", "--dry-run"); !strings.Contains(out, "rollout.max_errors cannot be checked") {
		t.Errorf("the plan of a stop-first update lacks a note:\n%s", out)
	}
}

func TestHistoryRollbackAndRelatedCommands(t *testing.T) {
	l := clitest.ServeActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes", "--why", "release 2")
	for _, c := range []struct {
		args string
		want []string
	}{
		{"history acts", []string{"REVISION", "acts:2", "rolling", "release 2", "good", "operator"}},
		{"history acts -o json", []string{`"revision": 2`, `"outcome": "rolling"`, `"key": "image"`}},
		{"rollback acts --why slow", []string{"from revision 2 to revision 1"}},
		{"history acts -o json", []string{`"from": 1`, `"why": "slow"`, `"outcome": "replaced"`}},
		{"restart acts", []string{"restarting the containers of acts"}},
		{"drain n1 --deadline 5m", []string{"node n1 is draining", "any left after 5m move", "orchctl node undrain n1"}},
		{"undrain n1 -o json", []string{`"undrained": "n1"`}},
		{"label n1 disk=ssd zone=a old-", []string{"updated the labels of node n1"}},
	} {
		out := clitest.MustRun(t, strings.Fields(c.args)...)
		for _, want := range c.want {
			if !strings.Contains(out, want) {
				t.Errorf("orchctl %s: no %q in\n%s", c.args, want, out)
			}
		}
	}
	if clitest.ActsImage(l) != "acts:1" {
		t.Errorf("image after the rollback = %s, want acts:1", clitest.ActsImage(l))
	}
	file := filepath.Join(t.TempDir(), "acts.yaml")
	if err := os.WriteFile(file, []byte(clitest.MustRun(t, "get", "acts", "-o", "yaml")), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := clitest.MustRun(t, "apply", "-f", file); !strings.Contains(out, "nothing changes") {
		t.Errorf("applying the output of 'get' changes the service:\n%s", out)
	}
	if out := clitest.MustRun(t, "get", "--revision", "2"); !strings.HasPrefix(out, "name: acts\nimage: acts:2\n") || strings.Contains(out, "cooldown") {
		t.Errorf("get --revision 2 printed\n%s", out)
	}
	for args, want := range map[string]string{
		"get acts --revision 99":  "orchctl history acts",
		"rollback acts --to 77":   "orchctl history acts",
		"history nothing":         "orchctl ls",
		"drain n1 --deadline 0s":  "--deadline",
		"drain n9":                "orchctl node ls",
		"drain n1 --deadline 48h": "24h",
		"label n1 disk":           "disk=VALUE",
		"label n1 disk=a,b":       "for example disk=ssd",
		"label n9 disk=ssd":       "orchctl node ls",
	} {
		if _, err := clitest.Run(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("orchctl %s: %v, want %q", args, err, want)
		}
	}
}
