package cluster

import (
	"errors"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestTransitionSeesEveryChange(t *testing.T) {
	put := fsm.PutService{Spec: appspec.Spec{Name: "web", Image: "web:1"}.WithDefaults()}
	state := &fsm.State{}
	for i, step := range []struct {
		command fsm.Command
		want    bool
	}{
		{fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel}, true},
		{put, true},
		{put, false},
		{fsm.ManualScale{Service: "web"}, false}, // copies the services, but edits none
		{fsm.LockProject{Project: "shop", ID: "a"}, true}, // leaves State.Changed as it is
		{fsm.UnlockProject{Project: "shop", ID: "b"}, false},
		{fsm.UnlockProject{Project: "shop", ID: "a"}, true},
		{fsm.UnlockProject{Project: "shop", ID: "a"}, false},
	} {
		n := uint64(i + 1)
		next, _, err := fsm.Apply(state, n, n, int64(n)*1000, step.command)
		if got := (transition{state, next}).changed(); err != nil || got != step.want {
			t.Errorf("step %d, %T: changed = %t, %v; want %t", n, step.command, got, err, step.want)
		}
		state = next
	}
}

func TestCodeIsProposedOnlyFromItsLevel(t *testing.T) {
	for level, code := range map[int]fsm.CauseCode{fsm.ProjectLevel: "", fsm.DeploymentLevel: fsm.CauseOutOfMemory} {
		store := fsm.NewStore()
		applyCommand(t, store, 1, fsm.InitCluster{ClusterID: "c1", Level: level})
		m := newStoppedMember(t, Config{}, store)
		got, err := m.prepare(t.Context(), fsm.Note{What: "died", Reason: "killed", Code: fsm.CauseOutOfMemory})
		if want := (fsm.Note{What: "died", Reason: "killed", Code: code}); err != nil || got != want {
			t.Errorf("level %d: command = %+v, %v; want %+v", level, got, err, want)
		}
	}
}

// The member has no log, so a command that got as far as Raft would panic.
func TestProposerRefusesWhatExceedsALimitBelowLevel19(t *testing.T) {
	put := func(name string) fsm.Command {
		return fsm.PutService{Spec: appspec.Spec{Name: name, Private: true, Scale: appspec.Scale{Min: 500,
			Max: 500}}.WithDefaults()}
	}
	store := fsm.NewStore()
	for i, c := range []fsm.Command{fsm.InitCluster{ClusterID: "c1", Level: fsm.ProjectLevel}, put("a"), put("b")} {
		applyCommand(t, store, uint64(i+1), c)
	}
	_, err := newStoppedMember(t, Config{}, store).ProposeHere(t.Context(), put("c"))
	if !errors.Is(err, fsm.ErrLimit) {
		t.Errorf("error = %v, want ErrLimit", err)
	}
}
