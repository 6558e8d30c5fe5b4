package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

type nodeWithImageVolumes struct {
	*fakeNode
	paths []string
	err   error
}

func (n nodeWithImageVolumes) ImageVolumes(context.Context, string, api.ResolvedImage) ([]string, error) {
	return n.paths, n.err
}

func TestPlanWarnsOfImageVolumes(t *testing.T) {
	n, _ := startLeader(t)
	spec := appspec.Spec{Name: "db", Image: "db:1", Volumes: []appspec.Volume{{Name: "db-data", Target: "/store"}}}.WithDefaults()
	for want, node := range map[string]nodeWithImageVolumes{
		"volumes: [{name: db-data2, target: /logs}]": {fakeNode: n, paths: []string{"/logs", "/store/data"}},
		"could not check whether db:1":               {fakeNode: n, err: errors.New("no response")},
	} {
		p, err := serve(t, node).Plan(t.Context(), spec, api.ApplyOptions{})
		if err != nil || !strings.Contains(p.Note, want) || strings.Contains(p.Note, "/store/data") {
			t.Errorf("note = %q, %v; want %q and nothing about /store/data", p.Note, err, want)
		}
	}
}

// registryDeniedNode is a node whose registry rejects its password.
type registryDeniedNode struct{ *fakeNode }

func (registryDeniedNode) Image(_ context.Context, spec appspec.Spec, _ string) (api.ResolvedImage, error) {
	return api.ResolvedImage{}, fmt.Errorf("%w: %w %s", api.ErrBadRequest, api.ErrRegistryAccess, spec.Image)
}

func TestRejectedPasswordFailsApplyButNotRestart(t *testing.T) {
	n, _ := startLeader(t)
	spec := appspec.Spec{Name: "shop", Image: "shop:1"}.WithDefaults()
	if _, err := n.Propose(t.Context(), fsm.PutService{Spec: spec, Digest: "sha256:d1", Shadowed: true}); err != nil {
		t.Fatal(err)
	}
	c := serve(t, registryDeniedNode{n})
	if err := c.Apply(t.Context(), spec, api.ApplyOptions{Shadowed: true}); !errors.Is(err, api.ErrBadRequest) {
		t.Errorf("apply = %v, want %v", err, api.ErrBadRequest)
	}
	if err := c.Restart(t.Context(), "shop", ""); err != nil {
		t.Fatal(err)
	}
	if sv, _ := n.View().Service("shop"); sv.Newest().Build != 2 || sv.Newest().Digest != "sha256:d1" {
		t.Errorf("after the restart: %+v, want build 2 with the same digest", sv.Newest())
	}
}
