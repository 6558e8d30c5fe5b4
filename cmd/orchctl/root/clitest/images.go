package clitest

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/fsm"
	"orch/fsm/appspec"
)

// declaredVolumes has the VOLUMEs of each known image.
type declaredVolumes struct {
	server.ImageResolver
	paths map[string][]string
}

func (d declaredVolumes) Image(_ context.Context, spec appspec.Spec, _ string) (image api.ResolvedImage, err error) {
	if _, known := d.paths[spec.Image]; known {
		image.ID = spec.Image
	}
	return image, nil
}

func (d declaredVolumes) ImageVolumes(_ context.Context, _ string, image api.ResolvedImage) ([]string, error) {
	return d.paths[image.ID], nil
}

// ServeImageVolumes serves a cluster at that level which knows the images plain, data and more.
func ServeImageVolumes(t *testing.T, level int) *FakeLeader {
	t.Helper()
	l := ServeFakeLeader(t)
	SetLevelTo(t, l, level)
	backend := l.Backend()
	images := declaredVolumes{paths: map[string][]string{
		"plain": nil, "data": {"/data"}, "more": {"/cache", "/data", "/data/sub"},
	}}
	backend.ImageResolver, backend.ImageVolumes = images, images
	socket, err := net.Listen("unix", "images.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ORCH_ADDR", "./images.sock")
	done := make(chan error, 1)
	go func() {
		done <- server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(IdentifyAsAdmin)).Run(t.Context(), socket)
	}()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

// MovingTag resolves every name to the image that a test has stored.
type MovingTag struct {
	server.ImageResolver
	atomic.Value
}

func (m *MovingTag) Image(context.Context, appspec.Spec, string) (api.ResolvedImage, error) {
	return m.Load().(api.ResolvedImage), nil
}

// ServeMovingTag serves a cluster whose service shop, of shop.yaml, runs the image "first".
func ServeMovingTag(t *testing.T) (*FakeLeader, *MovingTag) {
	t.Helper()
	l, tag := ServeFakeLeader(t), &MovingTag{}
	tag.Store(api.ResolvedImage{Image: fsm.Image{ID: "first"}})
	backend := l.Backend()
	backend.ImageResolver = tag
	socket, err := net.Listen("unix", "tag.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ORCH_ADDR", "./tag.sock")
	done := make(chan error, 1)
	go func() {
		done <- server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(IdentifyAsAdmin)).Run(t.Context(), socket)
	}()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	WriteTestFile(t, "shop.yaml", "name: shop\nimage: shop\n")
	MustRun(t, "apply", "-f", "shop.yaml")
	return l, tag
}

// BuiltShop is a project whose services share one built image.
type BuiltShop struct {
	*FakeLeader
	t   *testing.T
	Tag *MovingTag
}

func (s BuiltShop) Push(name, key string) {
	Propose(s.t, s.FakeLeader, fsm.KeepImage{Name: name, Key: key})
	s.Tag.Store(api.ResolvedImage{Image: fsm.Image{Fingerprint: key}})
}

// WantAfter runs a command, and checks the image of web and how many services it keeps or warns of.
func (s BuiltShop) WantAfter(command, image string, kept, warned int) {
	s.t.Helper()
	out := MustRun(s.t, strings.Fields(command)...)
	got := NewestOf(s.FakeLeader, "web").Fingerprint
	notes, warnings := strings.Count(out, "keeps its running image"), strings.Count(out, "which was rolled back")
	if got != image || notes != kept || warnings != warned {
		s.t.Fatalf("%s: web has image %s; want %s, %d kept images and %d warnings:\n%s",
			command, got, image, kept, warned, out)
	}
}

// ServeBuiltShop deploys the image 1:good as app, and then 1:bad under the given name.
func ServeBuiltShop(t *testing.T, secondName string) BuiltShop {
	l, tag := ServeMovingTag(t)
	Propose(t, l, fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
	WriteTestFile(t, "Dockerfile", "FROM scratch\n")
	WriteTestFile(t, "compose.yaml", `name: site
x-app: &app {build: ., image: "${IMAGE}", environment: {BANNER: "${BANNER:-a}"}}
services:
  web: *app
  worker: *app
  migrate: {<<: *app, x-orch: {run_once: true}}
`)
	s := BuiltShop{l, t, tag}
	for _, release := range [][2]string{{"app", "1:good"}, {secondName, "1:bad"}} {
		t.Setenv("IMAGE", release[0])
		s.Push(release[0], release[1])
		MustRun(t, "apply", "--no-build", "--yes")
		for _, name := range []string{"web", "worker", "migrate"} {
			Propose(t, l, fsm.EndRollout{Service: name, Revision: NewestOf(l, name).Number, Outcome: fsm.Good})
		}
	}
	return s
}
