package docker

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// volumeFixture is a Docker engine with a volume directory and an image of its own.
type volumeFixture struct {
	enginetest.Fixture
	d   *Engine
	dir string
}

// newVolumeFixture builds an image with these Dockerfile instructions. See importVolumeImage.
func newVolumeFixture(t *testing.T, instructions ...string) volumeFixture {
	t.Helper()
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can inspect and remove the files of other users")
	}
	b := volumeFixture{Fixture: dockerFixture(t), dir: filepath.Join(t.TempDir(), "volumes")}
	b.d = b.Engine.(*Engine)
	b.d.ConfigureVolumes(VolumeConfig{Dir: b.dir, KeepIn: func(labels map[string]string) string { return labels["keep"] }})
	b.Image = importVolumeImage(t, instructions...)
	t.Cleanup(func() { dockerCLI(t, "rmi", b.Image) }) // fails if a helper container is left
	return b
}

// importVolumeImage returns the ID of a new image with these Dockerfile instructions. It has the
// user app (1000:2000), who owns /store and /store/data, each with a file.
func importVolumeImage(t *testing.T, instructions ...string) string {
	t.Helper()
	program, err := os.ReadFile(enginetest.Service.Binary)
	if err != nil {
		t.Fatal(err)
	}
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	for _, f := range []struct {
		name, text string
		mode       int64
	}{
		{"served", string(program), 0o755}, {"etc/", "", 0o755},
		{"etc/passwd", "app:x:1000:2000::/:/served\n", 0o644}, {"etc/group", "app:x:2000:\n", 0o644},
		{"store/", "", 0o2750}, {"store/seed", "top", 0o640}, {"store/data/", "", 0o700}, {"store/data/seed", "nested", 0o600},
	} {
		h := &tar.Header{Name: f.name, Mode: f.mode, Size: int64(len(f.text))}
		if strings.HasPrefix(f.name, "store") {
			h.Uid, h.Gid = 1000, 2000
		}
		err = errors.Join(err, w.WriteHeader(h))
		w.Write([]byte(f.text)) // Close reports a failure
	}
	args := []string{"import", "-c", `ENTRYPOINT ["/served"]`}
	for _, line := range instructions {
		args = append(args, "-c", line)
	}
	err = errors.Join(err, w.Close())
	cmd := exec.Command("docker", append(args, "-")...)
	cmd.Stdin = &layer
	out, ierr := cmd.Output()
	if err := errors.Join(err, ierr); err != nil {
		t.Fatalf("import the image: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// rowSpec returns the spec of a container whose VOLUMEs are kept. It mounts the volume "v" at
// target unless that is "".
func (f volumeFixture) rowSpec(t *testing.T, row, target string) engine.Spec {
	s := f.Spec(t)
	s.Name += "-" + row
	s.Labels["keep"] = filepath.Join(".kept", row)
	if target != "" {
		s.Mounts = []engine.Mount{{Source: f.path(), Target: target}}
	}
	t.Cleanup(func() { f.MustKill(t, s.Name) })
	return s
}

// path is a host path in the volume "v".
func (f volumeFixture) path(below ...string) string {
	return filepath.Join(f.dir, "v", filepath.Join(below...))
}

func (f volumeFixture) serve(t *testing.T, s engine.Spec) engine.Container {
	t.Helper()
	c := f.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), strings.TrimPrefix(s.Env[0], "WHO="))
	return c
}

func writeInContainer(t *testing.T, s engine.Spec, path, text string) {
	t.Helper()
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s),
		"/file?"+url.Values{"path": {path}, "text": {text}}.Encode()); err != nil {
		t.Fatalf("write %s in the container: %v", path, err)
	}
}

// wantInContainer checks a file as the container sees it. "" means that it cannot be read.
func wantInContainer(t *testing.T, s engine.Spec, path, want string) {
	t.Helper()
	got, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/file?path="+path)
	if err != nil {
		got = ""
	}
	if got != want {
		t.Errorf("%s in the container = %q, %v; want %q", path, got, err, want)
	}
}

func wantOnHost(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s = %q, %v; want %q", path, got, err, want)
	}
}

func mustAll(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestNewVolumeOwner(t *testing.T) {
	for name, c := range map[string]struct{ imageUser, specUser, target, want string }{
		"as_in_the_image":            {"app", "", "/store", "1000:2000 2750"},
		"numeric_user_gets_the_top":  {"app", "77:88", "/store", "77:88 2750"},
		"missing_path_named_user":    {"app", "", "/new/dir", "1000:2000 755"},
		"missing_path_user_of_spec":  {"root", "app", "/new", "1000:2000 755"},
		"missing_path_root_may_drop": {"0", "", "/new", "0:0 755"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newVolumeFixture(t, "USER "+c.imageUser)
			mustAll(t, os.Mkdir(b.dir, 0o755))
			s := b.rowSpec(t, "1", c.target)
			s.User = c.specUser
			b.serve(t, s)
			writeInContainer(t, s, c.target+"/note", "x")
			enginetest.WantOwner(t, b.path(), c.want)
			enginetest.WantOwner(t, b.dir, "0:0 700")
			enginetest.WantEntries(t, b.dir, "v")
			if c.target == "/store" {
				wantOnHost(t, b.path("data", "seed"), "nested")
				enginetest.WantOwner(t, b.path("seed"), "1000:2000 640")
			}
		})
	}
}

func TestExistingVolumeIsNotTouched(t *testing.T) {
	b := newVolumeFixture(t)
	t.Run("docker", func(t *testing.T) { enginetest.CheckExistingVolume(t, b.Fixture) })
}

func TestRacingContainersCreateOneVolume(t *testing.T) {
	b := newVolumeFixture(t, "USER app")
	mustAll(t, os.MkdirAll(filepath.Join(b.dir, stagingPrefix+"crashed", "half"), 0o700))
	dockerCLI(t, "create", "--label", helperLabel+"="+b.dir, b.Image)
	var specs []engine.Spec
	var starts sync.WaitGroup
	for n := range 3 {
		s, d := b.rowSpec(t, fmt.Sprint(n), "/store"), newTestDocker(t)
		specs = append(specs, s)
		starts.Go(func() {
			if _, err := d.Run(t.Context(), s); err != nil {
				t.Error(err)
			}
		})
	}
	starts.Wait()
	for _, s := range specs {
		b.serve(t, s)
		writeInContainer(t, s, "/store/"+s.Name, "x")
		wantOnHost(t, b.path(s.Name), "x")
		wantInContainer(t, s, "/store/seed", "top")
	}
	enginetest.WantEntries(t, b.dir, "v")
}

func TestNestedImageVolumeIsPartOfTheVolume(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store /store/data /store/a/b/c/absent /store/cache")
	s := b.rowSpec(t, "1", "/store")
	config := filepath.Join(t.TempDir(), "config")
	mustAll(t, os.WriteFile(config, []byte("setting"), 0o644))
	s.Mounts, s.Tmpfs = append(s.Mounts, engine.Mount{Source: config, Target: "/store/config", ReadOnly: true}), []string{"/store/cache"}
	c := b.serve(t, s)
	if c.AnonymousVolumes {
		t.Error("the container has anonymous volumes")
	}
	wantInContainer(t, s, "/store/data/seed", "nested")
	wantInContainer(t, s, "/store/config", "setting")
	for _, file := range []string{"data/note", "a/b/c/absent/note"} {
		writeInContainer(t, s, "/store/"+file, "kept")
		wantOnHost(t, b.path(file), "kept")
	}
	mustAll(t, os.WriteFile(b.path("cache", "hidden"), []byte("x"), 0o644))
	wantInContainer(t, s, "/store/cache/hidden", "")

	// A spare that was created before a move sees the directory that is there at its start.
	t.Cleanup(func() { b.MustKill(t, s.Name+"-spare") })
	mustAll(t, b.Kill(t.Context(), c.ID), b.d.CreateSpare(t.Context(), s.Name+"-spare", s), os.Rename(b.path(), b.path()+"-old"))
	spare := dockerCLI(t, "inspect", "-f", "{{.Id}}", s.Name+"-spare")
	mustAll(t, os.MkdirAll(b.path("data"), 0o755), os.WriteFile(b.path("data", "note"), []byte("imported"), 0o644))
	if c := b.serve(t, s); c.ID != spare {
		t.Errorf("container %s runs, want the spare %s", c.ID, spare)
	}
	wantInContainer(t, s, "/store/data/note", "imported")
}

func TestSpareCreatesNoVolume(t *testing.T) {
	b := newVolumeFixture(t, "VOLUME /store/data")
	s := b.rowSpec(t, "1", "/store")
	if err := b.d.CreateSpare(t.Context(), s.Name, s); err == nil || !isMissing(b.path()) {
		t.Errorf("CreateSpare = %v, volume missing = %v; want an error and no volume", err, isMissing(b.path()))
	}
}

func TestLinkInVolumeDoesNotLeadToHost(t *testing.T) {
	b := newVolumeFixture(t, "VOLUME /store/data /store/link/absent")
	outside := t.TempDir()
	mustAll(t, os.WriteFile(filepath.Join(outside, "host-file"), []byte("x"), 0o644), os.MkdirAll(b.path(), 0o755),
		os.Symlink(outside, b.path("data")), os.Symlink(outside, b.path("link")))
	s := b.rowSpec(t, "1", "/store")
	b.serve(t, s)
	wantInContainer(t, s, "/store/data/host-file", "")
	enginetest.WantEntries(t, outside, "host-file")
}

func TestOtherImageVolumeIsKeptForItsRow(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store relative")
	s := b.rowSpec(t, "1", "")
	c := b.serve(t, s)
	wantInContainer(t, s, "/store/seed", "top")
	writeInContainer(t, s, "/store/note", "kept")
	writeInContainer(t, s, "/relative/note", "kept")
	b.KillExternally(t, c)
	b.serve(t, s)
	wantInContainer(t, s, "/store/note", "kept")
	wantInContainer(t, s, "/relative/note", "kept")

	other := b.rowSpec(t, "2", "")
	b.serve(t, other)
	wantInContainer(t, other, "/store/note", "")

	oneOff := b.rowSpec(t, "3", "")
	delete(oneOff.Labels, "keep")
	c = b.serve(t, oneOff)
	anonymous := anonymousVolume(t, c, "/store")
	b.MustKill(t, c.ID)
	wantDockerVolume(t, anonymous, false)
	enginetest.WantEntries(t, filepath.Join(b.dir, ".kept"), "1", "2")
}

func TestNewVolumeTakesOverTheImageVolumeAtItsTarget(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store")
	without, with := b.rowSpec(t, "1", ""), b.rowSpec(t, "1", "/store")
	c := b.serve(t, without)
	writeInContainer(t, without, "/store/note", "before")
	b.MustKill(t, c.ID)

	c = b.serve(t, with)
	wantInContainer(t, with, "/store/note", "before")
	writeInContainer(t, with, "/store/note", "after")
	b.MustKill(t, c.ID)

	b.serve(t, without) // a rollback
	wantInContainer(t, without, "/store/note", "after")
}

// Otherwise the node could report the image's files as data, and a new replica would count as lost.
func TestInitialFilesAreRecordedBeforeTheVolumeExists(t *testing.T) {
	f := newVolumeFixture(t)
	calls := 0
	f.d.volumes.Seeded = func(volume, files string) error {
		calls++
		if volume != f.path() || !isMissing(volume) {
			t.Errorf("recorded the files of %s (missing: %t), want %s before it exists", volume, isMissing(volume), f.path())
		}
		wantOnHost(t, filepath.Join(files, "seed"), "top")
		return nil
	}
	f.serve(t, f.rowSpec(t, "1", "/store"))
	if calls != 1 {
		t.Errorf("recorded the files %d times, want once", calls)
	}
}
