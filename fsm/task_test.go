package fsm

import (
	"errors"
	"testing"
	"time"

	"orch/fsm/appspec"
)

// A task has one attempt at a time, on one node, and blocks its build until it succeeds.
func TestBeforeTaskBlocksBuildUntilItSucceeds(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: NewestLevel, Seen: 1 << 20})
	spec := appspec.Spec{Name: "shop", Image: "shop:1", Before: []string{"migrate"}, Private: true}.WithDefaults()
	s = mustApply(t, s, PutService{Spec: spec})
	wantPending := func(want bool) {
		t.Helper()
		if sv, _ := s.Service("shop"); sv.NeedsBeforeTask() != want {
			t.Errorf("NeedsBeforeTask = %t; the task is %+v", !want, sv.Task)
		}
	}
	refused := func(c Command) {
		t.Helper()
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, ErrStale) && !errors.Is(err, ErrNodeDown) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	wantPending(true)
	refused(BeginTask{Service: "shop", Build: 2, Node: "n1"})
	refused(BeginTask{Service: "shop", Build: 1, Node: "n9"})
	s = mustApply(t, s, BeginTask{Service: "shop", Build: 1, Node: "n1"})
	refused(BeginTask{Service: "shop", Build: 1, Node: "n1"})
	s = mustApply(t, s, BeginTask{Service: "shop", Build: 1, Attempt: 1, Node: "n1"}) // its node was lost
	refused(EndTask{Service: "shop", Build: 1, Attempt: 1, Node: "n1", Good: true})
	wantPending(true)
	s = mustApply(t, s, EndTask{Service: "shop", Build: 1, Attempt: 2, Node: "n1", Good: true})
	wantPending(false)
	refused(BeginTask{Service: "shop", Build: 1, Attempt: 2, Node: "n1"})
	s = mustApply(t, s, EndRollout{Service: "shop", Revision: 1, Outcome: Good})

	spec.Image = "shop:2"
	s = mustApply(t, s, PutService{Spec: spec})
	wantPending(true)
	s = mustApply(t, s, BeginTask{Service: "shop", Build: 2, Node: "n1"})
	s = mustApply(t, s, EndTask{Service: "shop", Build: 2, Attempt: 1, Node: "n1", Reason: "exit code 1"})
	wantPending(true)
	s = mustApply(t, s, RollBack{Service: "shop", Left: 2, To: 1, Failed: true})
	wantPending(false)
	s = mustApply(t, s, RollBack{Service: "shop", Left: 3, To: 2}) // manually, to the failed revision
	wantPending(true)
	spec.Image = "shop:3"
	s = mustApply(t, s, PutService{Spec: spec})
	spec.Image = "shop:4"
	s = mustApply(t, s, PutService{Spec: spec})
	s = mustApply(t, s, RollBack{Service: "shop", Left: 6, To: 5}) // to a revision that was only superseded
	wantPending(false)
}

// servingShop has one container of the good revision 1, whose before command has run.
func servingShop(t *testing.T, level int) (*State, appspec.Spec) {
	t.Helper()
	spec := appspec.Spec{Name: "shop", Image: "shop:1", Before: []string{"migrate"}, Private: true}.WithDefaults()
	s := twoNodeCluster(t)
	for _, c := range []Command{
		SetLevel{Level: level, Seen: 1 << 20}, PutService{Spec: spec},
		BeginTask{Service: "shop", Build: 1, Node: "n1"}, EndTask{Service: "shop", Build: 1, Attempt: 1, Node: "n1", Good: true},
		Place{Service: "shop", Number: 1, Node: "n1", Port: 8500}, EndRollout{Service: "shop", Revision: 1, Outcome: Good},
	} {
		s = mustApply(t, s, c)
	}
	return s, spec
}

func shopOf(s *State) Service {
	sv, _ := s.Service("shop")
	return sv
}

func wantStale(t *testing.T, s *State, c Command) {
	t.Helper()
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, ErrStale) {
		t.Errorf("%T%+v: error = %v, want ErrStale", c, c, err)
	}
}

func TestChangedBeforeRunsFromTaskLevelOn(t *testing.T) {
	for level, want := range map[int]bool{TaskLevel - 1: false, TaskLevel: true} {
		s, spec := servingShop(t, level)
		spec.Before = []string{"migrate", "--all"}
		s = mustApply(t, s, PutService{Spec: spec})
		spec.Scale.Max++ // a later revision shares the run
		s = mustApply(t, s, PutService{Spec: spec})
		if sv := shopOf(s); sv.NeedsBeforeTask() != want || sv.Newest().Build != 1 || want && sv.Newest().TaskID() != 2 {
			t.Errorf("level %d: NeedsBeforeTask = %t with %+v, want %t and the same build", level, sv.NeedsBeforeTask(), sv.Newest(), want)
		}
	}
}

// An entrypoint that ignores its arguments starts the server, so that the command never ends.
func TestChangedEntrypointSupersedesARunningBefore(t *testing.T) {
	s, spec := servingShop(t, SafeDefaultsLevel)
	spec.TaskEntrypoint = []string{""}
	s = mustApply(t, s, PutService{Spec: spec})
	if shopOf(s).NeedsBeforeTask() {
		t.Error("the command runs again, although it had no entrypoint before either")
	}

	spec.Image, spec.TaskEntrypoint = "shop:2", []string{appspec.InheritEntrypoint}
	s = mustApply(t, s, PutService{Spec: spec})
	hanging := shopOf(s).Newest().TaskID()
	s = mustApply(t, s, BeginTask{Service: "shop", Build: hanging, Node: "n1"})

	spec.TaskEntrypoint = []string{""}
	s = mustApply(t, s, PutService{Spec: spec})
	if sv := shopOf(s); s.TaskWanted(sv) || !sv.NeedsBeforeTask() || sv.Newest().TaskID() == hanging {
		t.Errorf("task = %+v of revision %+v, want it superseded by another run", sv.Task, sv.Newest())
	}
}

func TestNextBeforeWaitsForTheSupersededOne(t *testing.T) {
	s, spec := servingShop(t, TaskLevel)
	for _, n := range s.Nodes {
		s = mustApply(t, s, ReportVolumes{Node: n.ID, Seen: s.Applied})
	}
	spec.Image, spec.Volumes = "shop:2", []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}
	s = mustApply(t, mustApply(t, s, PutService{Spec: spec}), BeginTask{Service: "shop", Build: 2, Node: "n1"})
	spec.Image, spec.Volumes = "shop:3", nil
	for range 2 * MaxRevisions {
		spec.Scale.Max++
		s = mustApply(t, s, PutService{Spec: spec})
	}
	if sv := shopOf(s); s.TaskWanted(sv) || sv.TaskRevision().Number != 2 || s.VolumeTask("data") != "shop" {
		t.Errorf("wanted = %t, revision = %d, volume user = %q; want false, 2, shop", s.TaskWanted(sv), sv.TaskRevision().Number, s.VolumeTask("data"))
	}
	wantStale(t, s, BeginTask{Service: "shop", Build: 3, Node: "n1"})
	s = mustApply(t, s, EndTask{Service: "shop", Build: 2, Attempt: 1, Node: "n1", Canceled: true})
	mustApply(t, s, BeginTask{Service: "shop", Build: 3, Node: "n1"})
}

func TestDeletedServiceStaysUntilItsBeforeHasEnded(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: TaskLevel, Seen: 1 << 20})
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:1", Before: []string{"migrate"}, Private: true}.WithDefaults()})
	s = mustApply(t, mustApply(t, s, BeginTask{Service: "shop", Build: 1, Node: "n1"}), RemoveService{Name: "shop"})
	if !shopOf(s).Removing {
		t.Fatal("the service is gone while its before command runs")
	}
	s = mustApply(t, s, EndTask{Service: "shop", Build: 1, Attempt: 1, Node: "n1", Canceled: true})
	if _, ok := s.Service("shop"); ok {
		t.Error("the service outlives its before command")
	}
}

func TestTimedOutBeforeStaysFailedUntilTheNextRevision(t *testing.T) {
	s, spec := servingShop(t, TaskLevel)
	spec.Image = "shop:2"
	s = mustApply(t, mustApply(t, s, PutService{Spec: spec}), BeginTask{Service: "shop", Build: 2, Node: "n1"})
	s = mustApply(t, s, TimeOutTask{Service: "shop", Build: 2, Attempt: 1, Reason: "too slow"})
	s = mustApply(t, s, EndTask{Service: "shop", Build: 2, Attempt: 1, Node: "n1", Good: true})
	if task := shopOf(s).Task; !task.Failed() || task.Good || task.Reason != "too slow" {
		t.Errorf("task = %+v, want it failed as too slow", task)
	}
	wantStale(t, s, BeginTask{Service: "shop", Build: 2, Attempt: 1, Node: "n1"})
	spec.BeforeTimeout = appspec.Duration(time.Hour)
	mustApply(t, mustApply(t, s, PutService{Spec: spec}), BeginTask{Service: "shop", Build: 3, Node: "n1"})
}

// Neither a new container nor one whose renewal was under way may run ahead of the before command.
func TestContainersKeepTheOldBuildWhileBeforeIsPending(t *testing.T) {
	s, spec := servingShop(t, TaskLevel)
	row, _ := s.Container("shop", 1)
	s = mustApply(t, s, Renew{Row: row.Row(), Node: "n1", Build: 1})
	spec.Image = "shop:2"
	s = mustApply(t, s, PutService{Spec: spec})
	row, _ = s.Container("shop", 1)
	s = mustApply(t, s, Forget{Row: row.Row()})
	s = mustApply(t, s, Place{Service: "shop", Number: 2, Node: "n1", Port: 8501})
	if rows := s.Rows("shop"); len(rows) != 2 || rows[0].Generation != 2 || rows[0].Image != "shop:1" || rows[1].Image != "shop:1" {
		t.Errorf("containers = %+v, want a renewed and a new one of shop:1", rows)
	}
}
