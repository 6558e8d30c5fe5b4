package images

import (
	"cmp"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/versions"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"orch/agent/api"
	"orch/agent/images/imagestore"
	"orch/agent/images/registry"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

var testPlatform = v1.Platform{OS: "linux", Architecture: runtime.GOARCH}

func TestLocalImageSurvivesLosingItsTag(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.ContainerdStore)
	tag := startRegistry(t).host + "/shop:1"
	n.load(t, tag, withRandomLayer(t, nil))
	first := c.apply(n, tag)
	if m := c.resolveImage(n, tag); m.Digest != "" || m.Fingerprint == "" || m.Note != "" {
		t.Errorf("a local image resolves to %+v, want a fingerprint and no note", m)
	}

	n.run(t, "rmi", tag) // what BuildKit does to the image whose tag it takes
	n.load(t, tag, withRandomLayer(t, nil))
	if found, err := n.docker.Image(t.Context(), first.ImageID); err != nil || found.ID == "" {
		t.Errorf("the deployed image is gone after a new build: %+v, %v", found, err)
	}
	if second := c.apply(n, tag); second.Build == first.Build {
		t.Error("the new build did not cause a rolling update")
	}
}

func TestBuildAfterARollbackIsSeenEvenIfTheImageIsTheSame(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.SelectedEngine())
	tag := startRegistry(t).host + "/shop:1"
	for range 2 {
		n.load(t, tag, withRandomLayer(t, nil))
		c.apply(n, tag)
	}
	c.commit(fsm.RollBack{Service: "shop", Left: 2, To: 1})
	sv, _ := c.View().Service("shop")
	rolledBackAt := sv.RolledBackImages[0].At
	if m := c.resolveImage(n, tag); m.BuiltAt > rolledBackAt {
		t.Errorf("BuiltAt = %d, want a time before the rollback at %d", m.BuiltAt, rolledBackAt)
	}
	n.run(t, "tag", tag, tag+"-copy")
	n.run(t, "rmi", tag)
	n.run(t, "tag", tag+"-copy", tag) // all that a build from the cache does
	if m := c.resolveImage(n, tag); m.BuiltAt <= rolledBackAt {
		t.Errorf("BuiltAt = %d, want a time after the rollback at %d", m.BuiltAt, rolledBackAt)
	}
}

func TestMovedTagIsSeenAfterManualPull(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.ContainerdStore)
	r := startRegistry(t)
	tag := r.host + "/shop:latest"
	want := r.publish(t, tag, withRandomLayer(t, nil))
	n.run(t, "pull", tag)
	if m := c.resolveImage(n, tag); m.Digest != want || m.Fingerprint == "" {
		t.Errorf("after the pull: %+v, want digest %s and a fingerprint", m, want)
	}
	want = r.publish(t, tag, withRandomLayer(t, nil))
	if got := c.apply(n, tag).Digest; got != want {
		t.Errorf("after the tag moved: digest %q, want %s", got, want)
	}

	other := r.host + "/other:1"
	r.publish(t, other, withRandomLayer(t, nil))
	n.load(t, other, withRandomLayer(t, nil))
	// An engine that knows where its images came from leaves no doubt to note.
	inDoubt := versions.LessThan(n.run(t, "version", "--format", "{{.Server.APIVersion}}"), "1.53")
	if m := c.resolveImage(n, other); m.Digest != "" || strings.Contains(m.Note, "has another image") != inDoubt {
		t.Errorf("a local build with a name of the registry: %+v, want the local image (with a note: %t)", m, inDoubt)
	}

	r.Close()
	if m := c.resolveImage(n, tag); m.Digest != want {
		t.Errorf("with the registry down: %+v, want digest %s and not the older local tag", m, want)
	}
	n.load(t, tag, withRandomLayer(t, nil))
	if m := c.resolveImage(n, tag); m.Digest != "" || strings.Contains(m.Note, "locally built") != inDoubt {
		t.Errorf("after a local build: %+v, want the local image (with a note: %t)", m, inDoubt)
	}
}

// Earlier releases stored no digest for an image that a user had pulled into the containerd store.
func TestPulledImageWithoutDigestIsNotRestarted(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.ContainerdStore)
	r := startRegistry(t)
	spec := appspec.Spec{Name: "shop", Image: r.host + "/shop:latest"}.WithDefaults()
	digest := r.publish(t, spec.Image, withRandomLayer(t, nil))
	c.commit(fsm.PutService{Spec: spec, ImageID: digest, Fingerprint: "1:f1"})
	sv, _ := c.View().Service("shop")
	if m := c.resolveImage(n, spec.Image); m.Digest != digest || sv.Newest().Retagged(spec, m.Image) {
		t.Errorf("same image: %+v, want digest %s and no rolling update", m, digest)
	}
	r.publish(t, spec.Image, withRandomLayer(t, nil))
	if m := c.resolveImage(n, spec.Image); !sv.Newest().Retagged(spec, m.Image) {
		t.Errorf("moved tag: %+v, want a rolling update", m)
	}
}

func TestPulledImageWithLoadedBaseReachesPeer(t *testing.T) {
	for _, kind := range []string{"manifest", "index"} {
		t.Run(kind, func(t *testing.T) {
			c := newImageCluster(t)
			r := startRegistry(t)
			n1, n2 := c.addNode("n1", testutil.ContainerdStore), c.addNode("n2", testutil.ContainerdStore)
			base := withRandomLayer(t, nil)
			n1.load(t, r.host+"/shop:1", base)
			c.waitForCopy(n2, c.apply(n1, r.host+"/shop:1")) // n2 loads its layer uncompressed

			tag, next := r.host+"/shop:2", withRandomLayer(t, base)
			if kind == "index" {
				r.publish(t, tag, mutate.AppendManifests(empty.Index,
					mutate.IndexAddendum{Add: withRandomLayer(t, nil), Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: "s390x"}}},
					mutate.IndexAddendum{Add: next, Descriptor: v1.Descriptor{Platform: &testPlatform}}))
			} else {
				r.publish(t, tag, next)
			}
			r.private.Store(true)
			n1.password.Store("wrong") // so it can get the image only from n2
			pulled := c.apply(n2, tag)
			if copied := c.waitForCopy(n1, pulled); !strings.Contains(copied.Reason, "from n2") {
				t.Errorf("n1 got the image %s, want from n2", copied.Reason)
			}
			if err := n1.Store.Send(t.Context(), pulled.Digest, 0, io.Discard); err != nil {
				t.Errorf("n1 cannot pass the image on: %v", err)
			}
		})
	}
}

func TestPulledImagesAreDeleted(t *testing.T) {
	for _, kind := range []testutil.EngineKind{testutil.InstalledEngine, testutil.ContainerdStore} {
		t.Run(cmp.Or(string(kind), "installed"), func(t *testing.T) {
			c := newImageCluster(t)
			n := c.addNode("n1", kind)
			r := startRegistry(t)
			tag := r.host + "/shop:1"
			r.publish(t, tag, withRandomLayer(t, nil))
			id, _, err := n.Store.ID(t.Context(), c.apply(n, tag))
			if err != nil {
				t.Fatal(err)
			}
			container := n.run(t, "create", id)
			names, err := n.docker.Names(t.Context(), clusterRepository("c1"))
			if err != nil || len(names) != 1 {
				t.Fatalf("names = %q, %v; want one", names, err)
			}
			store := dockerImages{n.docker, &arrivals{dir: t.TempDir(), docker: n.docker, log: n.log}}
			if err := store.Untag(t.Context(), names[0]); !errors.Is(err, imagestore.ErrInUse) {
				t.Errorf("untag with a container = %v, want %v", err, imagestore.ErrInUse)
			}
			n.run(t, "rm", container)
			n.run(t, "tag", id, "second:1")
			if err := store.Untag(t.Context(), "second:1"); !errors.Is(err, imagestore.ErrOnlyUntagged) {
				t.Errorf("untag of a second name = %v, want %v", err, imagestore.ErrOnlyUntagged)
			}

			r.publish(t, tag, withRandomLayer(t, nil))
			c.apply(n, tag)
			if err := RemoveAll(t.Context(), n.docker, "c1"); err != nil {
				t.Fatal(err)
			}
			if left := n.run(t, "images", "--all", "--digests", "--format", "{{.Repository}} {{.Tag}} {{.Digest}}"); left != "" {
				t.Errorf("images left: %s", left)
			}
		})
	}
}

func TestRejectedPasswordFailsApply(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.SelectedEngine())
	r := startRegistry(t)
	r.private.Store(true)
	deployed, unknown := r.host+"/shop:1", r.host+"/other:1"
	digest := r.publish(t, deployed, withRandomLayer(t, nil))
	c.apply(n, deployed)
	for _, tc := range []struct{ image, password string }{{deployed, "wrong"}, {deployed, ""}, {unknown, "wrong"}} {
		n.password.Store(tc.password)
		var err error
		testutil.WaitFor(t, "the engine and the registry respond in time", func() bool {
			var m api.ResolvedImage
			m, err = n.Image(t.Context(), appspec.Spec{Name: "shop", Image: tc.image}.WithDefaults(), "")
			return err != nil || m.Note != "" && !strings.Contains(m.Note, "deadline exceeded")
		})
		if !errors.Is(err, api.ErrBadRequest) || !errors.Is(err, api.ErrRegistryAccess) || !strings.Contains(err.Error(), "orchctl registry login "+r.host) {
			t.Errorf("%+v: error = %v, want a refusal that says how to log in", tc, err)
		}
	}
	n.password.Store("")
	if m := c.resolveImage(n, unknown); !m.Missing {
		t.Errorf("a new image without credentials: %+v, want it missing, so that a push is offered", m)
	}
	r.Close()
	if m := c.resolveImage(n, deployed); m.Digest != digest || !strings.Contains(m.Note, "is unreachable") {
		t.Errorf("with the registry down: %+v, want digest %s and a note", m, digest)
	}
}

func TestLocalImageIsNotReplacedForAnotherService(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.ContainerdStore)
	r := startRegistry(t)
	tag := r.host + "/shop:1"
	digest := r.publish(t, tag, withRandomLayer(t, nil))
	n.load(t, tag, withRandomLayer(t, nil))
	want := c.apply(n, tag).Fingerprint
	tagged := time.Now().UnixMilli()
	testutil.WaitFor(t, "the next millisecond", func() bool { return time.Now().UnixMilli() > tagged })
	c.commit(fsm.PutService{Spec: appspec.Spec{Name: "other", Image: tag, Pull: appspec.PullAlways, Hosts: []string{"other.example"}}.WithDefaults(), Digest: digest})
	if m := c.resolveImage(n, tag); m.Digest != "" || m.Fingerprint != want {
		t.Errorf("after another service got the registry's image: %+v, want the local image %s", m, want)
	}
}

func TestNoRegistryIsAskedForActs(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.ContainerdStore)
	n.credentials = registry.NewKeychain(func(host string) (string, string, bool, error) {
		t.Errorf("registry %s was about to be asked", host)
		return "", "", false, errors.New("stopped before any request")
	})
	n.load(t, "acts:latest", withRandomLayer(t, nil))
	if m := c.resolveImage(n, "acts:latest"); m.Fingerprint == "" || m.Digest != "" || m.Note != "" {
		t.Errorf("acts resolves to %+v, want the local image and no note", m)
	}
}
