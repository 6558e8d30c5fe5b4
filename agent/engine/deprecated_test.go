package engine

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
)

func TestReplaceReusesNameAndPort(t *testing.T) {
	for name, newFixture := range map[string]func(*testing.T) engineFixture{"docker": dockerFixture, "process": processFixture} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			engine := b.engineUnderTest.(interface {
				Replace(context.Context, string, Spec) (Container, error)
			})
			s := b.spec(t)
			old := b.run(t, s)
			next, err := engine.Replace(t.Context(), old.ID, s)
			if err != nil {
				t.Fatal(err)
			}
			waitForHello(t, s.addr(), s.Name)
			b.wantRemoved(t, old.ID)

			s.Image = "orch-engine-test:not-" + service.run
			if _, err := engine.Replace(t.Context(), next.ID, s); !errors.Is(err, ErrNoImage) {
				t.Errorf("Replace with a missing image = %v, want ErrNoImage", err)
			}
			b.wantRemoved(t, next.ID)
		})
	}
}

func TestImageIDMatchesDocker(t *testing.T) {
	d := newTestDocker(t)
	for image, want := range map[string]string{
		service.image:                         dockerCLI(t, "image", "inspect", "-f", "{{.Id}}", service.image),
		"orch-engine-test:not-" + service.run: "",
	} {
		if got, err := d.ImageID(t.Context(), image); got != want || err != nil {
			t.Errorf("ImageID(%s) = %q, %v, want %q", image, got, err, want)
		}
	}
}

func TestDeprecatedSpecFieldsMapToTheirReplacements(t *testing.T) {
	errOld, errNew := errors.New("old"), errors.New("new")
	oldSession, newSession := &Session{}, &Session{}
	s := Spec{Room: func() error { return errOld }, Heir: true, Talks: oldSession}
	got := s.withDeprecatedFields()
	if got.waitForSlot() != errOld || !got.StartWhenPortFree || got.Attach != oldSession {
		t.Errorf("spec = %+v, want the values of the deprecated fields", got)
	}
	if got.Room != nil || got.Heir || got.Talks != nil {
		t.Errorf("spec = %+v, want the deprecated fields cleared so that it matches a spare", got)
	}
	s.WaitForSlot, s.Attach = func() error { return errNew }, newSession
	if got := s.withDeprecatedFields(); got.waitForSlot() != errNew || got.Attach != newSession {
		t.Errorf("spec = %+v, want the new fields to take precedence", got)
	}
}

func TestRunCallsDeprecatedRoom(t *testing.T) {
	for name, newFixture := range map[string]func(*testing.T) engineFixture{"docker": dockerFixture, "process": processFixture} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			s, errNoSlot := b.spec(t), errors.New("no slot")
			s.Room = func() error { return errNoSlot }
			if _, err := b.Run(t.Context(), s); !errors.Is(err, errNoSlot) {
				t.Errorf("Run = %v, want the error from Room", err)
			}
		})
	}
}

func TestRunOnceUsesDeprecatedTalks(t *testing.T) {
	b := dockerFixture(t)
	var out strings.Builder
	s := b.spec(t)
	s.Unpublished, s.Entrypoint, s.Command = true, []string{b.programPath}, []string{"echo"}
	s.Talks = &Session{In: strings.NewReader("input"), Out: &out, Err: io.Discard}
	if _, err := newTestDocker(t).RunOnce(t.Context(), s); err != nil || out.String() != "input" {
		t.Errorf("output = %q, %v; want the input echoed", &out, err)
	}
}
