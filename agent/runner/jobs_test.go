package runner_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

func jobSpec(image string, timeout time.Duration) appspec.Spec {
	job := appspec.Job{Schedule: "@daily", Command: []string{"backup", "--all"}, Timeout: appspec.Duration(timeout)}
	return appspec.Spec{Name: "shop", Image: image, Private: true,
		Jobs: map[string]appspec.Job{"backup": job}}.WithDefaults()
}

// withJob runs f with a pending run of shop/backup on the node, whose runner has not been started.
func withJob(t *testing.T, timeout time.Duration, f func(h *testNode)) {
	t.Helper()
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = dir
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		h.apply(fsm.PutService{Spec: jobSpec("acts:1", timeout)})
		h.beginRun()
		f(h)
	})
}

func (tn *testNode) job() fsm.JobState {
	sv, _ := tn.store.View().Service("shop")
	return sv.Job("backup")
}

func (tn *testNode) beginRun() {
	tn.apply(fsm.BeginJob{Service: "shop", Job: "backup", Seen: tn.job().Index, Node: "n1", Revision: 1})
}

func (tn *testNode) jobContainers() []runner.Container {
	list, _ := tn.engine.List(tn.t.Context(), map[string]string{runner.LabelService: "shop"})
	return list
}

// wantRun lets a minute pass, and checks the last run and the number of containers ever started.
func (tn *testNode) wantRun(status fsm.JobStatus, starts int) {
	tn.t.Helper()
	tn.advance(time.Minute)
	runs := tn.job().Runs
	if run := runs[len(runs)-1]; run.Status != status || tn.starts() != starts {
		tn.t.Fatalf("run = %+v after %d starts, want %s after %d", run, tn.starts(), status, starts)
	}
	if left := len(tn.jobContainers()); (left == 1) != (status == fsm.JobRunning) {
		tn.t.Fatalf("a run that is %s has %d containers", status, left)
	}
}

func TestJobSurvivesRestartAndDeploys(t *testing.T) {
	for code, status := range map[int]fsm.JobStatus{0: fsm.JobSucceeded, 3: fsm.JobFailed, 255: fsm.JobFailed} {
		withJob(t, 0, func(h *testNode) {
			h.start()
			h.wantRun(fsm.JobRunning, 1)
			h.stop()
			for i := range 2 * fsm.MaxRevisions {
				h.apply(fsm.PutService{Spec: jobSpec("acts:"+string(rune('a'+i)), 0)})
			}
			h.start()
			h.wantRun(fsm.JobRunning, 1)
			h.engine.exit(h.jobContainers()[0].ID, code, "")
			h.wantRun(status, 1)
		})
	}
}

func TestLostRunIsNotStartedAgain(t *testing.T) {
	for name, lose := range map[string]func(h *testNode, c runner.Container){
		"removed":       func(h *testNode, c runner.Container) { h.engine.forceRemove(c.Name) },
		"rebooted":      func(h *testNode, c runner.Container) { h.engine.exit(c.ID, 255, "") },
		"never started": func(h *testNode, c runner.Container) { h.engine.setState(c.Name, "created") },
	} {
		t.Run(name, func(t *testing.T) {
			withJob(t, 0, func(h *testNode) {
				h.start()
				h.wantRun(fsm.JobRunning, 1)
				h.stop()
				lose(h, h.jobContainers()[0])
				h.start()
				h.wantRun(fsm.JobLost, 1)
			})
		})
	}
}

// unconfirmedEngine starts a container that exits at once, and reports that it is unavailable.
type unconfirmedEngine struct{ *fakeEngine }

func (e unconfirmedEngine) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	if _, err := e.fakeEngine.Run(ctx, s); err == nil {
		e.forceRemove(s.Name)
	}
	return runner.Container{}, context.DeadlineExceeded
}

func TestUnconfirmedStartIsNotRepeated(t *testing.T) {
	withJob(t, 0, func(h *testNode) {
		h.startWith(unconfirmedEngine{h.engine})
		h.wantRun(fsm.JobLost, 1)
	})
}

// A partitioned node still sees a run as its own after the leader has given it to another node.
func TestRunStartsOnlyWithAClaim(t *testing.T) {
	withJob(t, 0, func(h *testNode) {
		h.setLeader(false)
		h.start()
		h.wantRun(fsm.JobPending, 0)
		h.freezeView(true)
		h.apply(fsm.BeginJob{Service: "shop", Job: "backup", Seen: h.job().Index, Node: "n2", Revision: 1})
		h.setLeader(true)
		h.wantRun(fsm.JobPending, 0)
	})
}

func TestTimeoutNeedsNoLeaderAndSurvivesRestart(t *testing.T) {
	withJob(t, 90*time.Second, func(h *testNode) {
		h.start()
		h.wantRun(fsm.JobRunning, 1)
		h.setLeader(false)
		h.stop()
		h.start()
		if h.advance(time.Minute); len(h.jobContainers()) != 0 {
			t.Fatal("the run continues after its timeout")
		}
		h.stop()
		h.setLeader(true)
		h.start()
		h.wantRun(fsm.JobTimedOut, 1)
	})
}

func TestUnwantedRunIsStopped(t *testing.T) {
	withoutJob := jobSpec("acts:1", 0)
	withoutJob.Jobs = nil
	for _, c := range []fsm.Command{fsm.StopService{Service: "shop", Stopped: true}, fsm.PutService{Spec: withoutJob}, fsm.RemoveService{Name: "shop"}} {
		withJob(t, 0, func(h *testNode) {
			h.start()
			h.wantRun(fsm.JobRunning, 1)
			if h.apply(c); c.Kind() != fsm.KindRemoveService {
				h.wantRun(fsm.JobCanceled, 1)
				return
			}
			h.advance(time.Minute)
			if _, exists := h.View().Service("shop"); exists || len(h.jobContainers()) != 0 {
				t.Errorf("service exists = %v with %d containers, want it removed", exists, len(h.jobContainers()))
			}
		})
	}
}

func TestJobOutputIsKeptForTheLastRuns(t *testing.T) {
	withJob(t, 0, func(h *testNode) {
		h.start()
		for n := 1; n <= 8; n++ {
			h.wantRun(fsm.JobRunning, n)
			h.engine.exit(h.jobContainers()[0].ID, 0, "")
			h.wantRun(fsm.JobSucceeded, n)
			h.beginRun()
		}
		h.wantRun(fsm.JobRunning, 9)
		var out bytes.Buffer
		if err := h.runner.JobLogs(t.Context(), "shop", "backup", h.job().Runs[0].ID, runner.Output{}, &out); err != nil || out.Len() == 0 {
			t.Errorf("output of the oldest run = %q, %v", &out, err)
		}
		files, _ := filepath.Glob(filepath.Join(h.crashLogDir, "jobs", "*"))
		if want := len(h.job().Runs) - 1; len(files) != want || want != 4 {
			t.Errorf("files = %v for %d runs that have ended, want 4", files, want)
		}
		for _, path := range files {
			if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%s: %v, %v, want mode 0600", path, info, err)
			}
		}
	})
}
