package apply_test

import (
	"encoding/json"
	"strings"
	"testing"

	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// Changing a running service needs confirmation. Without a terminal, the error points to --yes.
func TestApplyNeedsConfirmationForChanges(t *testing.T) {
	l := clitest.ServeActs(t)
	out, err := clitest.Run(t, "apply", "-f", "two.yaml", "--verbose")
	if err == nil || !strings.Contains(err.Error(), "--yes") || clitest.ActsImage(l) != "acts:1" {
		t.Errorf("without --yes: %v, image %s", err, clitest.ActsImage(l))
	}
	for _, want := range []string{"revision 1 becomes 2", "image:", "acts:1", "acts:2", "env.KEY:", "acts/2", "stand-in", "acts/1", "8000   replace"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if strings.Contains(out, "hunter2") {
		t.Errorf("the plan shows the value of an environment variable:\n%s", out)
	}
	if out := clitest.MustRun(t, "apply", "-f", "two.yaml", "--dry-run"); !strings.Contains(out, " replace ") || clitest.ActsImage(l) != "acts:1" {
		t.Errorf("dry run: image %s\n%s", clitest.ActsImage(l), out)
	}
	if out := clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes", "--why", "release 2"); !strings.Contains(out, "service acts applied") || clitest.ActsImage(l) != "acts:2" {
		t.Errorf("with --yes: image %s\n%s", clitest.ActsImage(l), out)
	}
	if out := clitest.MustRun(t, "apply", "-f", "two.yaml"); !strings.Contains(out, "nothing changes") {
		t.Errorf("again:\n%s", out)
	}
	out = clitest.MustRun(t, "apply", "-f", "two.yaml", "--force", "--yes", "-o", "json")
	var plans []apply.Result
	if err := json.Unmarshal([]byte(out), &plans); err != nil || len(plans) != 1 || !plans[0].Applied || plans[0].Revision != 3 {
		t.Errorf("with --force: %v\n%s", err, out)
	}
	if out, err := clitest.Run(t, "apply", "-f", "one.yaml", "-o", "json"); err == nil || json.Unmarshal([]byte(out), &plans) != nil || plans[0].Applied {
		t.Errorf("as JSON without --yes: %v\n%s", err, out)
	}
}

func TestApplyWaitReportsRolloutOutcome(t *testing.T) {
	l := clitest.ServeActs(t)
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
	out := clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
	if want := "acts:2\nservice acts: the rollout of revision 2 finished\n" +
		"service acts is live at http://10.0.0.1\n"; !strings.HasSuffix(out, want) {
		t.Errorf("good rollout: output = %q, want it to end with %q", out, want)
	}
	if _, err := clitest.Run(t, "apply", "-f", "one.yaml", "--yes", "--wait", "30s"); err == nil || !strings.Contains(err.Error(), "revision 3 failed: exit code 1") {
		t.Errorf("failed rollout: error = %v, want its reason", err)
	}
	<-done
	if _, err := clitest.Run(t, "apply", "-f", "two.yaml", "--yes", "--wait", "20ms"); err == nil || !strings.Contains(err.Error(), "--wait") {
		t.Errorf("unfinished rollout: error = %v, want a timeout", err)
	}
}
