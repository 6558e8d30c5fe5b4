package main

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// movingTag resolves every name to the image that a test has stored.
type movingTag struct {
	api.ImageResolver
	atomic.Value
}

func (m *movingTag) Image(context.Context, fsm.Spec, string) (api.ResolvedImage, error) {
	return m.Load().(api.ResolvedImage), nil
}

// serveMovingTag serves a cluster whose service shop, of shop.yaml, runs the image "first".
func serveMovingTag(t *testing.T) (*fakeLeader, *movingTag) {
	t.Helper()
	l, tag := serveFakeLeader(t), &movingTag{}
	tag.Store(api.ResolvedImage{Image: fsm.Image{ID: "first"}})
	backend := l.backend()
	backend.ImageResolver = tag
	socket, err := net.Listen("unix", "tag.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ORCH_ADDR", "./tag.sock")
	done := make(chan error, 1)
	go func() {
		done <- api.New(backend, slog.New(slog.DiscardHandler), api.WithIdentify(identifyAsAdmin)).Run(t.Context(), socket)
	}()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	writeTestFile(t, "shop.yaml", "name: shop\nimage: shop\n")
	mustRun(t, "apply", "-f", "shop.yaml")
	return l, tag
}

func TestOnlyApplyFollowsAMovedTag(t *testing.T) {
	l, tag := serveMovingTag(t)
	if out := mustRun(t, "restart", "shop"); strings.Contains(out, "moved") {
		t.Errorf("restart with the same image:\n%s", out)
	}
	mustRun(t, "snapshot", "save", "before.snap")
	tag.Store(api.ResolvedImage{Image: fsm.Image{ID: "second"}})
	for _, step := range []struct{ command, image, output string }{
		{"restart shop", "first", "the tag shop has moved"},
		{"scale shop 2", "first", ""},
		{"snapshot restore before.snap --yes", "first", "1 service restored"},
		{"apply -f shop.yaml --force --yes", "second", ""},
		{"rollback shop --to 1", "first", ""},
		{"apply -f shop.yaml --yes", "second", ""},
	} {
		out := mustRun(t, strings.Fields(step.command)...)
		if sv, _ := l.View().Service("shop"); sv.Newest().ImageID != step.image || !strings.Contains(out, step.output) {
			t.Errorf("%s: image %q, want %q and the output %q:\n%s", step.command, sv.Newest().ImageID, step.image, step.output, out)
		}
	}
}

func TestApplyWithAnUncheckedImage(t *testing.T) {
	_, tag := serveMovingTag(t)
	writeTestFile(t, "changed.yaml", "name: shop\nimage: shop\nenv: {A: b}\n")
	for _, step := range []struct {
		command             string
		registryDown, fails bool
	}{
		{command: "apply -f shop.yaml", fails: true},
		{command: "apply -f shop.yaml --force --yes", fails: true},
		{command: "apply -f shop.yaml", registryDown: true},
		{command: "apply -f changed.yaml --yes"},
		{command: "restart shop"},
	} {
		tag.Store(api.ResolvedImage{Unchecked: true, RegistryDown: step.registryDown})
		out, err := runCLI(t, strings.Fields(step.command)...)
		if (err != nil) != step.fails || strings.Contains(out, "nothing changes") || !strings.Contains(out, "could not check") {
			t.Errorf("%+v: %v\n%s", step, err, out)
		}
	}
}
