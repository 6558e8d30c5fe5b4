package api

import (
	"context"
	"errors"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

type nodeWithImageVolumes struct {
	*fakeNode
	paths []string
	err   error
}

func (n nodeWithImageVolumes) ImageVolumes(context.Context, string, ResolvedImage) ([]string, error) {
	return n.paths, n.err
}

func TestPlanWarnsOfImageVolumes(t *testing.T) {
	n, _ := startLeader(t)
	spec := appspec.Spec{Name: "db", Image: "db:1", Volumes: []appspec.Volume{{Name: "db-data", Target: "/store"}}}.WithDefaults()
	for want, node := range map[string]nodeWithImageVolumes{
		"volumes: [{name: db-data2, target: /logs}]": {fakeNode: n, paths: []string{"/logs", "/store/data"}},
		"could not check whether db:1":               {fakeNode: n, err: errors.New("no response")},
	} {
		p, err := serve(t, node).Plan(t.Context(), spec, ApplyOptions{})
		if err != nil || !strings.Contains(p.Note, want) || strings.Contains(p.Note, "/store/data") {
			t.Errorf("note = %q, %v; want %q and nothing about /store/data", p.Note, err, want)
		}
	}
}
