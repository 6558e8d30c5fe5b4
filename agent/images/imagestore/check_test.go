package imagestore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func (f *fakeBackend) prune() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.images)
}

var putNextRevision = fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:8"}.WithDefaults()}

func TestPrunedImageOfAnEarlierRevisionIsReportedAndNotFetched(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return nil }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
		synctest.Wait()
		mustPropose(t, c, putNextRevision)
		m.prune()
		time.Sleep(3*checkInterval + time.Second)
		synctest.Wait()
		if got := c.recordedCopy(registryDigest); got.Has || !got.Removed || m.pulls != 1 {
			t.Errorf("state = %+v after %d pulls, want it removed after 1", got, m.pulls)
		}
		m.addImage(s.localName(registryDigest), LocalImage{ID: "loaded"})
		time.Sleep(checkInterval)
		if got := c.recordedCopy(registryDigest); !got.Has {
			t.Errorf("state after a user has loaded it = %+v, want it present", got)
		}
	})
}

func TestCheckNoticesAPruneAtOnce(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { time.Sleep(time.Second); return nil }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
		wantCheck := func(want bool) {
			t.Helper()
			has, err := s.Check(t.Context(), registryDigest)
			if got := c.recordedCopy(registryDigest); has != want || err != nil || got.Has != want {
				t.Errorf("Check = %t, %v, state = %+v; want %t", has, err, got, want)
			}
		}
		time.Sleep(2 * time.Second)
		wantCheck(true)
		m.prune()
		wantCheck(false)
		time.Sleep(2 * time.Second)
		wantCheck(true) // the service needs it
	})
}

func TestRegistryDecidesWhetherAPrunedImageIsLost(t *testing.T) {
	s, c, _ := newIdleStore(t, removingEngine{fakeBackend: &fakeBackend{}})
	mustPropose(t, c, fsm.PutService{Spec: putNextRevision.Spec, Digest: registryDigest})
	mustPropose(t, c, fsm.HaveImage{Node: "n1", Key: registryDigest, Has: true})
	sv, _ := c.View().Service("shop")
	for _, response := range []error{nil, errors.New("manifest unknown"), nil} {
		queries := 0
		s.cfg.QueryRegistry = func(context.Context, string, string) error { queries++; return response }
		queried := map[string]time.Time{}
		s.checkImages(t.Context(), queried)
		s.checkImages(t.Context(), queried)
		if lost := c.View().ImageLost(sv.Newest()); lost != (response != nil) || queries != 1 {
			t.Errorf("registry responds %v: lost = %t after %d queries, want one query", response, lost, queries)
		}
	}
}

func TestDrainedNodeProtectsOnlyTheLastStayingCopy(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "n1"}, {ID: "n2", DrainDeadline: 1}, {ID: "n3"}}}
	var image fsm.KeptImage
	for i, want := range []bool{false, true, false} {
		image.Copies = append(image.Copies, fsm.ImageCopy{Node: v.Nodes[i].ID, Has: true})
		if got := isOnlyStayingHolder(v, image, "n1"); got != want {
			t.Errorf("copies %+v: protected = %t, want %t", image.Copies, got, want)
		}
	}
}

func TestNewerLocalBuildDoesNotServeARollback(t *testing.T) {
	s, c, _ := newIdleStore(t, removingEngine{fakeBackend: &fakeBackend{}})
	wantAccepted := func(key string, want bool) {
		t.Helper()
		if image, _ := c.View().Image(key); s.acceptsLocalBuild(image) != want {
			t.Errorf("a local build replaces %s: %t, want %t", key, !want, want)
		}
	}
	for _, key := range []string{"1:a", "1:b"} {
		mustPropose(t, c, fsm.PutService{Spec: putNextRevision.Spec, Fingerprint: key})
		wantAccepted(key, true)
	}
	mustPropose(t, c, fsm.RollBack{Service: "shop", Left: 2, To: 1})
	wantAccepted("1:a", false)
}

// laggingViews is a follower that has not applied the latest commands.
type laggingViews struct {
	Views
	state *fsm.State
}

func (l laggingViews) View() *fsm.State { return l.state }

func TestCheckKeepsTheReasonOfARemovalForDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := removingEngine{fakeBackend: &fakeBackend{images: map[string]LocalImage{}}}
		s, c, _ := newIdleStore(t, e)
		wantReason := func(view *fsm.State, want string) {
			t.Helper()
			s.views = laggingViews{c, view}
			has, err := s.Check(t.Context(), registryDigest)
			if got := c.recordedCopy(registryDigest); has || err != nil || got.Reason != want {
				t.Errorf("Check = %t, %v, state = %+v; want the reason %q", has, err, got, want)
			}
		}

		name := s.localName(registryDigest)
		present := fsm.HaveImage{Node: "n1", Key: registryDigest, Has: true}
		e.addImage(name, LocalImage{ID: "old"})
		mustPropose(t, c, fsm.PutService{Spec: putNextRevision.Spec, Digest: registryDigest})
		mustPropose(t, c, present)
		mustPropose(t, c, fsm.PutService{Spec: putNextRevision.Spec, Digest: "sha256:d17e"})

		before := c.View()
		s.freeDiskSpace(t.Context(), before, []string{name}, "the disk is full")
		wantReason(before, removedForSpace)

		time.Sleep(time.Minute)
		mustPropose(t, c, present) // the image has come back, and then a user has removed it
		wantReason(c.View(), removedOutside)
	})
}
