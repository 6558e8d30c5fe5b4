package runner_test

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// exitWithOutput makes a running container print output and fail.
func (tn *testNode) exitWithOutput(name, output string) {
	tn.engine.locked(func() { tn.engine.find(name).log = output })
	tn.engine.crash(name, 1, "")
	tn.advance(time.Minute)
}

func TestTaskReasonsHaveNoSecretsOrEscapes(t *testing.T) {
	const output, want = "\x1b[2Jdenied:\nhunter2-\x1b[1menv\n", "exit code 1: denied: (secret)"
	spec := jobSpec("acts:1", 0)
	spec.SecretEnv = map[string]string{"DSN": "sealed:postgres://shop:hunter2-env@db/shop"}
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		h.apply(fsm.PutService{Spec: spec})
		h.beginRun()
		h.start()
		h.wantRun(fsm.JobRunning, 1)
		h.apply(fsm.PutService{Spec: jobSpec("acts:2", 0)}) // the run keeps the secrets of its revision
		h.exitWithOutput(h.jobContainers()[0].Name, output)
		if got := h.job().Runs[0].Reason; got != want {
			t.Errorf("reason of the job = %q, want %q", got, want)
		}
	})
	spec.Before = []string{"migrate"}
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		h.apply(fsm.PutService{Spec: spec})
		h.apply(fsm.BeginTask{Service: "shop", Build: 1, Node: "n1"})
		h.start()
		h.advance(time.Second)
		h.exitWithOutput(taskContainers(h)[0].Name, output)
		if got := h.task().Reason; got != want {
			t.Errorf("reason of before = %q, want %q", got, want)
		}
	})
}

func TestCrashHintsHaveNoSecrets(t *testing.T) {
	for output, want := range map[string]string{
		"mkdir '/srv/hunter2/a': Read-only file system":            "add the directory to tmpfs",
		"[FATAL tini (7)] exec /hunter2 failed: Permission denied": "exec /(secret) failed",
	} {
		withTestNode(t, func(h *testNode) {
			h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
			secrets := map[string]string{"DSN": "sealed:a://b:hunter2@c", "SESSIONS": "sealed:a://b:file@c"}
			h.apply(fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:1",
				SecretEnv: secrets}.WithDefaults()})
			h.place(1, "n1", 8000)
			h.start()
			h.advance(time.Second)
			h.exitWithOutput(h.containerName(1), output)
			if got := h.row(1).Reason; !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
				t.Errorf("after %q, reason = %q, want %q and no secret", output, got, want)
			}
		})
	}
}
