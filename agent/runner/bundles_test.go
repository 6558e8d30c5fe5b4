package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner/bundles"
	"orch/fsm"
	"orch/fsm/appspec"
)

// bundleFixture is a runner whose bundles have one file, and that counts their extractions.
type bundleFixture struct {
	*Runner
	t           *testing.T
	level       int
	isPrivate   bool
	failure     error
	extractions atomic.Int32
}

type levelViews struct {
	Views
	level *int
}

func (v levelViews) View() *fsm.State { return &fsm.State{Level: *v.level} }

func newBundleFixture(t *testing.T) *bundleFixture {
	f := &bundleFixture{t: t, level: fsm.SafeDefaultsLevel}
	f.start(t.TempDir(), "boot-1")
	return f
}

func (f *bundleFixture) start(dir, bootID string) {
	cfg := Config{FilesDir: dir, BootID: bootID, ExtractBundle: f.extract}
	f.Runner = New(cfg, levelViews{level: &f.level}, nil, nil)
}

func (f *bundleFixture) extract(_ context.Context, _, dest string, _ time.Time) (bundles.Permissions, error) {
	p := bundles.Permissions{Private: f.isPrivate}
	if _, err := os.Lstat(dest); err == nil || f.failure != nil {
		return p, f.failure
	}

	f.extractions.Add(1)
	return p, errors.Join(os.Mkdir(dest, 0o755), os.WriteFile(filepath.Join(dest, "file"), nil, 0o644))
}

func siteRevision() fsm.Revision {
	site := appspec.Bundle{Target: "/site", Digest: bundles.Digest(nil)}
	return fsm.Revision{Spec: appspec.Spec{Name: "web", Project: "shop", Bundles: []appspec.Bundle{site}}}
}

// mount prepares a container, and returns the file that it sees.
func (f *bundleFixture) mount(container string, revision fsm.Revision) (file string) {
	spec := Spec{Name: container}
	if err := f.copyBundles(f.t.Context(), &spec, revision); err != nil {
		f.t.Errorf("copy the bundles of %s: %v", container, err)
		return ""
	}

	file = filepath.Join(spec.Mounts[0].Source, "file")
	if _, err := os.Stat(file); err != nil {
		f.t.Errorf("the mount of %s: %v", container, err)
	}
	return file
}

func TestReplicasThatStartTogetherUnpackOneCopy(t *testing.T) {
	f := newBundleFixture(t)
	var starts sync.WaitGroup
	for _, name := range []string{"a", "b", "c", "d"} {
		starts.Go(func() { f.mount(name, siteRevision()) })
	}
	starts.Wait()

	f.mount("a", siteRevision()) // as when the engine adopts it
	if got := f.extractions.Load(); got != 1 {
		t.Errorf("extractions = %d, want 1", got)
	}
}

func TestWhichMountsShareACopy(t *testing.T) {
	type revision = fsm.Revision
	for name, c := range map[string]struct {
		change func(*bundleFixture, *revision)
		want   int32 // extractions for one container before the change, and two after it
	}{
		"another service": {func(_ *bundleFixture, r *revision) { r.Spec.Name = "worker" }, 2},
		"another image":   {func(_ *bundleFixture, r *revision) { r.ImageID = "sha256:2" }, 2},
		"another build":   {func(_ *bundleFixture, r *revision) { r.Build++ }, 1},
		"a new orchd":     {func(f *bundleFixture, _ *revision) { f.start(f.cfg.FilesDir, "boot-1") }, 1},
		"a reboot":        {func(f *bundleFixture, _ *revision) { f.start(f.cfg.FilesDir, "boot-2") }, 2},
		"another project": {func(_ *bundleFixture, r *revision) { r.Spec.Project = "staging" }, 2},
		"another time":    {func(_ *bundleFixture, r *revision) { r.CopyTimes = map[string]int64{"/site": 7} }, 2},
		"a mount inside":  {func(_ *bundleFixture, r *revision) { r.Spec.Tmpfs = []string{"/site/cache"} }, 2},
		"writable":        {func(_ *bundleFixture, r *revision) { r.Spec.Bundles[0].Writable = true }, 3},
		"an older level":  {func(f *bundleFixture, _ *revision) { f.level-- }, 3},
		"private files": {func(f *bundleFixture, r *revision) {
			r.Spec.Bundles[0].Digest, f.isPrivate = bundles.Digest([]byte("key")), true
		}, 3},
	} {
		f, r := newBundleFixture(t), siteRevision()
		f.mount("a", r)
		c.change(f, &r)
		f.mount("b", r)
		f.mount("c", r)
		if got := f.extractions.Load(); got != c.want {
			t.Errorf("%s: extractions = %d, want %d", name, got, c.want)
		}
	}
}

func TestFailedExtractionIsNotShared(t *testing.T) {
	f := newBundleFixture(t)
	f.failure = bundles.ErrMissing
	if err := f.copyBundles(t.Context(), &Spec{Name: "a"}, siteRevision()); !errors.Is(err, bundles.ErrMissing) {
		t.Fatalf("error = %v, want that of the extraction", err)
	}

	f.failure = nil
	f.mount("b", siteRevision())
}

func TestSharedCopyIsRemovedWithItsLastContainer(t *testing.T) {
	f := newBundleFixture(t)
	f.mount("a", siteRevision())
	file := f.mount("b", siteRevision())

	f.sweepFiles(t.Context(), []Container{{Name: "b"}}, nil)
	f.start(f.cfg.FilesDir, "boot-2")
	f.sweepFiles(t.Context(), []Container{{Name: "b"}}, nil)
	if _, err := os.Stat(file); err != nil {
		t.Fatalf("the remaining container has lost its files: %v", err)
	}

	f.sweepFiles(t.Context(), nil, nil)
	if left, err := os.ReadDir(f.sharedCopies.path("")); len(left) > 0 || err != nil {
		t.Errorf("shared copies = %v, %v; want none", left, err)
	}
}
