package fsm

import (
	"fmt"
	"testing"

	"orch/fsm/appspec"
)

func separatedSpec(project string) appspec.Spec {
	return appspec.Spec{Name: project + "-db", Image: "x", Project: project, Private: true,
		Separated: appspec.Separated{Services: map[string]string{"db": project + "-db"}}}.WithDefaults()
}

func TestOnlyUnusedSeparatedNamesAreDropped(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: VolumeLevel})
	s = mustApply(t, s, PutService{Spec: separatedSpec("running")})
	s = mustApply(t, s, ExpectVolume{Key: "data", Project: "p0"})
	for i := range maxSeparatedProjects {
		spec := separatedSpec(fmt.Sprint("p", i))
		s = mustApply(t, mustApply(t, s, PutService{Spec: spec}), RemoveService{Name: spec.Name})
	}
	for project, want := range map[string]string{"running": "running-db", "p0": "p0-db", "p1": ""} {
		if got := s.SeparatedNames(project).Services["db"]; got != want {
			t.Errorf("db of project %s = %q, want %q", project, got, want)
		}
	}
}
