package fsm

import (
	"maps"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func specWithOwners() appspec.Spec {
	return appspec.Spec{Name: "web", Image: "shop",
		Files:   []appspec.File{{Target: "/tls.key", Content: "key", Mode: "0600", Owner: "999:999"}},
		Volumes: []appspec.Volume{{Name: "uploads", Target: "/uploads", Owner: "33:33", Mode: "2775"}}}
}

func mountOwnerSamples() map[string]Command {
	return map[string]Command{"05-put-service-mount-owners": PutService{Spec: specWithOwners()}}
}

func mountOwnerSnapshot() *State {
	r := Revision{Number: 1, Build: 1, Spec: specWithOwners(), CopyTimes: map[string]int64{"/tls.key": 1_700_000_000}}
	return &State{Level: SafeDefaultsLevel, Applied: 9,
		Services: []Service{{Name: "web", Spec: r.Spec, Revisions: []Revision{r}}}}
}

// withCopies returns the command that gives the service of twoNodeCluster an image, a file and a bundle.
func withCopies(s *State, image, file, digit string) PutService {
	spec := s.Services[0].Spec
	spec.Image = image
	spec.Files = []appspec.File{{Target: "/file", Content: file}}
	spec.Bundles = []appspec.Bundle{{Target: "/html", Digest: "sha256:" + strings.Repeat(digit, 64)}}
	return PutService{Spec: spec}
}

func TestCopyKeepsItsTimeUntilItChanges(t *testing.T) {
	s, _ := updateAtLevel(t, SafeDefaultsLevel)
	s = mustApply(t, s, withCopies(s, "acts:1", "one", "a"))
	first := s.Stamp / 1000
	wantTimes := func(step string, file, bundle int64) {
		t.Helper()
		r := s.Services[0].Newest()
		if r.CopyTime("/file").Unix() != file || r.CopyTime("/html").Unix() != bundle {
			t.Errorf("%s: times = %v, want %d for the file and %d for the bundle", step, r.CopyTimes, file, bundle)
		}
	}

	for i := range MaxRevisions + 2 {
		s = mustApply(t, s, withCopies(s, "acts:"+strings.Repeat("2", i+1), "one", "a"))
	}
	wantTimes("other images", first, first)

	s = mustApply(t, s, withCopies(s, "acts:1", "one", "b"))
	second := s.Stamp / 1000
	wantTimes("another bundle", first, second)

	s, _, err := Apply(s, s.Applied+1, 1, s.Stamp, withCopies(s, "acts:1", "two", "a"))
	if err != nil {
		t.Fatal(err)
	}
	wantTimes("both change in the same second", second, second+1)
}

func TestRollbackKeepsTheTimesOfContainersThatStay(t *testing.T) {
	s, _ := updateAtLevel(t, SafeDefaultsLevel)
	s = mustApply(t, s, withCopies(s, "acts:1", "one", "a"))
	running := s.Services[0].Newest()
	s.Containers[0].Build = running.Build

	s = mustApply(t, s, withCopies(s, "acts:1", "two", "b"))
	s = mustApply(t, s, RollBack{Service: "acts", Left: running.Number + 1, To: running.Number})
	if got := s.Services[0].Newest(); got.Build != running.Build || !maps.Equal(got.CopyTimes, running.CopyTimes) {
		t.Errorf("build %d has the times %v, want build %d with %v",
			got.Build, got.CopyTimes, running.Build, running.CopyTimes)
	}
}

func TestCopiesHaveNoTimeBeforeTheUpgradeIsFinished(t *testing.T) {
	s, _ := updateAtLevel(t, SafeDefaultsLevel-1)
	s = mustApply(t, s, withCopies(s, "acts:1", "one", "a"))
	if r := s.Services[0].Newest(); r.CopyTimes != nil || !r.CopyTime("/file").IsZero() {
		t.Errorf("times = %v, want none", r.CopyTimes)
	}
}
