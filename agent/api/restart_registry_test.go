package api

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// registryDeniedNode is a node whose registry rejects its password.
type registryDeniedNode struct{ *fakeNode }

func (registryDeniedNode) Image(_ context.Context, spec appspec.Spec, _ string) (ResolvedImage, error) {
	return ResolvedImage{}, fmt.Errorf("%w: %w %s", ErrBadRequest, ErrRegistryAccess, spec.Image)
}

func TestRejectedPasswordFailsApplyButNotRestart(t *testing.T) {
	n, _ := startLeader(t)
	spec := appspec.Spec{Name: "shop", Image: "shop:1"}.WithDefaults()
	if _, err := n.Propose(t.Context(), fsm.PutService{Spec: spec, Digest: "sha256:d1", Shadowed: true}); err != nil {
		t.Fatal(err)
	}
	c := serve(t, registryDeniedNode{n})
	if err := c.Apply(t.Context(), spec, ApplyOptions{Shadowed: true}); !errors.Is(err, ErrBadRequest) {
		t.Errorf("apply = %v, want %v", err, ErrBadRequest)
	}
	if err := c.Restart(t.Context(), "shop", ""); err != nil {
		t.Fatal(err)
	}
	if sv, _ := n.View().Service("shop"); sv.Newest().Build != 2 || sv.Newest().Digest != "sha256:d1" {
		t.Errorf("after the restart: %+v, want build 2 with the same digest", sv.Newest())
	}
}
