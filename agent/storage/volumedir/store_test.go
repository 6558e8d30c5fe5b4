package volumedir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// cluster is a real state with a store for each of two nodes, and a service db with volume data.
type cluster struct {
	t      *testing.T
	v      *fsm.State
	n1, n2 Store
}

var dbSpec = appspec.Spec{Name: "db", Image: "db", Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}}.WithDefaults()

// newCluster returns a cluster whose volume is ready on n1, with the content "first" and no
// container.
func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, v: &fsm.State{}, n1: Store{t.TempDir(), "n1"}, n2: Store{t.TempDir(), "n2"}}
	c.apply(fsm.InitCluster{ClusterID: "c1", Level: fsm.VolumeLevel})
	for _, id := range []string{"n1", "n2"} {
		c.apply(fsm.PutNode{Node: fsm.Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
	}
	c.write(c.n1.Path("data"), "first")
	c.sync(c.n1)
	c.apply(fsm.PutService{Spec: dbSpec})
	c.sync(c.n1)
	if r := c.record(); r.State != fsm.VolumeReady || r.Node != "n1" {
		t.Fatalf("record = %+v, want the existing directory adopted", r)
	}
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) apply(command fsm.Command) {
	c.t.Helper()
	next, _, err := fsm.Apply(c.v, c.v.Applied+1, 1, 0, command)
	c.must(err)
	c.v = next
}

func (c *cluster) record() fsm.VolumeRecord {
	r, _ := c.v.Volume("data")
	return r
}

// sync runs one reconcile pass of a node and applies its report.
func (c *cluster) sync(s Store) {
	c.t.Helper()
	c.must(s.Reconcile(c.v))
	report, _, err := s.Report(c.v)
	c.must(err)
	c.apply(report)
	if _, changed, _ := s.Report(c.v); changed {
		c.t.Fatal("the state still lacks something right after the node's report")
	}
}

func (c *cluster) write(dir, content string) {
	c.t.Helper()
	c.must(os.MkdirAll(dir, 0o700))
	c.must(os.WriteFile(filepath.Join(dir, "file"), []byte(content), 0o600))
}

func content(dir string) string {
	b, _ := os.ReadFile(filepath.Join(dir, "file"))
	return string(b)
}

func (c *cluster) setAside(s Store) (contents []string) {
	dirs, _ := filepath.Glob(filepath.Join(s.Dir, previousDir, "*"))
	for _, dir := range dirs {
		contents = append(contents, content(dir))
	}
	return contents
}

// stageMove starts a move to n2, and advances it until only FinishMove remains.
func (c *cluster) stageMove() fsm.VolumeMove {
	c.apply(fsm.MoveVolume{Key: "data", Seen: c.v.Applied, To: "n2"})
	m := c.record().Move
	c.write(c.n2.Staged(m.Incoming(), "data"), "first")
	c.apply(fsm.ReportMove{ID: m.ID, Node: "n2", Copied: true})
	c.apply(fsm.FreezeMove{ID: m.ID})
	return m
}

func TestMissingDataAreNeverCreatedAgain(t *testing.T) {
	for name, damage := range map[string]func(c *cluster){
		"directory removed": func(c *cluster) { c.must(os.RemoveAll(c.n1.Path("data"))) },
		"disk wiped":        func(c *cluster) { c.must(os.RemoveAll(c.n1.Dir)) },
		"other directory":   func(c *cluster) { c.must(os.RemoveAll(c.n1.Dir)); c.write(c.n1.Path("data"), "other") },
		"older epoch":       func(c *cluster) { c.must(c.n1.writeMarker("c1", "data", c.record().Epoch-1)) },
	} {
		c := newCluster(t)
		damage(c)
		c.sync(c.n1)
		if err := c.n1.Prepare(c.v, dbSpec, 1); !errors.Is(err, ErrMissing) || !c.record().Missing {
			t.Errorf("%s: Prepare = %v, record = %+v; want both to say that the data are missing", name, err, c.record())
		}
		c.apply(fsm.MoveVolume{Key: "data", Seen: c.v.Applied, To: "n1", Abandon: true})
		if err := c.n1.Prepare(c.v, dbSpec, 1); err != nil {
			t.Errorf("%s: Prepare after abandoning = %v", name, err)
		}
	}
}

func TestMoveSwitchesDirectories(t *testing.T) {
	c := newCluster(t)
	c.write(c.n2.Path("data"), "unrelated")
	m := c.stageMove()
	for _, s := range []Store{c.n1, c.n2} {
		if err := s.Prepare(c.v, dbSpec, 1); !errors.Is(err, ErrNotYet) {
			t.Errorf("Prepare on %s while frozen = %v, want ErrNotYet", s.Node, err)
		}
	}
	c.apply(fsm.FinishMove{ID: m.ID, Node: "n2", Copied: []string{"data"}})
	c.must(c.n2.Sweep(c.v, time.Now()))
	c.sync(c.n1)
	if err := c.n1.Prepare(c.v, dbSpec, 1); err == nil || content(c.n1.Path("data")) != "first" {
		t.Errorf("Prepare on the source = %v; want a refusal, and its copy in place until the target confirms", err)
	}
	c.must(c.n2.Prepare(c.v, dbSpec, 1))
	c.sync(c.n2)
	c.sync(c.n1)
	if got := content(c.n2.Path("data")); got != "first" || dirExists(c.n1.Path("data")) {
		t.Errorf("target has %q; want the copy there, and the source's set aside", got)
	}
	for _, step := range []struct {
		after    time.Duration
		onSource int
	}{{KeepReplaced - time.Minute, 1}, {KeepReplaced + time.Minute, 0}} {
		c.must(errors.Join(c.n1.Sweep(c.v, time.Now().Add(step.after)), c.n2.Sweep(c.v, time.Now().Add(step.after))))
		if source, target := c.setAside(c.n1), c.setAside(c.n2); len(source) != step.onSource || len(target) != 1 || target[0] != "unrelated" {
			t.Errorf("after %s: set aside %q on the source and %q on the target; want %d, and the unrelated data", step.after, source, target, step.onSource)
		}
	}
}

func TestInterruptedInstallIsCompleted(t *testing.T) {
	c := newCluster(t)
	m := c.stageMove()
	c.apply(fsm.FinishMove{ID: m.ID, Node: "n2", Copied: []string{"data"}})
	c.must(c.n2.withLock(func() error { return c.n2.writeMarker("c1", "data", c.record().Epoch) }))
	c.sync(c.n2)
	if got := content(c.n2.Path("data")); got != "first" || c.record().State != fsm.VolumeReady {
		t.Errorf("content = %q, record = %+v; want the copy installed", got, c.record())
	}
}

func TestAbortedMoveLeavesNoCopy(t *testing.T) {
	c := newCluster(t)
	stale, m := c.v, c.stageMove()
	for _, v := range []*fsm.State{stale, c.v} {
		if c.must(c.n2.Sweep(v, time.Now())); !dirExists(c.n2.Staging(m.Incoming())) {
			t.Fatal("the copy of a move under way was deleted")
		}
	}
	c.apply(fsm.AbortMove{ID: m.ID, Reason: "test"})
	if c.must(c.n2.Sweep(c.v, time.Now())); dirExists(c.n2.Staging(m.Incoming())) {
		t.Error("the copy of an aborted move stays")
	}
	c.must(c.n1.Prepare(c.v, dbSpec, 1))
}

func TestLateRemovalKeepsTheNextVolume(t *testing.T) {
	c := newCluster(t)
	c.n2.Dir = c.n1.Dir
	c.apply(fsm.ShareVolumes{Node: "n1", With: "n2", Shared: true})
	c.sync(c.n2)
	c.apply(fsm.RemoveService{Name: "db"})
	c.apply(fsm.RemoveVolume{Key: "data"})
	late := c.v
	if err := c.n1.Prepare(c.v, dbSpec, 1); !errors.Is(err, ErrNotYet) {
		t.Errorf("Prepare before the removal = %v, want ErrNotYet", err)
	}
	c.sync(c.n1)
	c.must(c.n1.Sweep(c.v, time.Now()))
	if dirExists(c.n1.Path("data")) || len(c.setAside(c.n1)) > 0 || len(c.v.Directories) > 0 {
		t.Fatalf("directories = %+v, set aside %q; want nothing left", c.v.Directories, c.setAside(c.n1))
	}
	c.write(c.n1.Path("data"), "second")
	if c.must(c.n2.Reconcile(late)); content(c.n1.Path("data")) != "second" {
		t.Error("a node that applied the removal late removed the new volume")
	}
}

func TestClonedDiskIsNotShared(t *testing.T) {
	original, clone := Store{t.TempDir(), "n1"}, Store{t.TempDir(), "n2"}
	_, err := original.WriteNonce()
	if err := errors.Join(err, os.CopyFS(clone.Dir, os.DirFS(original.Dir))); err != nil {
		t.Fatal(err)
	}
	fresh, _ := original.WriteNonce()
	cloned, _ := clone.ReadNonce("n1")
	shared, _ := Store{original.Dir, "n3"}.ReadNonce("n1")
	if cloned == fresh || shared != fresh {
		t.Errorf("wrote %q; the clone reads %q and the same directory %q", fresh, cloned, shared)
	}
}
