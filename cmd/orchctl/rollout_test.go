package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/internal/apply"
	"orch/fsm"
)

func writeTestFile(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// serveActs serves a cluster in which acts has a good revision and one container.
func serveActs(t *testing.T) *fakeLeader {
	t.Helper()
	l := serveFakeLeader(t)
	writeTestFile(t, "one.yaml", "name: acts\nimage: acts:1\n")
	writeTestFile(t, "two.yaml", "name: acts\nimage: acts:2\nenv: {KEY: hunter2}\n")
	mustRun(t, "apply", "-f", "one.yaml")
	for _, c := range []fsm.Command{
		fsm.Place{Service: "acts", Number: 1, Node: "n1", Port: 8000},
		fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Good, Reason: "1 containers"},
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func actsImage(l *fakeLeader) string {
	sv, _ := l.View().Service("acts")
	return sv.Spec.Image
}

// Changing a running service needs confirmation. Without a terminal, the error points to --yes.
func TestApplyNeedsConfirmationForChanges(t *testing.T) {
	l := serveActs(t)
	out, err := runCLI(t, "apply", "-f", "two.yaml", "--verbose")
	if err == nil || !strings.Contains(err.Error(), "--yes") || actsImage(l) != "acts:1" {
		t.Errorf("without --yes: %v, image %s", err, actsImage(l))
	}
	for _, want := range []string{"revision 1 becomes 2", "image:", "acts:1", "acts:2", "env.KEY:", "acts/2", "stand-in", "acts/1", "8000   replace"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if strings.Contains(out, "hunter2") {
		t.Errorf("the plan shows the value of an environment variable:\n%s", out)
	}
	if out := mustRun(t, "apply", "-f", "two.yaml", "--dry-run"); !strings.Contains(out, " replace ") || actsImage(l) != "acts:1" {
		t.Errorf("dry run: image %s\n%s", actsImage(l), out)
	}
	if out := mustRun(t, "apply", "-f", "two.yaml", "--yes", "--why", "release 2"); !strings.Contains(out, "service acts applied") || actsImage(l) != "acts:2" {
		t.Errorf("with --yes: image %s\n%s", actsImage(l), out)
	}
	if out := mustRun(t, "apply", "-f", "two.yaml"); !strings.Contains(out, "nothing changes") {
		t.Errorf("again:\n%s", out)
	}
	out = mustRun(t, "apply", "-f", "two.yaml", "--force", "--yes", "-o", "json")
	var plans []apply.Result
	if err := json.Unmarshal([]byte(out), &plans); err != nil || len(plans) != 1 || !plans[0].Applied || plans[0].Revision != 3 {
		t.Errorf("with --force: %v\n%s", err, out)
	}
	if out, err := runCLI(t, "apply", "-f", "one.yaml", "-o", "json"); err == nil || json.Unmarshal([]byte(out), &plans) != nil || plans[0].Applied {
		t.Errorf("as JSON without --yes: %v\n%s", err, out)
	}
}

func TestApplyWaitReportsRolloutOutcome(t *testing.T) {
	l := serveActs(t)
	end := func(revision uint64, outcome fsm.Outcome) {
		changes, stop := l.Subscribe()
		defer stop()
		for {
			if sv, _ := l.View().Service("acts"); sv.Newest().Number == revision {
				break
			}
			<-changes
		}
		if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "acts", Revision: revision, Outcome: outcome, Reason: "exit code 1"}); err != nil {
			t.Error(err)
		}
	}
	done := make(chan struct{})
	go func() { defer close(done); end(2, fsm.Good); end(3, fsm.Failed) }()
	out := mustRun(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
	if want := "acts:2\nservice acts: the rollout of revision 2 finished\n" +
		"service acts is live at http://10.0.0.1\n"; !strings.HasSuffix(out, want) {
		t.Errorf("good rollout: output = %q, want it to end with %q", out, want)
	}
	if _, err := runCLI(t, "apply", "-f", "one.yaml", "--yes", "--wait", "30s"); err == nil || !strings.Contains(err.Error(), "revision 3 failed: exit code 1") {
		t.Errorf("failed rollout: error = %v, want its reason", err)
	}
	<-done
	if _, err := runCLI(t, "apply", "-f", "two.yaml", "--yes", "--wait", "20ms"); err == nil || !strings.Contains(err.Error(), "--wait") {
		t.Errorf("unfinished rollout: error = %v, want a timeout", err)
	}
}

func TestHistoryRollbackAndRelatedCommands(t *testing.T) {
	l := serveActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "apply", "-f", "two.yaml", "--yes", "--why", "release 2")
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
		out := mustRun(t, strings.Fields(c.args)...)
		for _, want := range c.want {
			if !strings.Contains(out, want) {
				t.Errorf("orchctl %s: no %q in\n%s", c.args, want, out)
			}
		}
	}
	if actsImage(l) != "acts:1" {
		t.Errorf("image after the rollback = %s, want acts:1", actsImage(l))
	}
	file := filepath.Join(t.TempDir(), "acts.yaml")
	if err := os.WriteFile(file, []byte(mustRun(t, "get", "acts", "-o", "yaml")), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := mustRun(t, "apply", "-f", file); !strings.Contains(out, "nothing changes") {
		t.Errorf("applying the output of 'get' changes the service:\n%s", out)
	}
	if out := mustRun(t, "get", "--revision", "2"); !strings.HasPrefix(out, "name: acts\nimage: acts:2\n") || strings.Contains(out, "cooldown") {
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
		if _, err := runCLI(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("orchctl %s: %v, want %q", args, err, want)
		}
	}
}
