package process

import (
	"os"
	"os/exec"
	"testing"

	"orch/agent/runner/engine"
)

func TestFrequentPollReadsOnlyAdoptedProcessesThatAreGone(t *testing.T) {
	ended := exec.Command("true")
	if err := ended.Run(); err != nil {
		t.Fatal(err)
	}

	running := func(pid int) *childProcess {
		record := containerRecord{State: engine.StateRunning, Process: processIdentity{Pid: pid}}
		return &childProcess{containerRecord: record}
	}
	alive, gone, own := running(os.Getpid()), running(ended.Process.Pid), running(ended.Process.Pid)
	own.startedByUs = true
	p := &Engine{children: map[string]*childProcess{"alive": alive, "gone": gone, "own": own}}

	if got := p.vanishedChildren(); len(got) != 1 || got[0] != gone {
		t.Errorf("got %d containers to look at, want only the adopted one that has exited", len(got))
	}
}
