package runner_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

const killedInActs = "oom-killed: out of memory: the kernel killed a process of acts/1"

const unexplainedKill = "exit code 137: possibly out of memory (its own limit, or the whole node)"

func withRunningReplica(t *testing.T, level int, f func(h *testNode)) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: level, Seen: h.index})
		h.crashLogDir = dir
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		f(h)
	})
}

func (tn *testNode) killForMemory(times int, gap time.Duration) {
	for range times {
		tn.engine.locked(func() { tn.engine.publish(tn.engine.find(tn.containerName(1)), "oom") })
		tn.advance(gap)
	}
}

func (tn *testNode) wantKillsAndExits(want ...string) {
	tn.t.Helper()
	var got []string
	for _, e := range tn.View().Events {
		if e.Kind == "died" || e.Kind == fsm.EventOOMKilled {
			got = append(got, e.Kind+": "+e.Reason)
		}
	}
	if !slices.Equal(got, want) {
		tn.t.Errorf("events = %q, want %q", got, want)
	}
}

func TestSurvivedOOMKillsAreFolded(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		h.killForMemory(1, 10*time.Second)
		h.wantKillsAndExits(killedInActs)
		h.killForMemory(500, time.Second)
		h.wantKillsAndExits(killedInActs)
		h.advance(time.Hour)
		h.killForMemory(1, 10*time.Second)
		h.wantKillsAndExits(killedInActs, killedInActs+", about 500 times", killedInActs)
	})
}

func TestOOMKillIsReportedOnceThereIsALeader(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		h.setLeader(false)
		h.killForMemory(1, time.Minute)
		h.setLeader(true)
		h.advance(10 * time.Second)
		h.wantKillsAndExits(killedInActs)
	})
}

func TestOOMKillsOfARemovedServiceAreDropped(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		h.killForMemory(2, time.Minute)
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Stop{Row: h.row(1).Row()})
		h.advance(time.Minute)
		h.apply(fsm.RemoveService{Name: "acts"})
		h.advance(time.Hour)
		h.wantKillsAndExits(killedInActs)
	})
}

func TestOOMKillIsNoEventDuringAnUpgrade(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel-1, func(h *testNode) {
		h.killForMemory(1, time.Minute)
		h.wantKillsAndExits()
	})
}

func TestExitFromOOMKillIsReportedOnce(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		h.engine.crash(h.containerName(1), 137, "out of memory")
		h.advance(time.Hour)
		h.wantKillsAndExits("died: exit code 137: out of memory")
	})
}

// Docker may learn of the kill only after the exit.
func TestOOMKillAfterTheExitIsReported(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		h.engine.crash(h.containerName(1), 137, "")
		h.advance(soon)
		h.killForMemory(1, time.Minute)
		h.wantKillsAndExits("died: "+unexplainedKill, killedInActs)
	})
}

func TestSurvivedOOMKillIsNotTheCauseOfALaterExit(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		h.killForMemory(1, time.Hour)
		h.engine.locked(func() {
			c := h.engine.find(h.containerName(1))
			h.engine.exit(c.ID, 3, "")
			c.Reason = "out of memory" // Docker's flag stays set
		})
		h.advance(time.Minute)
		h.wantKillsAndExits(killedInActs, "died: exit code 3")
	})
}

func TestExitHasTheCodeOfAKillOnlyIfTheEngineSaysSo(t *testing.T) {
	for reason, want := range map[string]fsm.CauseCode{
		"out of memory":        fsm.CauseOutOfMemory,
		"mount: out of memory": fsm.CauseOther,
	} {
		withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
			h.engine.crash(h.containerName(1), 137, reason)
			h.advance(soon)
			v := h.View()
			if row, e := v.Rows("acts")[0], v.Events[len(v.Events)-1]; row.Code != want || e.Code != want {
				t.Errorf("%s: row = %+v, event = %+v; want the code %q", reason, row, e, want)
			}
		})
	}
}

func TestOOMKillInAJobIsReportedUnlessItsFailureSaysSo(t *testing.T) {
	for failure, want := range map[string][]string{
		"mail: exit code 137, out of memory": nil,
		"mail: exit code 1":                  {"oom-killed: out of memory: the kernel killed a process of acts/mail"},
	} {
		withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
			h.engine.locked(func() {
				h.engine.publish(&fakeContainer{Container: runner.Container{ID: "job", Labels: map[string]string{
					runner.LabelCluster: clusterID, runner.LabelNode: "n1",
					runner.LabelService: "acts", runner.LabelTask: "7-1-mail",
				}}}, "oom")
			})
			h.advance(soon)
			h.apply(fsm.Note{What: "job-failed", Service: "acts", Node: "n1", Reason: failure})
			h.advance(time.Minute)
			h.wantKillsAndExits(want...)
		})
	}
}

func TestCrashLogKeepsALongLineWhole(t *testing.T) {
	withRunningReplica(t, fsm.DeploymentLevel, func(h *testNode) {
		want := fmt.Sprintf("start %s\nlast\n", strings.Repeat("x", 300_000))
		h.engine.locked(func() { h.engine.find(h.containerName(1)).log = strings.Repeat("older\n", 1<<20) + want })
		h.engine.crash(h.containerName(1), 1, "")
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		if logs, err := h.runner.CrashLogs("acts", 0, 0); err != nil || len(logs) != 1 || logs[0].Text != want {
			t.Errorf("crash logs = %.60v, %v; want the long line and the last", logs, err)
		}
	})
}

func TestKillIsPossiblyOutOfMemoryUnlessTheEngineSentIt(t *testing.T) {
	for byEngine, want := range map[bool]string{false: unexplainedKill, true: "exit code 137"} {
		for _, level := range []int{fsm.DeploymentLevel - 1, fsm.DeploymentLevel} {
			withRunningReplica(t, level, func(h *testNode) {
				if byEngine {
					h.engine.locked(func() { h.engine.publish(h.engine.find(h.containerName(1)), "kill") })
					h.advance(soon)
				}
				h.engine.crash(h.containerName(1), 137, "")
				h.advance(soon)
				h.wantKillsAndExits("died: " + want)
				if code := h.row(1).Cause().Code; code != fsm.CauseOther {
					t.Errorf("level %d: cause = %q, want %q, because it is not certain", level, code, fsm.CauseOther)
				}
			})
		}
	}
}

func TestKilledJobIsNotCertainlyOutOfMemory(t *testing.T) {
	for level, wantHint := range map[int]bool{fsm.DeploymentLevel - 1: false, fsm.DeploymentLevel: true} {
		withTestNode(t, func(h *testNode) {
			h.apply(fsm.SetLevel{Level: level, Seen: h.index})
			h.apply(fsm.PutService{Spec: jobSpec("acts:1", 0)})
			h.beginRun()
			h.start()
			h.wantRun(fsm.JobRunning, 1)
			h.engine.exit(h.jobContainers()[0].ID, 137, "")
			h.wantRun(fsm.JobFailed, 1)
			if reason := h.job().Failure.Reason; strings.Contains(reason, fsm.ReasonOutOfMemory) != wantHint {
				t.Errorf("level %d: reason = %q, want a hint: %v", level, reason, wantHint)
			}
		})
	}
}
