package imagestore

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"regexp"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// oneRegistry has images only under one name.
type oneRegistry struct {
	*fakeBackend
	name string
}

func (r oneRegistry) Pull(_ context.Context, name, digest string, _ func(done, total int64)) error {
	if name != r.name {
		return errors.New("no such image")
	}
	r.addImage(r.Pinned(name, digest), LocalImage{ID: "pulled", Digest: digest})
	return nil
}

func TestDigestIsPulledUnderEveryNameThatItHas(t *testing.T) {
	for _, name := range []string{"a:1", "b:1"} {
		backend := &fakeBackend{images: map[string]LocalImage{}}
		s, c, _ := newIdleStore(t, removingEngine{fakeBackend: backend})
		s.registry = oneRegistry{backend, name}
		for _, service := range []string{"a", "b"} {
			mustPropose(t, c, fsm.PutService{Spec: appspec.Spec{Name: service, Image: service + ":1", Private: true}.WithDefaults(), Digest: registryDigest})
		}
		image, _ := c.View().Image(registryDigest)
		if found, _, err := s.ensureImage(t.Context(), image, func(string) {}); err != nil || found.ID != "pulled" || s.pulledName(t.Context(), image) != name {
			t.Errorf("ensureImage = %+v, %v; want it pulled as %s", found, err, name)
		}
	}
}

// abortedEngine completes a load although the client goes away, and then refuses that client's context.
type abortedEngine struct {
	*fakeBackend
	abort  func()
	loaded func()
}

func (e abortedEngine) Load(ctx context.Context, r io.Reader) error {
	archive, _ := io.ReadAll(r)
	e.addImage(string(tagInArchiveRE.Find(archive)), LocalImage{ID: "forged", Fingerprint: "1:bad"})
	e.loaded()
	e.abort()
	return ctx.Err()
}

func (e abortedEngine) Untag(ctx context.Context, name string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return e.fakeBackend.Untag(ctx, name)
}

var tagInArchiveRE = regexp.MustCompile(`orch/c1:[\w-]+`)

func TestAbortedUploadNeverHasTheTagOfADigest(t *testing.T) {
	backend := &fakeBackend{images: map[string]LocalImage{}}
	_, c, _ := newIdleStore(t, removingEngine{fakeBackend: backend})
	ctx, abort := context.WithCancel(t.Context())
	defer abort()
	var s *Store
	engine := abortedEngine{backend, abort, func() {
		if found, err := s.findLocal(ctx, fsm.KeptImage{Key: "sha256:d16e", Name: "db:1"}); err != nil || found.ID != "" {
			t.Errorf("the digest leads to %+v, %v; want no image", found, err)
		}
	}}
	s = New(Config{Node: "n1", Dir: t.TempDir(), Lifetime: t.Context(), DiskSpace: backend.diskSpace, Repository: func() string { return "orch/c1" },
		Logger: slog.New(slog.DiscardHandler)}, c, c, engine, backend, backend)
	o := Offer{Name: "app:1", Key: "1:d16e", Layers: []string{digestOf(lowerLayer)}, Platform: "linux/arm64", Size: 10}
	if _, err := s.PrepareUpload(ctx, o, nil); err != nil {
		t.Fatal(err)
	}
	if err := s.FinishUpload(ctx, o, imageConfig); !errors.Is(err, context.Canceled) {
		t.Errorf("FinishUpload = %v, want it aborted", err)
	}
	if names, _ := backend.Names(t.Context(), "orch/c1"); len(names) > 0 {
		t.Errorf("tags = %v, want none", names)
	}
}
