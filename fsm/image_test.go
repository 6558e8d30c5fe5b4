package fsm

import (
	"errors"
	"fmt"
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

// shopWithEarlierImage returns a project whose deployment 2 has an image that only n1 has, and that is not in use.
func shopWithEarlierImage(t *testing.T, put PutService) (c *shopCluster, key string) {
	c = newShop(t)
	put.Spec = shopWeb(2)
	key = put.Digest + put.Fingerprint
	c.do(SetLevel{Level: IntegrityLevel, Seen: c.Applied}, put, HaveImage{Node: "n1", Key: key, Has: true})
	c.rollOut()
	c.deploy(DeploymentRequest{}, shopWeb(3))
	return c, key
}

func TestRollbackRefusesAnImageThatNoNodeCanSupply(t *testing.T) {
	for name, tt := range map[string]struct {
		loss Command
		want string
	}{
		"pruned": {HaveImage{Node: "n1", Key: "1:a"}, "no node has image web:2"},
		"left":   {SetNodeStatus{ID: "n1", Seen: 10, Status: NodeLeft}, "no node has image web:2"},
		"dead":   {SetNodeStatus{ID: "n1", Seen: 10, Status: NodeDead}, "except n1, which is down"},
	} {
		t.Run(name, func(t *testing.T) {
			c, key := shopWithEarlierImage(t, PutService{Fingerprint: "1:a"})
			c.do(tt.loss)
			ofService := RollBack{Service: "web", Left: 3, To: 2}
			c.wantRefused(c.rollBackTo(2), ErrOutOfRange, tt.want)
			c.wantRefused(ofService, ErrOutOfRange, tt.want)

			released := *c.State
			released.Level, released.Histories = DeploymentLevel, nil
			mustApply(t, &released, ofService)
			c.do(HaveImage{Node: "n2", Key: key, Has: true}, c.rollBackTo(2))
		})
	}
}

func TestRegistryImageIsLostOnlyIfNoNodeCanPullIt(t *testing.T) {
	c, key := shopWithEarlierImage(t, PutService{Digest: "sha256:a"})
	for _, n := range c.Nodes {
		mustApply(t, c.State, c.rollBackTo(2))
		c.do(HaveImage{Node: n.ID, Key: key, Removed: true, Failed: true, Reason: "manifest unknown"})
	}
	c.wantRefused(c.rollBackTo(2), ErrOutOfRange, "cannot be pulled (manifest unknown)")
}

func TestWhenANodeFetchesAnImageThatNoContainerNeeds(t *testing.T) {
	c, key := shopWithEarlierImage(t, PutService{Fingerprint: "1:a"})
	pruned := HaveImage{Node: "n2", Key: key, Removed: true}
	push := KeepImage{Key: key, Name: "web:2"}
	for _, step := range []struct {
		name     string
		commands []Command
		want     bool
	}{
		{"it never had it, and there is one copy", nil, true},
		{"pruned", []Command{pruned}, false},
		{"the last copy is drained", []Command{DrainNode{ID: "n1", Deadline: 1}}, true},
		{"undrained", []Command{DrainNode{ID: "n1"}}, false},
		{"pushed", []Command{push}, true},
		{"pushed and pruned", []Command{pruned}, false},
		{"pushed again", []Command{push}, true},
		{"rolled back to", []Command{pruned, RollBack{Service: "web", Left: 3, To: 2}}, true},
		{"stopped", []Command{StopService{Service: "web", Stopped: true}}, false},
	} {
		c.do(step.commands...)
		if got := slices.Contains(c.ImagesToFetch("n2"), key); got != step.want {
			t.Errorf("%s: n2 fetches it = %t, want %t", step.name, got, step.want)
		}
	}
}

func TestLearningADigestRollsNoImageBack(t *testing.T) {
	c, _ := shopWithEarlierImage(t, PutService{Fingerprint: "1:a"})
	c.do(PutService{Spec: shopWeb(2), Fingerprint: "1:a", Digest: "sha256:a"}, RollBack{Service: "web", Left: 4, To: 2})
	if sv, _ := c.Service("web"); len(sv.RolledBackImages) > 0 {
		t.Errorf("rolled-back images = %+v, want none", sv.RolledBackImages)
	}
}

func removedImageSnapshot() *State {
	return &State{Level: 20, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Images: []KeptImage{{Key: "1:a0b1", Name: "app", Copies: []ImageCopy{{Node: "n1", Removed: true}}}},
	}
}

func TestRollbackStartsNoServiceWhoseImageIsLost(t *testing.T) {
	c := newShop(t).atNewestLevel()
	c.do(PutService{Spec: shopService("worker", 1), Fingerprint: "1:a"})
	c.do(c.rollBackTo(1))
	c.do(HaveImage{Node: "n1", Key: "1:a", Removed: true})
	c.wantRefused(c.rollBackTo(2), ErrOutOfRange, "no node has image worker:1")
}

func TestWhichNodeWaitsToPassOnItsImages(t *testing.T) {
	other := Node{ID: "n2", Status: NodeAlive}
	failing := Node{ID: "n3", Status: NodeAlive}
	for name, tt := range map[string]struct {
		nodes []Node
		want  int
	}{
		"leaving":    {[]Node{{ID: "n1", Status: NodeDraining}, other}, 1},
		"abandoning": {[]Node{{ID: "n1", Status: NodeDraining, AbandonData: true}, other}, 1},
		"giving up":  {[]Node{{ID: "n1", Status: NodeDraining, AbandonData: true}, failing}, 0},
		"retrying":   {[]Node{{ID: "n1", Status: NodeDraining}, failing}, 1},
		"rebooting":  {[]Node{{ID: "n1", Status: NodeAlive, Rebooting: true}, other}, 0},
		"the last":   {[]Node{{ID: "n1", Status: NodeDraining}, {ID: "n2", Status: NodeLeft}}, 0},
	} {
		image := KeptImage{Key: "1:a", Copies: []ImageCopy{{Node: "n1", Has: true}, {Node: "n3", Failed: true}}}
		s := State{Level: IntegrityLevel, Nodes: tt.nodes, Images: []KeptImage{image}}
		if got := s.LastCopiesOn(tt.nodes[0]); len(got) != tt.want {
			t.Errorf("%s: last copies = %+v, want %d", name, got, tt.want)
		}
	}
}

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

func rolledBackImageSnapshot() *State {
	spec := privateSpec("", "web")
	return &State{Level: DeploymentLevel, Applied: 9, Services: []Service{{
		Name: "web", Spec: spec, Revisions: []Revision{{Number: 3, Build: 1, Spec: spec}},
		RolledBackImages: []RolledBackImage{{Name: "app", Key: "1:b0", Revision: 2, At: 1_700_000_000_000, Held: true}},
	}}}
}

func rolledBackImageSamples() map[string]Command {
	web := rolledBackImageSnapshot().Services[0]
	return map[string]Command{
		"05-put-service-level-19-rolled-back-images": PutService{Spec: web.Spec, RolledBackImages: web.RolledBackImages},
		"40-keep-image-level-19-rolled-back-images":  KeepImage{Key: "1:b0", Name: "app", Restored: true},
	}
}

func TestRolledBackImageIsHeldUntilItsNameIsPushed(t *testing.T) {
	spec := isolatedSpec("staging", "web")
	spec.Image = "app"
	deploy := PutService{Spec: spec, Fingerprint: "1:b0"}
	back := RollBack{Service: spec.Name, Left: 2, To: 1}
	push := func(name, project string) KeepImage { return KeepImage{Key: "1:b0", Name: name, Project: project} }
	held, released := []string{"1:b0 true"}, []string{"1:b0 false"}
	for name, tt := range map[string]struct {
		level    int
		commands []Command
		want     []string
	}{
		"by a user":           {DeploymentLevel, []Command{deploy, back}, held},
		"at a released level": {ProjectLevel, []Command{deploy, back}, nil},
		"automatic": {DeploymentLevel,
			[]Command{deploy, RollBack{Service: spec.Name, Left: 2, To: 1, Failed: true}}, released},
		"from a registry": {DeploymentLevel,
			[]Command{PutService{Spec: spec, Digest: "sha256:b0"}, back}, []string{"sha256:b0 false"}},
		"to the same image": {DeploymentLevel, []Command{PutService{Spec: spec, Restart: "r"}, back}, nil},
		"same image pushed": {DeploymentLevel,
			[]Command{push("app", "staging"), deploy, back, push("app", "staging")}, released},
		"pushed for all":     {DeploymentLevel, []Command{push("app", ""), deploy, back, push("app", "")}, released},
		"the project's own":  {DeploymentLevel, []Command{push("app", "staging"), deploy, back, push("app", "")}, held},
		"by another project": {DeploymentLevel, []Command{deploy, back, push("app", "other")}, held},
		"under another name": {DeploymentLevel, []Command{deploy, back, push("tool", "staging")}, held},
		"rollback undone": {DeploymentLevel,
			[]Command{deploy, back, RollBack{Service: spec.Name, Left: 3, To: 2}}, []string{"1:a0 true"}},
	} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: tt.level})
		setup := []Command{PutProject{Name: "staging", Isolated: true}, PutProject{Name: "other", Isolated: true},
			PutService{Spec: spec, Fingerprint: "1:a0"}}
		for _, c := range append(setup, tt.commands...) {
			s = mustApply(t, s, c)
		}
		sv, _ := s.Service(spec.Name)
		var got []string
		for _, i := range sv.RolledBackImages {
			got = append(got, fmt.Sprint(i.Key, " ", i.Held))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: keys and holds = %q, want %q", name, got, tt.want)
		}
	}
}
