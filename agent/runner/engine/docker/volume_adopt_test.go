package docker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
)

// serveAsEarlierRelease starts a container as earlier releases did: the VOLUMEs are left to Docker.
func (f volumeFixture) serveAsEarlierRelease(t *testing.T, s engine.Spec) engine.Container {
	t.Helper()
	for _, m := range s.Mounts {
		mustAll(t, os.MkdirAll(m.Source, 0o700), os.Chown(m.Source, 1000, 2000))
	}
	id, err := f.d.create(t.Context(), containerPlan{s, imageConfig{name: s.Image}, volumeLayout{mounts: s.Mounts}})
	mustAll(t, err, f.d.start(t.Context(), id))
	return f.serve(t, s)
}

func anonymousVolume(t *testing.T, c engine.Container, target string) string {
	t.Helper()
	name := dockerCLI(t, "inspect", "-f", fmt.Sprintf(`{{range .Mounts}}{{if eq .Destination %q}}{{.Name}}{{end}}{{end}}`, target), c.ID)
	if name == "" {
		t.Fatalf("%s has no anonymous volume at %s", c.Name, target)
	}
	return name
}

// wantDockerVolume checks whether Docker has a volume, and removes it if so.
func wantDockerVolume(t *testing.T, name string, want bool) {
	t.Helper()
	got := dockerCLI(t, "volume", "ls", "-q", "-f", "name="+name) != ""
	if got != want {
		t.Errorf("Docker has volume %s: %v, want %v", name, got, want)
	}
	if got {
		dockerCLI(t, "volume", "rm", name)
	}
}

func TestAnonymousVolumesAreAdopted(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	stops := map[string]func(t *testing.T, c engine.Container){
		"kill":   func(t *testing.T, c engine.Container) { b.MustKill(t, c.ID) },
		"stop":   func(t *testing.T, c engine.Container) { mustAll(t, b.Stop(t.Context(), c.ID, time.Minute)) },
		"paused": func(t *testing.T, c engine.Container) { b.PauseExternally(t, c); b.MustKill(t, c.ID) },
		"crash":  b.KillExternally, // Run removes it
	}
	for kind, target := range map[string]string{"nested": "/store", "other": ""} {
		for name, end := range stops {
			t.Run(kind+"_"+name, func(t *testing.T) {
				mustAll(t, os.RemoveAll(b.dir))
				s := b.rowSpec(t, "1", target)
				c := b.serveAsEarlierRelease(t, s)
				if list, err := b.List(t.Context(), s.Labels); err != nil || len(list) != 1 || !list[0].AnonymousVolumes {
					t.Errorf("List = %+v, %v; want one container with anonymous volumes", list, err)
				}
				anonymous := anonymousVolume(t, c, "/store/data")
				writeInContainer(t, s, "/store/data/note", "before")
				end(t, c)
				b.serve(t, s)
				wantInContainer(t, s, "/store/data/note", "before")
				writeInContainer(t, s, "/store/data/note", "after")
				wantDockerVolume(t, anonymous, false)
				enginetest.WantEntries(t, filepath.Join(b.dir, adoptedDir))
				if target != "" {
					wantOnHost(t, b.path("data", "note"), "after")
					enginetest.WantOwner(t, b.path("data"), "1000:2000 700")
				}
			})
		}
	}
}

func TestAdoptionOutlastsItsCallerAndHappensOnce(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	s := b.rowSpec(t, "1", "/store")
	c := b.serveAsEarlierRelease(t, s)
	anonymous := anonymousVolume(t, c, "/store/data")
	mustAll(t, b.d.AdoptVolumes(t.Context(), c.ID))
	wantOnHost(t, b.path("data", "seed"), "nested")
	mustAll(t, os.RemoveAll(b.path())) // moved to another node
	b.MustKill(t, c.ID)
	enginetest.WantEntries(t, b.dir, adoptedDir)
	wantDockerVolume(t, anonymous, false)

	callerCtx, cancel := context.WithCancel(t.Context())
	release, done := make(chan struct{}), make(chan error, 1)
	err := b.d.adoptions.join(callerCtx, "id", func(ctx context.Context) error {
		cancel()
		<-release
		done <- ctx.Err()
		return nil
	})
	close(release)
	if copyErr := <-done; err == nil || copyErr != nil {
		t.Errorf("the caller got %v and the copy %v; want only the caller to give up", err, copyErr)
	}
}

func TestAdoptionOverwritesNothing(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data/deep")
	outside := t.TempDir()
	for name, occupy := range map[string]func() error{
		"data": func() error { return os.WriteFile(b.path("data", "deep", "existing"), nil, 0o644) },
		"link": func() error {
			mustAll(t, os.RemoveAll(b.path("data")))
			return os.Symlink(outside, b.path("data"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			mustAll(t, os.RemoveAll(b.dir))
			c := b.serveAsEarlierRelease(t, b.rowSpec(t, "1", "/store"))
			anonymous := anonymousVolume(t, c, "/store/data/deep")
			b.KillExternally(t, c)
			mustAll(t, occupy())
			b.MustKill(t, c.ID)
			wantDockerVolume(t, anonymous, true)
			enginetest.WantEntries(t, outside)
			if name == "data" {
				enginetest.WantEntries(t, b.path("data", "deep"), "existing")
			}
		})
	}
}

func TestFailedAdoptionDeletesNothing(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store")
	s := b.rowSpec(t, "1", "")
	c := b.serveAsEarlierRelease(t, s)
	writeInContainer(t, s, "/store/note", "before")
	obstacle := filepath.Join(b.dir, ".kept")
	mustAll(t, os.MkdirAll(b.dir, 0o700), os.WriteFile(obstacle, nil, 0o600))
	if err := b.Kill(t.Context(), c.ID); err == nil || !strings.Contains(err.Error(), "/store") {
		t.Errorf("Kill = %v, want an error that names /store", err)
	}
	mustAll(t, os.Remove(obstacle))
	b.serve(t, s)
	wantInContainer(t, s, "/store/note", "before")
}

// In a start-first update the new container starts while the old one still has the data.
func TestStandInKeepsAdoptionTargetFree(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	old, standIn := b.rowSpec(t, "1", "/store"), b.rowSpec(t, "2", "/store")
	c := b.serveAsEarlierRelease(t, old)
	writeInContainer(t, old, "/store/data/note", "real")
	b.serve(t, standIn)
	writeInContainer(t, standIn, "/store/data/note", "stand-in")
	wantInContainer(t, old, "/store/data/note", "real")
	b.MustKill(t, c.ID)
	b.serve(t, old)
	wantInContainer(t, old, "/store/data/note", "real")
}

func TestAdoptionLeavesRunningNeighbourAlone(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	first, last := b.rowSpec(t, "1", "/store"), b.rowSpec(t, "2", "/store")
	anonymous := anonymousVolume(t, b.serveAsEarlierRelease(t, first), "/store/data")
	b.serveAsEarlierRelease(t, last)
	writeInContainer(t, last, "/store/data/note", "last")
	b.MustKill(t, first.Name)
	wantInContainer(t, last, "/store/data/note", "last")
	wantDockerVolume(t, anonymous, true)
	b.MustKill(t, last.Name)
	wantOnHost(t, b.path("data", "note"), "last")
}
