package imagestore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const registryDigest, fingerprintKey = "sha256:d16e", "1:f1"

// fakeCluster applies proposed commands directly, without Raft.
type fakeCluster struct {
	*fsm.Store
	mu    sync.Mutex
	index uint64
}

func (c *fakeCluster) Propose(_ context.Context, cmd fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	data, err := fsm.Encode(time.Now().UnixMilli(), cmd)
	if err != nil {
		return nil, err
	}
	result := c.Apply(c.index, 1, data)
	if err, ok := result.(error); ok {
		return nil, err
	}
	return result, nil
}

// fakeBackend implements the Store's engine, registry and peers.
type fakeBackend struct {
	mu           sync.Mutex
	images       map[string]LocalImage
	pulls        int
	pull         func(ctx context.Context) error
	archives     int
	down         bool
	saved        []byte
	peerPlatform string // platform of the peers' images
	free         int64  // free bytes on a 100 GiB disk; 0 means that it is empty
}

func (f *fakeBackend) diskSpace(string) (free, total int64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.free, 100<<30), 100 << 30, nil
}

func (f *fakeBackend) Image(_ context.Context, name string) (LocalImage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down {
		return LocalImage{}, errors.New("it is down")
	}
	return f.images[name], nil
}
func (f *fakeBackend) addImage(name string, i LocalImage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.images[name], f.images[i.ID] = i, i
}
func (f *fakeBackend) Tag(ctx context.Context, id, name string) error {
	i, _ := f.Image(ctx, id)
	f.addImage(name, i)
	return nil
}
func (f *fakeBackend) Untag(_ context.Context, name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for other, image := range f.images { // as in the engine, digest references go with the tag
		if strings.Contains(other, "@") && image.ID == f.images[name].ID {
			delete(f.images, other)
		}
	}
	delete(f.images, name)
	return nil
}
func (f *fakeBackend) Names(_ context.Context, repository string) (names []string, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name := range f.images {
		if strings.HasPrefix(name, repository+":") {
			names = append(names, name)
		}
	}
	return names, nil
}
func (f *fakeBackend) Save(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(f.saved)), nil
}
func (f *fakeBackend) CountBaseLayers(context.Context, []string) (int, error) { return 1, nil }
func (f *fakeBackend) Platform(context.Context) (string, error)               { return "linux/arm64", nil }
func (f *fakeBackend) Load(_ context.Context, r io.Reader) error {
	b, err := io.ReadAll(r)
	name, fingerprint, _ := strings.Cut(string(b), " ")
	f.addImage(name, LocalImage{ID: "loaded", Fingerprint: fingerprint})
	return err
}
func (f *fakeBackend) Pinned(name, digest string) string { return name + "@" + digest }
func (f *fakeBackend) Pull(ctx context.Context, name, digest string, progress func(done, total int64)) error {
	f.mu.Lock()
	f.pulls++
	f.mu.Unlock()
	progress(1, 2)
	if err := f.pull(ctx); err != nil {
		return err
	}
	f.addImage(f.Pinned(name, digest), LocalImage{ID: "pulled", Digest: digest})
	return nil
}
func (f *fakeBackend) Inspect(context.Context, string, string) (LocalImage, error) {
	return LocalImage{Platform: cmp.Or(f.peerPlatform, "linux/arm64/v8"), Size: 10}, nil
}
func (f *fakeBackend) Fetch(_ context.Context, node, key string, skip int) (io.ReadCloser, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.archives++
	_, digits, _ := strings.Cut(key, ":")
	return io.NopCloser(strings.NewReader("orch/c1:" + digits + " " + key)), nil
}

// withRunningStore calls f in a synctest bubble with a running Store for node n1. The cluster also
// has node n2 and the given service.
func withRunningStore(t *testing.T, backend *fakeBackend, put fsm.PutService, f func(t *testing.T, c *fakeCluster, s *Store)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{Store: fsm.NewStore()}
		must := func(cmd fsm.Command) {
			if _, err := c.Propose(t.Context(), cmd); err != nil {
				t.Fatal(err)
			}
		}
		must(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		for _, id := range []string{"n1", "n2"} {
			must(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: id, RaftAddr: id}})
		}
		put.Spec = appspec.Spec{Name: "shop", Image: "shop:7"}.WithDefaults()
		must(put)
		if backend.images == nil {
			backend.images = map[string]LocalImage{}
		}
		ctx, cancel := context.WithCancel(t.Context())
		s := New(Config{Node: "n1", Dir: dir, Lifetime: ctx, Settled: func() bool { return true }, Disks: func() []string { return []string{"/"} }, DiskSpace: backend.diskSpace, Repository: func() string { return "orch/c1" }, Logger: slog.New(slog.DiscardHandler)},
			c, c, backend, backend, backend)
		done := make(chan error)
		go func() { done <- s.Run(t.Context()) }() // returns when the node stops
		f(t, c, s)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func (c *fakeCluster) recordedCopy(key string) fsm.ImageCopy {
	i, _ := c.View().Image(key)
	return i.On("n1")
}

// An image is pulled once, however many containers wait for it, and the progress is reported.
func TestImageIsPulledOnceForAllWaiters(t *testing.T) {
	m := &fakeBackend{pull: func(ctx context.Context) error {
		select {
		case <-time.After(time.Minute): // longer than a container start may take
		case <-ctx.Done():
		}
		return ctx.Err()
	}}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
		sv, _ := c.View().Service("shop")
		var waiting sync.WaitGroup
		for range 10 {
			waiting.Go(func() {
				if id, reason, err := s.ID(t.Context(), sv.Newest()); id != "pulled" || reason != "" || err != nil {
					t.Errorf("ID = %q, %q, %v; want the pulled image", id, reason, err)
				}
			})
		}
		time.Sleep(10 * time.Second)
		if got := c.recordedCopy(registryDigest); got.Has || got.Failed || !strings.Contains(got.Reason, "pulling shop:7, 1B of 2B") {
			t.Errorf("state during the pull = %+v, want its progress", got)
		}
		waiting.Wait()
		synctest.Wait()
		if got := c.recordedCopy(registryDigest); !got.Has || m.pulls != 1 {
			t.Errorf("state = %+v after %d pulls, want present after 1", got, m.pulls)
		}
	})
}

// If the registry rejects the pull, or the image has no registry, it is fetched from a peer as soon
// as one has it.
func TestImageIsFetchedFromPeerWithoutRegistry(t *testing.T) {
	for _, key := range []string{registryDigest, fingerprintKey} {
		m := &fakeBackend{pull: func(context.Context) error { return errors.New("401 Unauthorized") }}
		m.images = map[string]LocalImage{"shop:7": {ID: "mine", Fingerprint: "1:other"}} // a different image with the same name
		put := fsm.PutService{Digest: registryDigest}
		if key == fingerprintKey {
			put = fsm.PutService{Fingerprint: fingerprintKey}
		}
		withRunningStore(t, m, put, func(t *testing.T, c *fakeCluster, s *Store) {
			sv, _ := c.View().Service("shop")
			time.Sleep(time.Minute)
			id, reason, err := s.ID(t.Context(), sv.Newest())
			if id != "" || reason == "" || err != nil || !c.recordedCopy(key).Failed {
				t.Errorf("%s: no node has it: ID = %q, %q, %v, state = %+v; want a failure", key, id, reason, err, c.recordedCopy(key))
			}
			if _, err := c.Propose(t.Context(), fsm.HaveImage{Node: "n2", Key: key, Has: true}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := c.recordedCopy(key); !got.Has || !strings.Contains(got.Reason, "from n2") || m.archives != 1 {
				t.Errorf("%s: state = %+v after %d transfers, want present from n2 after 1", key, got, m.archives)
			}
		})
	}
}

// Nodes with different architectures each run their own build of an image.
func TestLocalBuildIsUsedOnPlatformMismatch(t *testing.T) {
	m := &fakeBackend{peerPlatform: "linux/amd64", images: map[string]LocalImage{}}
	withRunningStore(t, m, fsm.PutService{Fingerprint: fingerprintKey}, func(t *testing.T, c *fakeCluster, s *Store) {
		if _, err := c.Propose(t.Context(), fsm.HaveImage{Node: "n2", Key: fingerprintKey, Has: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := c.recordedCopy(fingerprintKey); got.Has || !strings.Contains(got.Reason, "n1 is linux/arm64") {
			t.Errorf("state without a local build = %+v, want a platform mismatch", got)
		}
		m.addImage("shop:7", LocalImage{ID: "own", Fingerprint: "1:own"})
		time.Sleep(2 * maxRetryDelay)
		sv, _ := c.View().Service("shop")
		if id, reason, err := s.ID(t.Context(), sv.Newest()); id != "own" || reason != "" || err != nil || !c.recordedCopy(fingerprintKey).Has {
			t.Errorf("ID = %q, %q, %v, state = %+v; want the local build", id, reason, err, c.recordedCopy(fingerprintKey))
		}
	})
}

func TestRateLimitedRegistryIsNotRetriedEarly(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return RetryLaterError{errors.New("too many"), time.Now().Add(time.Hour)} }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, _ *Store) {
		time.Sleep(59 * time.Minute)
		m.mu.Lock()
		pulls := m.pulls
		m.mu.Unlock()
		if pulls != 1 || !c.recordedCopy(registryDigest).Failed {
			t.Errorf("%d pulls and state %+v, want 1 pull and a failure", pulls, c.recordedCopy(registryDigest))
		}
		time.Sleep(2 * time.Minute)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.pulls != 2 {
			t.Errorf("%d pulls after an hour, want 2", m.pulls)
		}
	})
}

func TestStalledPullIsAbortedAndRetried(t *testing.T) {
	m := &fakeBackend{pull: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, _ *Store) {
		time.Sleep(stallTimeout + maxRetryDelay)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.pulls != 2 {
			t.Errorf("%d pulls, want 2", m.pulls)
		}
	})
}

// A removed image is fetched again. An unavailable engine is not mistaken for a removal.
func TestExternallyRemovedImageIsFetchedAgain(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return nil }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
		synctest.Wait()
		m.mu.Lock()
		m.down = true
		m.mu.Unlock()
		time.Sleep(5 * checkInterval)
		if !c.recordedCopy(registryDigest).Has || m.pulls != 1 {
			t.Errorf("with the engine down: state = %+v after %d pulls, want present after 1", c.recordedCopy(registryDigest), m.pulls)
		}
		m.mu.Lock()
		m.down, m.images = false, map[string]LocalImage{}
		m.mu.Unlock()
		sv, _ := c.View().Service("shop")
		if id, reason, err := s.ID(t.Context(), sv.Newest()); id != "pulled" || reason != "" || err != nil || m.pulls != 2 {
			t.Errorf("ID = %q, %q, %v after %d pulls; want the image after 2", id, reason, err, m.pulls)
		}
	})
}

// An interrupted upload resumes at its offset, and a damaged layer is rejected.
func TestUploadResumesAndRejectsBadInput(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return errors.New("no") }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, _ *fakeCluster, s *Store) {
		o := Offer{Name: "shop:8", Key: fingerprintKey, Layers: []string{digestOf(lowerLayer), digestOf(upperLayer)},
			Platform: "linux/arm64", Size: 10}
		queryNode := func(context.Context, string) (Machine, error) {
			return Machine{Layers: 1, Platform: "linux/arm64"}, nil
		}
		wantOffset := func(want int64) {
			t.Helper()
			got, err := s.PrepareUpload(t.Context(), o, queryNode)
			if from, ok := got.Layers[digestOf(upperLayer)]; err != nil || got.Has || len(got.Layers) != 1 || !ok || from != want {
				t.Errorf("%v, %v; want the upper layer from byte %d", got, err, want)
			}
		}
		size := int64(len(upperLayer))
		for _, bad := range []Offer{{Key: o.Key, Layers: []string{"../../../../tmp/x"}}, {Key: "1:../x", Layers: o.Layers}, {Key: registryDigest, Layers: o.Layers}, {Key: o.Key}} {
			if w, err := s.PrepareUpload(t.Context(), bad, queryNode); !errors.Is(err, ErrUploadRejected) {
				t.Errorf("offer %+v: got %+v, %v; want a rejection", bad, w, err)
			}
		}
		if err := s.UploadLayer(o.Key, o.Layers[1], 0, size, strings.NewReader("")); !errors.Is(err, ErrUploadRejected) {
			t.Errorf("upload without an offer: error = %v, want a rejection", err)
		}
		wantOffset(0)
		if err := s.UploadLayer(o.Key, o.Layers[1], 0, 1<<60, strings.NewReader("")); !errors.Is(err, ErrUploadRejected) || !strings.Contains(err.Error(), "not enough disk space") {
			t.Errorf("oversized layer: error = %v, want a rejection", err)
		}
		broken := io.MultiReader(strings.NewReader(string(upperLayer[:100])), failingReader{})
		if err := s.UploadLayer(o.Key, o.Layers[1], 0, size, broken); err == nil {
			t.Error("an interrupted upload returned no error")
		}
		wantOffset(100)
		if err := s.UploadLayer(o.Key, o.Layers[1], 100, size, strings.NewReader(strings.Repeat("x", len(upperLayer)-100))); !errors.Is(err, ErrUploadRejected) || !strings.Contains(err.Error(), "does not match its digest") {
			t.Errorf("damaged layer: error = %v, want a rejection", err)
		}
		wantOffset(0)
		if err := s.UploadLayer(o.Key, o.Layers[1], 0, size, strings.NewReader(string(upperLayer))); err != nil {
			t.Error(err)
		}
		if got, err := s.PrepareUpload(t.Context(), o, queryNode); err != nil || got.Has || len(got.Layers) != 0 {
			t.Errorf("plan after the upload = %v, %v; want no missing layers", got, err)
		}
		if err := s.FinishUpload(t.Context(), o, nil); !errors.Is(err, ErrUploadRejected) || !strings.Contains(err.Error(), "configuration") {
			t.Errorf("missing configuration: error = %v, want a rejection", err)
		}
		o.Platform = "linux/amd64"
		if _, err := s.PrepareUpload(t.Context(), o, queryNode); !errors.Is(err, ErrUploadRejected) || !strings.Contains(err.Error(), "n1 is linux/arm64") {
			t.Errorf("wrong platform: error = %v, want a rejection", err)
		}
	})
}

// An image is removed some time after its last revision is gone. Other images are kept.
func TestUnusedImagesAreCollected(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return nil },
		images: map[string]LocalImage{"orch/c1:old": {ID: "old"}, "mine:1": {ID: "mine"}}}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, _ *fakeCluster, s *Store) {
		gone := func(name string) bool { i, _ := m.Image(t.Context(), name); return i.ID == "" }
		time.Sleep(unusedImageTTL - checkInterval)
		if gone("orch/c1:old") {
			t.Error("the unused image was removed too early")
		}
		time.Sleep(3 * checkInterval)
		if !gone("orch/c1:old") || gone("mine:1") || gone(s.localName(registryDigest)) {
			t.Errorf("remaining images = %v, want all but the unused one", m.images)
		}
	})
}

// When disk space is low, the images of old revisions are removed and the current one is kept.
func TestLowDiskSpaceRemovesOldRevisionImages(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return nil }}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
		synctest.Wait()
		next := fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:7"}.WithDefaults(), Digest: "sha256:d17e"}
		if _, err := c.Propose(t.Context(), next); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * unusedImageTTL)
		if !c.recordedCopy(registryDigest).Has || !c.recordedCopy(next.Digest).Has {
			t.Errorf("images with enough disk space = %+v, want both present", c.View().Images)
		}
		m.mu.Lock()
		m.free = 1 << 30
		m.mu.Unlock()
		time.Sleep(2 * checkInterval)
		if reason, since := s.LowDiskSpace(); !strings.Contains(reason, "1.074GB of 107.4GB free") || since.IsZero() {
			t.Errorf("low disk space = %q since %s, want the free space and a time", reason, since)
		}
		if c.recordedCopy(registryDigest).Has || !c.recordedCopy(next.Digest).Has || !strings.Contains(c.recordedCopy(registryDigest).Reason, "free disk space") {
			t.Errorf("images with low disk space = %+v, want only the current one present", c.View().Images)
		}
	})
}

// A node can get layers that were not uploaded because the other nodes already had them.
func TestPartialUploadIsSentWithAllLayers(t *testing.T) {
	m := &fakeBackend{pull: func(context.Context) error { return errors.New("no") }, saved: savedImage(t).Bytes()}
	withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
		o := Offer{Name: "shop:8", Key: fingerprintKey, Layers: []string{digestOf(lowerLayer), digestOf(upperLayer)},
			Platform: "linux/arm64", Size: 10}
		if _, err := s.PrepareUpload(t.Context(), o, func(context.Context, string) (Machine, error) {
			return Machine{Layers: 1, Platform: "linux/arm64"}, nil
		}); err != nil {
			t.Fatal(err)
		}
		if err := s.UploadLayer(o.Key, o.Layers[1], 0, int64(len(upperLayer)), bytes.NewReader(upperLayer)); err != nil {
			t.Fatal(err)
		}
		s.cache.items[o.Key].finish(imageConfig, nil)
		m.addImage(s.localName(o.Key), LocalImage{ID: "i8", Fingerprint: o.Key, Layers: o.Layers, Size: 10})
		if _, err := c.Propose(t.Context(), fsm.KeepImage{Key: o.Key, Name: o.Name}); err != nil {
			t.Fatal(err)
		}
		for skip, want := range []bool{true, false} {
			var out bytes.Buffer
			if err := s.Send(t.Context(), o.Key, skip, &out); err != nil {
				t.Errorf("skipping %d layers: %v", skip, err)
			}
			if names := archiveNames(t, &out); strings.Contains(names, digestHex(digestOf(lowerLayer))) != want || !strings.Contains(names, digestHex(digestOf(upperLayer))) {
				t.Errorf("skipping %d layers: unexpected archive %s", skip, names)
			}
		}
	})
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }
