package imagestore

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestImagesOfAPreviewGoWithIt(t *testing.T) {
	own, shared := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	m := &fakeBackend{pull: func(context.Context) error { return nil }}
	withRunningStore(t, m, fsm.PutService{}, func(t *testing.T, c *fakeCluster, s *Store) {
		wantAfter := func(wantOwn bool, commands ...fsm.Command) {
			t.Helper()
			for _, command := range commands {
				if _, err := c.Propose(t.Context(), command); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(2 * checkInterval)
			synctest.Wait()
			for key, want := range map[string]bool{own: wantOwn, shared: true} {
				if i, _ := m.Image(t.Context(), s.localName(key)); (i.ID != "") != want {
					t.Errorf("image %s = %+v, want present: %t", key, i, want)
				}
			}
		}
		m.mu.Lock()
		m.images[s.localName(own)], m.images[s.localName(shared)] = LocalImage{ID: "own"}, LocalImage{ID: "shared"}
		m.mu.Unlock()
		wantAfter(true, fsm.PutProject{Name: "blog", Isolated: true, Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "example.com"}}},
			fsm.PutPreview{Parent: "blog", Name: "a"}, fsm.KeepImage{Key: own, Name: "own", Project: "blog-a"},
			fsm.KeepImage{Key: shared, Name: "shared", Project: "blog-a"}, fsm.KeepImage{Key: shared, Name: "shared", Project: "blog"})
		upload, _, err := s.cache.acquire("next", 0, []string{"top layer"})
		if err != nil {
			t.Fatal(err)
		}
		upload.release()
		wantAfter(true, fsm.RemovePreview{Parent: "blog", Name: "a"}, fsm.PurgePreview{Project: "blog-a"}, fsm.RemoveProject{Name: "blog"})
		upload.finish(nil, nil)
		wantAfter(false)
	})
}

func TestPreviewImageThatNeverArrivedIsForgotten(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return nil }}
	withRunningStore(t, m, fsm.PutService{}, func(t *testing.T, _ *fakeCluster, s *Store) {
		name := s.localName("sha256:" + strings.Repeat("a", 64))
		s.previewTags.Store(name, true)
		time.Sleep(2 * checkInterval)
		synctest.Wait()
		if _, kept := s.previewTags.Load(name); kept {
			t.Errorf("%s is still marked, although neither the state nor the engine has it", name)
		}
	})
}
