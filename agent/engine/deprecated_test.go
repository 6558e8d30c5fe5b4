package engine

import (
	"context"
	"errors"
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

			s.Image = "orch-engine-test:not-" + built.run
			if _, err := engine.Replace(t.Context(), next.ID, s); !errors.Is(err, ErrNoImage) {
				t.Errorf("Replace with a missing image = %v, want ErrNoImage", err)
			}
			b.wantRemoved(t, next.ID)
		})
	}
}

func TestImageIDMatchesDocker(t *testing.T) {
	d := newDockerT(t)
	for image, want := range map[string]string{
		built.image:                         dockerCLI(t, "image", "inspect", "-f", "{{.Id}}", built.image),
		"orch-engine-test:not-" + built.run: "",
	} {
		if got, err := d.ImageID(t.Context(), image); got != want || err != nil {
			t.Errorf("ImageID(%s) = %q, %v, want %q", image, got, err, want)
		}
	}
}
