package fsm

import (
	"errors"
	"slices"
	"testing"

	"orch/fsm/appspec"
)

func TestImageNamesOfProjects(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ProjectLevel, Seen: s.Applied})
	for _, c := range []Command{
		PutProject{Name: "a", Isolated: true}, PutProject{Name: "b", Isolated: true}, PutProject{Name: "open"},
		KeepImage{Key: "1:c0", Name: "app"}, KeepImage{Key: "1:a0", Name: "app", Project: "a"},
		KeepImage{Key: "1:b0", Name: "app", Project: "b"}, KeepImage{Key: "1:a1", Name: "app", Project: "a"},
	} {
		s = mustApply(t, s, c)
	}
	a, _ := s.ProjectImage("a", "app")
	b, _ := s.ProjectImage("b", "app")
	shared, _ := s.PushedImage("app")
	want := []string{"1:a1", "1:b0", "1:c0"}
	if got := []string{a.Key, b.Key, shared.Key}; !slices.Equal(got, want) || !slices.Equal(s.WantedImages(), want) {
		t.Errorf("app is %v, and %v are wanted; want %v", got, s.WantedImages(), want)
	}
	for key, foreign := range map[string]bool{"1:a1": false, "1:b0": true, "1:c0": false, "1:ff": false} {
		if got := s.IsForeignImage(appspec.Spec{Project: "a", Image: "app"}, key); got != foreign {
			t.Errorf("IsForeignImage(a, %s) = %v", key, got)
		}
	}
	for project, want := range map[string]error{"open": ErrProjectConflict, "none": ErrNoSuchProject} {
		if _, _, err := Apply(s, s.Applied+1, s.Term, s.Stamp, KeepImage{Key: "1:d0", Name: "app", Project: project}); !errors.Is(err, want) {
			t.Errorf("push for project %s: error %v, want %v", project, err, want)
		}
	}
	s = mustApply(t, mustApply(t, s, RemoveProject{Name: "a"}), DropImage{Key: "1:b0"})
	if got := imageKeys(s); !slices.Equal(got, []string{"1:c0"}) {
		t.Errorf("images = %v, want only the cluster's", got)
	}
}

func TestAnotherServiceDoesNotRenameAnImage(t *testing.T) {
	s := projectCluster(t)
	for _, step := range []struct {
		spec        appspec.Spec
		image, want string
	}{
		{privateSpec("shop", "api"), "old.example/app", "old.example/app"},
		{isolatedSpec("staging", "api"), "other.example/x", "old.example/app"},
		{isolatedSpec("staging", "api"), "new.example/app", "old.example/app"},
		{privateSpec("shop", "api"), "new.example/app", "new.example/app"},
	} {
		step.spec.Image = step.image
		s = mustApply(t, s, PutService{Spec: step.spec, Digest: "sha256:d1"})
		if i, _ := s.Image("sha256:d1"); i.Name != step.want {
			t.Errorf("after %s uses %s: name = %s, want %s", step.spec.Name, step.image, i.Name, step.want)
		}
	}
}
