package fsm

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

var dataAllowed = ProjectSettings{Previews: PreviewSettings{Domain: "preview.example", Data: true, Allow: []string{"192.0.2.0/24"}}}

// previewSetup creates the project shop with the previews p and q, which have reserved some volumes.
func previewSetup() []Command {
	setup := []Command{PutProject{Name: "shop", Settings: dataAllowed}}
	for _, name := range []string{"p", "q"} {
		setup = append(setup, PutPreview{Parent: "shop", Name: name, Expires: 1 << 50},
			DefineNames{Project: "shop-" + name, Volumes: []string{"a", "b", "c", "data"}})
	}
	return setup
}

// parentWithData returns a state in which shop runs on its volume data, on n1.
func parentWithData(t *testing.T, backup *appspec.Backup) *State {
	s := threeNodes(t, ProjectLevel)
	put := withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster, Backup: backup})
	put.Spec.Project = "shop"
	for _, c := range append(previewSetup(), put) {
		s = mustApply(t, s, c)
	}
	s = runOn(t, s, "db", "n1")
	r, _ := s.Volume("data")
	return mustApply(t, s, ReportVolumes{Node: "n1", Seen: s.Applied, Directories: []FoundDirectory{{Key: "data", Epoch: r.Epoch}}})
}

func copyDataTo(preview string) CopyPreviewData {
	return CopyPreviewData{Project: "shop-" + preview, Volumes: map[string]int64{"shop-" + preview + "-data": 3 << 20}, Node: "n2", Room: 5 << 20}
}

// frozenForPreview advances the copy for preview p to its freeze.
func frozenForPreview(t *testing.T, s *State) (_ *State, id uint64) {
	s = mustApply(t, mustApply(t, s, copyDataTo("p")), BeginPreviewCopy{Key: "shop-p-data"})
	id = s.Applied
	return mustApply(t, mustApply(t, s, ReportStandby{ID: id, Node: "n2", Copied: true}), FreezeStandby{ID: id, Deadline: s.Stamp + 30_000}), id
}

// changeProject edits a record without the checks of PutProject, and applies a command.
func changeProject(t *testing.T, s *State, name string, change func(*Project)) *State {
	next := *s
	next.Projects = slices.Clone(s.Projects)
	i, _ := findProject(next.Projects, name)
	change(&next.Projects[i])
	return mustApply(t, &next, DefineNames{Project: "shop"})
}

func previewDatabase() PutService {
	return PutService{Spec: appspec.Spec{Name: "shop-p-db", Project: "shop-p", Image: "db:1", Private: true, Scale: appspec.Scale{Max: 1},
		Volumes:   []appspec.Volume{{Name: "shop-p-data", Target: "/data"}},
		Separated: appspec.Separated{Services: map[string]string{"db": "shop-p-db"}, Volumes: map[string]string{"data": "shop-p-data"}}}.WithDefaults()}
}

func TestPreviewStartsOnlyOnACompleteCopy(t *testing.T) {
	s, id := frozenForPreview(t, parentWithData(t, &appspec.Backup{Dump: []string{"dump"}}))
	if row, _ := s.Container("db", 1); !s.PausedSince(row, s.Stamp) {
		t.Error("failed checks of the parent count during its pause")
	}
	s = mustApply(t, s, previewDatabase())
	place := Place{Service: "shop-p-db", Number: 1, Node: "n2", Port: 8100}
	if err := applyError(s, place); !errors.Is(err, ErrVolumeConflict) {
		t.Errorf("a container during the copy: error = %v, want a conflict", err)
	}
	if err := applyError(mustApply(t, s, AbortStandby{ID: id, Reason: "no"}), place); !errors.Is(err, ErrVolumeConflict) {
		t.Errorf("a container after a failed copy: error = %v, want a conflict", err)
	}
	s = mustApply(t, mustApply(t, s, ConfirmStandby{ID: id, Node: "n1"}), FinishStandby{ID: id, Node: "n2", Bytes: []int64{1}})
	copied, _ := s.Volume("shop-p-data")
	if copied.Node != "n2" || copied.Incoming != (StandbyRun{ID: id}).Incoming() || copied.Project != "shop-p" {
		t.Errorf("record = %+v, want the staged copy on n2", copied)
	}
	if again, _ := mustApply(t, mustApply(t, s, place), copyDataTo("p")).Volume("shop-p-data"); again != copied {
		t.Errorf("a second request turned %+v into %+v", copied, again)
	}
}

func TestPreviewCopyIsRefused(t *testing.T) {
	s := parentWithData(t, nil)
	n1, _ := s.Node("n1")
	foreign, parent := copyDataTo("p"), copyDataTo("p")
	foreign.Volumes, parent.Project = copyDataTo("q").Volumes, "shop"
	for _, c := range []struct {
		s    *State
		c    Command
		want string
	}{
		{changeProject(t, s, "shop", func(p *Project) { p.Settings.Previews.Data = false }), copyDataTo("p"), "--preview-data"},
		{changeProject(t, s, "shop", func(p *Project) { p.Settings.Previews.Allow = nil }), copyDataTo("p"), "--preview-auth"},
		{mustApply(t, s, RemovePreview{Parent: "shop", Name: "p"}), copyDataTo("p"), "being removed"},
		{s, foreign, "no such volume"},
		{s, parent, "not a preview"},
		{mustApply(t, s, SetNodeStatus{ID: "n1", Seen: n1.Index, Status: NodeDead}), copyDataTo("p"), "volume data is on n1, which is down"},
		{mustApply(t, s, MoveVolume{Key: "data", Seen: s.Applied, To: "n3"}), copyDataTo("p"), "volume data is moving to n3"},
		{mustApply(t, s, copyDataTo("q")), copyDataTo("p"), "needs 3MiB on node n2, which has 5MiB to spare, and copies in progress need 3MiB"},
	} {
		if err := applyError(c.s, c.c); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("error = %v, want %q", err, c.want)
		}
	}
}

func TestRemovingAPreviewEndsItsCopy(t *testing.T) {
	s, id := frozenForPreview(t, parentWithData(t, &appspec.Backup{Quiesce: appspec.QuiesceStop}))
	s = mustApply(t, s, Observe{Node: "n1", Service: "db", Number: 1, Generation: 1, Phase: Stopped})
	s = mustApply(t, s, RemovePreview{Parent: "shop", Name: "p"})
	row, _ := s.Container("db", 1)
	if _, recorded := s.Volume("shop-p-data"); recorded || len(s.StandbyRunOf(id)) > 0 || row.Desired != Running {
		t.Errorf("volumes %+v, copies %+v, the parent's row %+v; want no trace of the copy", s.Volumes, s.Backups, row)
	}
}

func drawPreviewDataCommand(t *rapid.T, s *State) Command {
	project := oneOf(t, "shop-p", "shop-q")
	key, waiting := project+"-"+oneOf(t, "a", "b", "c.1"), filter(s.Volumes, VolumeRecord.AwaitsCopy)
	switch n := drawUniform(t, 20); {
	case n < 2 && len(waiting) > 0:
		return BeginPreviewCopy{Key: oneOf(t, waiting...).Key}
	case n < 4:
		return CopyPreviewData{Project: project, Volumes: map[string]int64{project + "-a": 1, key: 1}, Node: oneOf(t, testNodes[:3]...), Room: 3}
	case n == 4:
		shop, _ := s.Project("shop")
		settings := dataAllowed
		settings.Previews.Data = drawUniform(t, 4) > 0
		return oneOf[Command](t, RemoveVolume{Key: key}, ImportVolume{Key: key, Node: "n1", Incoming: "import-1"},
			oneOf[Command](t, RemovePreview{Parent: "shop", Name: "q"}, PurgePreview{Project: "shop-q"}), PutProject{Name: "shop", Base: shop.Index, Settings: settings})
	}
	c := drawStandbyCommand(t, s)
	if put, ok := c.(PutService); ok {
		put.Spec.Project = oneOf(t, "shop", "shop", "shop", "other")
		return put
	}
	return c
}

// A preview's volume gets only a confirmed copy of the current data of its parent's, and no step of
// that copy changes what is recorded about the parent's backups.
func TestPreviewCopyLeavesTheParentAlone(t *testing.T) {
	finished := 0
	rapid.Check(t, func(t *rapid.T) {
		s := &State{Level: ProjectLevel}
		for _, id := range testNodes[:3] {
			s, _, _ = Apply(s, s.Applied+1, 1, 0, PutNode{Node: Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
		}
		for _, c := range previewSetup() {
			s, _, _ = Apply(s, s.Applied+1, 1, 0, c)
		}
		for range 300 {
			c, volumes, backups := drawPreviewDataCommand(t, s), slices.Clone(s.Volumes), slices.Clone(s.Backups)
			next, _, _ := Apply(s, s.Applied+1, 1, s.Stamp+100, c)
			if err := Check(next); err != nil {
				t.Fatalf("after %#v: %v", c, err)
			}
			if !slices.Equal(volumes, s.Volumes) || !reflect.DeepEqual(backups, s.Backups) {
				t.Fatalf("%#v modified the previous state", c)
			}
			finished += checkPreviewStep(t, s, next, c)
			s, next.Events = next, nil
		}
	})
	if finished == 0 {
		t.Error("no copy was finished")
	}
}

func checkPreviewStep(t *rapid.T, before, after *State, c Command) (finished int) {
	finish, _ := c.(FinishStandby)
	abort, _ := c.(AbortStandby)
	ended := before.StandbyRunOf(cmp.Or(finish.ID, abort.ID))
	for _, was := range before.Volumes {
		now, _ := after.Volume(was.Key)
		if was.Node != "" && now.AwaitsCopy() {
			t.Fatalf("%#v would overwrite %+v", c, was)
		}
		if !was.AwaitsCopy() || !strings.HasPrefix(now.Incoming, "preview-") {
			continue
		}
		b, _ := before.BackupRecord(was.Key)
		source, _ := before.Volume(b.Run.Of)
		if finished++; finish.ID != b.Run.ID || b.Run.Phase != StandbySyncing || source.Epoch != b.Run.Epoch || !strings.HasSuffix(was.Name(), "-"+source.Name()) {
			t.Fatalf("%#v made %+v of %+v the data of %s", c, b.Run, source, was.Key)
		}
	}
	for _, now := range after.Backups {
		was, _ := before.BackupRecord(now.Key)
		source, _ := after.Volume(now.Run.Of)
		owner, _ := after.VolumeOwner(source.Name()) // the record of an imported replica has no project
		if now.Run.Of != "" && was.Run.ID == 0 && cmp.Or(source.Project, owner) != "shop" {
			t.Fatalf("%#v began to copy %+v, which is not the parent's", c, source)
		}
		if len(ended) > 0 && ended[0].Run.Of != "" && !reflect.DeepEqual(was, now) {
			t.Fatalf("%#v turned %+v into %+v", c, was, now)
		}
	}
	return finished
}

func previewDataSamples() map[string]Command {
	return map[string]Command{
		"220-copy-preview-data":  CopyPreviewData{Project: "shop-pr-12", Volumes: map[string]int64{"shop-pr-12-db": 4096}, Node: "n2", Room: 1 << 30, By: "ci"},
		"221-begin-preview-copy": BeginPreviewCopy{Key: "shop-pr-12-db"},
	}
}

func previewDataSnapshot() *State {
	data := PreviewData{Requested: true, Failure: "node n2 is down"}
	settings := ProjectSettings{Previews: PreviewSettings{Domain: "preview.example", Data: true, Allow: []string{"192.0.2.0/24"}}}
	run := StandbyRun{ID: 9, Of: "db", From: "n1", To: "n2", Method: appspec.QuiescePause, Epoch: 3,
		Phase: StandbyCopying}
	return &State{Level: 18, Applied: 9,
		Projects: []Project{{Name: "shop", Settings: settings}, {Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Data: data}}},
		Volumes: []VolumeRecord{{Key: "db", Project: "shop", Node: "n1", Epoch: 3, State: VolumeReady, NextPreviewCopy: 60_000},
			{Key: "shop-pr-12-db", Project: "shop-pr-12", State: VolumeExpected, Copy: PreviewCopy{Of: "db", To: "n2", Bytes: 4096}}},
		Backups: []BackupRecord{{Key: "shop-pr-12-db", Run: run}},
	}
}
