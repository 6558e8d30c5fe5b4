package imagestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// removingEngine deletes an image with its last name, and keeps all names of an image in use.
type removingEngine struct {
	*fakeBackend
	inUse   string // an ID
	loadErr error
}

func (e removingEngine) Untag(_ context.Context, name string) error {
	id := e.images[name].ID
	if id == e.inUse {
		return ErrInUse
	}
	delete(e.images, name)
	for other, image := range e.images {
		if image.ID == id && other != id {
			return ErrOnlyUntagged
		}
	}
	delete(e.images, id)
	return nil
}

func (e removingEngine) Load(ctx context.Context, r io.Reader) error {
	return errors.Join(e.fakeBackend.Load(ctx, r), e.loadErr)
}

// newIdleStore returns a Store for the containerd image store that is not running, its cluster and
// its log.
func newIdleStore(t *testing.T, e removingEngine) (*Store, *fakeCluster, *bytes.Buffer) {
	c, log := &fakeCluster{Store: fsm.NewStore()}, &bytes.Buffer{}
	mustPropose(t, c, fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	mustPropose(t, c, fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "n1", APIAddr: "n1", RaftAddr: "n1"}})
	return New(Config{
		Node: "n1", Lifetime: t.Context(), Repository: func() string { return "orch/c1" }, Logger: slog.New(slog.NewTextHandler(log, nil)),
		ContainerdStore: func() bool { return true },
	}, c, c, e, e, e), c, log
}

func mustPropose(t *testing.T, c *fakeCluster, cmd fsm.Command) {
	t.Helper()
	if _, err := c.Propose(t.Context(), cmd); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyDeletedImagesAreReportedAsRemoved(t *testing.T) {
	e := removingEngine{fakeBackend: &fakeBackend{images: map[string]LocalImage{}}, inUse: "sha256:used"}
	s, c, log := newIdleStore(t, e)
	var names []string
	for _, key := range []string{"sha256:used", "sha256:tagged", "sha256:free", "sha256:later", "sha256:current"} {
		mustPropose(t, c, fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:7"}.WithDefaults(), Digest: key})
		mustPropose(t, c, fsm.HaveImage{Node: "n1", Key: key, Has: true})
		e.addImage(s.localName(key), LocalImage{ID: key})
		names = append(names, s.localName(key))
	}
	e.addImage("users:1", LocalImage{ID: "sha256:tagged"})

	s.freeDiskSpace(t.Context(), c.View(), names, "the disk is full")
	for _, image := range c.View().Images {
		if got, want := c.recordedCopy(image.Key).Has, image.Key != "sha256:free"; got != want {
			t.Errorf("%s: reported as present = %t, want %t", image.Key, got, want)
		}
	}
	if strings.Count(log.String(), `"removed image"`) != 1 || !strings.Contains(log.String(), `"removed image" image=orch/c1:free`) {
		t.Errorf("log = %s, want one removal, of orch/c1:free", log)
	}
}

func TestImageThatFailedToUnpackIsNotPresent(t *testing.T) {
	e := removingEngine{fakeBackend: &fakeBackend{images: map[string]LocalImage{}}, loadErr: errors.New("no space left on device")}
	s, _, _ := newIdleStore(t, e)
	image := fsm.KeptImage{Key: fingerprintKey, Name: "shop:7", Copies: []fsm.ImageCopy{{Node: "n2", Has: true}}}
	if err := s.fetchFromPeer(t.Context(), "n2", image, func(int64, int64) {}); !errors.Is(err, e.loadErr) {
		t.Errorf("fetchFromPeer = %v, want %v", err, e.loadErr)
	}
	if found, err := s.findLocal(t.Context(), image); err != nil || found.ID != "" {
		t.Errorf("findLocal = %+v, %v; want no image", found, err)
	}
}

// manifestOnly is what the containerd store saves of an image that lacks a layer.
func manifestOnly(t *testing.T) *bytes.Buffer {
	return buildArchive(t, tarEntry{"index.json", []byte("{}")}, tarEntry{"manifest.json", []byte(`[{"Config":"blobs/sha256/c0"}]`)})
}

func TestIncompleteExportIsExplained(t *testing.T) {
	_, err := Unpack(manifestOnly(t), t.TempDir(), []string{digestOf(lowerLayer)},
		func(_, file string, _ int64) error { return os.Remove(file) })
	for _, err := range []error{err, Offer{Name: "shop:7"}.validate()} {
		if err == nil || !strings.Contains(err.Error(), "get it from its registry") {
			t.Errorf("error = %v, want the cause and the advice", err)
		}
	}
}

func TestSkippedLayersAreDownloadedOnceAndRetriedSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := removingEngine{fakeBackend: &fakeBackend{images: map[string]LocalImage{}, saved: manifestOnly(t).Bytes()}}
		s, _, _ := newIdleStore(t, e)
		e.addImage(s.localName(registryDigest), LocalImage{ID: registryDigest})
		downloads := 0
		s.cfg.Download = func(context.Context, string, string, io.Writer) error {
			if downloads++; downloads == 1 {
				return errors.New("the registry is down")
			}
			return nil
		}
		state := &imageTask{changed: make(chan struct{})}
		for i, step := range []struct {
			wait time.Duration
			want int
		}{{0, 1}, {checkInterval, 1}, {completionRetryDelay, 2}, {completionRetryDelay, 2}} {
			time.Sleep(step.wait)
			s.runTask(t.Context(), fsm.KeptImage{Key: registryDigest, Name: "shop:7"}, state)
			s.work.Wait()
			if downloads != step.want || state.id != registryDigest {
				t.Errorf("step %d: %d downloads and ID %q, want %d and %q", i, downloads, state.id, step.want, registryDigest)
			}
		}
	})
}
