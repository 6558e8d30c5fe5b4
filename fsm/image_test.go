package fsm

import (
	"errors"
	"slices"
	"testing"

	"orch/fsm/appspec"
)

// atLevel5 returns twoNodeCluster at the level that tracks images. The image of acts is unresolved.
func atLevel5(t *testing.T) *State {
	s := twoNodeCluster(t)
	return mustApply(t, s, SetLevel{Level: 5, Seen: s.Applied})
}

func putShop(more ...func(*PutService)) PutService {
	c := PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:7", Routes: []string{"/shop"}}.WithDefaults(), Digest: "sha256:d7"}
	for _, f := range more {
		f(&c)
	}
	return c
}

func imageKeys(s *State) (out []string) {
	for _, i := range s.Images {
		out = append(out, i.Key)
	}
	return out
}

// The cluster keeps the images that a revision uses or a user has pushed. Every node should have
// the running and the newest ones.
func TestKeptImages(t *testing.T) {
	s := mustApply(t, atLevel5(t), putShop())
	s = mustApply(t, s, putShop(func(c *PutService) { c.Digest = "sha256:d8" })) // its tag has moved
	if sv, _ := s.Service("shop"); sv.Newest().Number != 2 || sv.Newest().Build != 2 {
		t.Errorf("a tag that has moved makes %+v", sv.Newest())
	}
	if got := imageKeys(s); !slices.Equal(got, []string{"sha256:d7", "sha256:d8"}) || !slices.Equal(s.WantedImages(), []string{"sha256:d8"}) {
		t.Errorf("kept %v, wanted %v", got, s.WantedImages())
	}
	s = mustApply(t, s, RollBack{Service: "shop", Left: 2, To: 1})
	if !slices.Equal(s.WantedImages(), []string{"sha256:d7"}) {
		t.Errorf("wanted images after the rollback = %v", s.WantedImages())
	}
	s = mustApply(t, s, KeepImage{Key: "1:f1", Name: "web:1"})
	s = mustApply(t, s, KeepImage{Key: "1:f2", Name: "web:1"}) // pushed again
	if i, ok := s.PushedImage("web:1"); !ok || i.Key != "1:f2" || slices.Contains(imageKeys(s), "1:f1") {
		t.Errorf("%+v; kept %v", i, imageKeys(s))
	}
	s = mustApply(t, s, KeepImage{Key: "1:f2", Name: "web:latest"}) // a second name
	for _, name := range []string{"web:1", "web:latest"} {
		if i, ok := s.PushedImage(name); !ok || i.Key != "1:f2" {
			t.Errorf("%s is %+v", name, i)
		}
	}
	s = mustApply(t, s, RemoveService{Name: "shop"})
	if got := imageKeys(s); !slices.Equal(got, []string{"1:f2"}) {
		t.Errorf("without the service %v is kept", got)
	}
	if s = mustApply(t, s, DropImage{Key: "1:f2"}); len(s.Images) != 0 {
		t.Errorf("dropped, and %v is kept", imageKeys(s))
	}
}

// Each node reports what it has. The reports of a node that has left are dropped.
func TestHaveImage(t *testing.T) {
	s := mustApply(t, atLevel5(t), putShop())
	s = mustApply(t, s, HaveImage{Node: "n2", Key: "sha256:d7", Failed: true, Reason: "no room"})
	s = mustApply(t, s, HaveImage{Node: "n1", Key: "sha256:d7", Has: true, Reason: "from its registry in 2s"})
	i, _ := s.Image("sha256:d7")
	if a, b := i.On("n1"), i.On("n2"); !a.Has || b.Has || !b.Failed || b.Reason != "no room" || i.On("n3").Has {
		t.Errorf("image = %+v, want it present on n1 and failed on n2", i)
	}
	if last := s.Events[len(s.Events)-1]; last.Kind != "image-came" || last.Node != "n1" {
		t.Errorf("last event = %+v, want image-came on n1", last)
	}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, HaveImage{Node: "n1", Key: "1:other", Has: true}); !errors.Is(err, ErrStale) {
		t.Errorf("report of an untracked image: %v, want ErrStale", err)
	}
	n, _ := s.Node("n2")
	s = mustApply(t, s, SetNodeStatus{ID: "n2", Seen: n.Index, Status: NodeLeft})
	if i, _ = s.Image("sha256:d7"); len(i.Copies) != 1 {
		t.Errorf("n2 has left: %+v", i.Copies)
	}
}

// Raising the level starts tracking the images of running services. The same image with a registry
// digest is not a change.
func TestImageIsRecordedFromRunningContainer(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: 4, Seen: s.Applied})
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:7", Routes: []string{"/shop"}}.WithDefaults(), Fingerprint: "1:f7"})
	if len(s.Images) != 0 {
		t.Errorf("below its level: %v", imageKeys(s))
	}
	s = mustApply(t, s, SetLevel{Level: 5, Seen: s.Applied})
	if got := imageKeys(s); !slices.Equal(got, []string{"1:f7"}) {
		t.Errorf("kept %v", got)
	}
	sv, _ := s.Service("shop")
	for want, now := range map[bool]Image{false: {Fingerprint: "1:f7", Digest: "sha256:d7"}, true: {Digest: "sha256:d7"}} {
		if sv.Newest().Retagged(sv.Spec, now) != want {
			t.Errorf("%+v is another image: want %v", now, want)
		}
	}
	s = mustApply(t, s, Place{Service: "acts", Number: 3, Node: "n1", Port: 8002})
	s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 3, Generation: 1, Phase: Running, ImageID: "sha256:1", Fingerprint: "1:f1"})
	if got := imageKeys(s); !slices.Equal(got, []string{"1:f1", "1:f7"}) {
		t.Errorf("kept %v", got)
	}
}

func TestRegistries(t *testing.T) {
	s := atLevel5(t)
	s = mustApply(t, s, PutRegistry{Host: "b.example", User: "ann", Secret: "s1"})
	s = mustApply(t, s, PutRegistry{Host: "a.example", User: "bob", Secret: "s2"})
	s = mustApply(t, s, PutRegistry{Host: "b.example", User: "eve", Secret: "s3"})
	if r, ok := s.Registry("b.example"); !ok || r.User != "eve" || r.Secret != "s3" || len(s.Registries) != 2 {
		t.Errorf("registries = %+v, want two, with eve for b.example", s.Registries)
	}
	s = mustApply(t, s, RemoveRegistry{Host: "b.example"})
	if _, ok := s.Registry("b.example"); ok || len(s.Registries) != 1 {
		t.Errorf("registries = %+v, want only a.example", s.Registries)
	}
}
