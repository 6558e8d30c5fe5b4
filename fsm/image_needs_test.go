package fsm

import (
	"slices"
	"testing"
)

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
