package control

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// prunableCluster is a cluster whose reports about images stay stale until the leader asks.
type prunableCluster struct {
	*fakeCluster
	pruned, hangs sync.Map // by key
}

func (c *prunableCluster) hasImage(ctx context.Context, node, key string) (bool, error) {
	if _, hangs := c.hangs.Load(key); hangs {
		<-ctx.Done()
		return false, ctx.Err()
	}
	_, pruned := c.pruned.Load(key)
	if pruned {
		c.mustPropose(fsm.HaveImage{Node: node, Key: key, Removed: true})
	}
	return !pruned, nil
}

func (c *prunableCluster) put(key string) {
	spec := testSpec(1)
	spec.Rollout.Order = appspec.StopFirst
	c.mustPropose(fsm.PutService{Spec: spec, Fingerprint: key})
}

func (c *prunableCluster) waitForRevision(number uint64, outcome fsm.Outcome) {
	c.t.Helper()
	c.waitUntil(3*time.Minute, "the revision is "+string(outcome), func(v *fsm.State) bool {
		sv, _ := v.Service("acts")
		return sv.Newest().Number == number && sv.Newest().Outcome == outcome
	})
}

func (c *prunableCluster) wantUntouched() {
	c.t.Helper()
	c.holdsFor(time.Minute, "the container keeps running", func(v *fsm.State) bool {
		row, _ := v.Container("acts", 1)
		return row.Build == 2 && row.Desired == fsm.Running && row.Status
	})
}

// withTwoImages runs a test on one node whose only container stops first, after an update from 1:old to 1:new.
func withTwoImages(t *testing.T, test func(c *prunableCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &prunableCluster{fakeCluster: newFakeCluster(t, "a")}
		c.mustPropose(fsm.SetLevel{Level: fsm.NewestLevel, Seen: c.View().Applied})
		defer c.startDefaultRunners("a")()
		ctl := c.newControl("a")
		ctl.cfg.HasImage = c.hasImage
		defer runControl(t, ctl, true)()
		for i, key := range []string{"1:old", "1:new"} {
			c.put(key)
			c.mustPropose(fsm.HaveImage{Node: "a", Key: key, Has: true})
			c.waitForRevision(uint64(i+1), fsm.Good)
		}
		test(c)
	})
}

func TestStaleImageReportStopsNoContainer(t *testing.T) {
	withTwoImages(t, func(c *prunableCluster) {
		c.pruned.Store("1:old", true)
		c.put("1:old")
		c.wantUntouched()
		c.pruned.Clear()
		c.mustPropose(fsm.HaveImage{Node: "a", Key: "1:old", Has: true})
		c.waitForRevision(3, fsm.Good)
	})
}

func TestUnconfirmedImageDelaysOnlyItsOwnService(t *testing.T) {
	withTwoImages(t, func(c *prunableCluster) {
		c.hangs.Store("1:old", true)
		c.put("1:old")
		c.wantUntouched()
		other := testSpec(1)
		other.Name, other.Routes = "shop", []string{"/shop"}
		c.mustPropose(fsm.PutService{Spec: other})
		c.waitUntil(time.Second, "another service is placed", func(v *fsm.State) bool { return len(v.Rows("shop")) > 0 })
		c.hangs.Clear()
		c.waitForRevision(3, fsm.Good)
	})
}

func TestRollbackWhoseImageCannotBeFetchedIsTakenBack(t *testing.T) {
	withTwoImages(t, func(c *prunableCluster) {
		c.pruned.Store("1:old", true)
		c.mustPropose(fsm.RollBack{Service: "acts", Left: 2, To: 1})
		c.wantUntouched()
		c.mustPropose(fsm.HaveImage{Node: "a", Key: "1:old", Failed: true})
		c.wantUntouched()
		c.waitForRevision(4, fsm.Good)
	})
}

func TestNoAutomaticRollbackToAPrunedImage(t *testing.T) {
	withTwoImages(t, func(c *prunableCluster) {
		c.pruned.Store("1:new", true)
		c.put("1:bad")
		c.mustPropose(fsm.HaveImage{Node: "a", Key: "1:bad", Failed: true})
		c.waitForRevision(3, fsm.Failed)
		if sv, _ := c.View().Service("acts"); !strings.Contains(sv.Newest().Reason, "image of revision 2 is gone") {
			t.Errorf("reason = %q, want it to name the lost image", sv.Newest().Reason)
		}
	})
}

func TestLeavingNodePassesOnItsLastCopies(t *testing.T) {
	withThreeNodes(t, 1, func(c *fakeCluster, _ *Control) {
		c.mustPropose(fsm.SetLevel{Level: fsm.NewestLevel, Seen: c.View().Applied})
		c.mustPropose(fsm.KeepImage{Key: "1:a", Name: "shop:7"})
		c.mustPropose(fsm.HaveImage{Node: "c", Key: "1:a", Has: true})
		c.mustPropose(fsm.HaveImage{Node: "a", Key: "1:a", Failed: true, Reason: "no space left"})
		c.mustPropose(fsm.SetNodeStatus{ID: "c", Seen: c.View().Applied, Status: fsm.NodeDraining})
		hasLeft := func(v *fsm.State) bool { n, _ := v.Node("c"); return n.Status == fsm.NodeLeft }
		c.holdsFor(time.Minute, "c stays", func(v *fsm.State) bool { return !hasLeft(v) })
		n, _ := c.View().Node("c")
		want := "a cannot get shop:7: no space left; to go on without those that fail, run 'orchctl node drain c --abandon-data'"
		if got := DrainRemainder(c.View(), n); !strings.Contains(got, want) {
			t.Errorf("remainder = %q, want the failed transfer", got)
		}
		c.mustPropose(fsm.HaveImage{Node: "b", Key: "1:a", Has: true})
		c.waitUntil(time.Minute, "c has left", hasLeft)
	})
}

// rollbackWithoutImage returns a rollback with data to the image sha256:old, which no node has yet.
func rollbackWithoutImage(t *testing.T, phase fsm.RollbackPhase) *planFixture {
	state := *rollbackFixtures()[phase]
	state.Services = slices.Clone(state.Services)
	db := &state.Services[slices.IndexFunc(state.Services, func(sv fsm.Service) bool { return sv.Name == modelDB })]
	db.Revisions = slices.Clone(db.Revisions)
	db.Revisions[0].Digest, db.Revisions[0].Spec.Image = "sha256:old", "old"
	state.Images = []fsm.KeptImage{{Key: "sha256:old"}}
	return &planFixture{t, &state, state.Stamp}
}

func TestFailedSaveEndsARollbackThatWaitsForAnImage(t *testing.T) {
	f := rollbackWithoutImage(t, fsm.RollbackSaving)
	f.wantPlan(planDataRollbacks, nil)
	for range maxRollbackFailures {
		f.wait(minStandbyRetry)
		f.failCopy()
	}
	f.follow(planDataRollbacks)
	if got := f.s.History(modelProject).Latest().Reason; !strings.Contains(got, "could not be saved") {
		t.Errorf("reason = %q, want the rollback given up", got)
	}
}

func TestDataRollbackFetchesItsImagesFirst(t *testing.T) {
	f := rollbackWithoutImage(t, fsm.RollbackStopping)
	owner := f.volume().Node
	if !slices.Contains(f.s.ImagesToFetch(owner), "sha256:old") {
		t.Error("the node with the data does not fetch the image")
	}
	for _, n := range f.s.Nodes {
		f.must(fsm.HaveImage{Node: n.ID, Key: "sha256:old", Has: n.ID != owner})
	}
	f.wantPlan(planDataRollbacks, nil)

	f.now += 2 * rollbackPatience.Milliseconds() // a slow fetch does not end the order of depends_on
	f.must(fsm.HaveImage{Node: owner, Key: "sha256:old", Has: true})
	f.wantPlan(planDataRollbacks, []string{"stop web"})
	want := []requiredImage{{nodeImage: nodeImage{owner, "sha256:old"}}}
	if got := requiredImages(f.s, planDataRollbacks(f.s, f.now)[0].Command); !slices.Equal(got, want) {
		t.Errorf("the first stop requires %+v, want %+v", got, want)
	}

	f.must(fsm.HaveImage{Node: owner, Key: "sha256:old", Failed: true, Reason: "disk full"})
	f.follow(planDataRollbacks)
	if got := f.s.History(modelProject).Latest().Reason; !strings.Contains(got, "disk full; the data are unchanged") {
		t.Errorf("reason = %q, want the rollback given up", got)
	}
	f.wantPlan(planDataRollbacks, []string{"advance"}) // there is nothing to start again
}

func TestAtomicRollbackConfirmsItsImages(t *testing.T) {
	f := &planFixture{t: t, s: fsm.NewStore().View()}
	f.must(fsm.InitCluster{ClusterID: "c", Level: fsm.NewestLevel})
	f.must(fsm.PutNode{Node: fsm.Node{ID: "a", APIAddr: "a", RaftAddr: "a"}})
	spec := testSpec(1)
	spec.Project = "shop"
	for i, outcome := range []fsm.Outcome{fsm.Good, fsm.Failed} {
		key := "1:" + string(outcome)
		request := &fsm.DeploymentRequest{ID: key, Command: fsm.CommandApply, Atomic: true}
		f.must(fsm.PutService{Spec: spec, Fingerprint: key, Deployment: request})
		f.must(fsm.HaveImage{Node: "a", Key: key, Has: true})
		f.must(fsm.EndRollout{Service: spec.Name, Revision: uint64(i + 1), Outcome: outcome})
	}
	want := []requiredImage{{nodeImage: nodeImage{"a", "1:good"}, bestEffort: true}}
	if got := requiredImages(f.s, fsm.FinishAtomic{Project: "shop", Base: 2}); !slices.Equal(got, want) {
		t.Errorf("required images = %+v, want %+v", got, want)
	}
}
