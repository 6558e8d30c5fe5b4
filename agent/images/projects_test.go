package images

import (
	"cmp"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/scope"
	"orch/agent/images/imagestore"
	"orch/agent/images/registry"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func projectSpec(project, name, image string) appspec.Spec {
	return appspec.Spec{Name: project + "-" + name, Project: project, Image: image, Private: true,
		Separated: appspec.Separated{Services: map[string]string{name: project + "-" + name}}}.WithDefaults()
}

func TestIsolatedProjectDoesNotChooseAnothersDigest(t *testing.T) {
	c := newImageCluster(t)
	c.commit(fsm.PutProject{Name: "staging", Isolated: true})
	for _, s := range [][3]string{{"shop", "a", "sha256:a"}, {"shop", "b", "sha256:b"}, {"staging", "a", "sha256:staging"}} {
		c.commit(fsm.PutService{Spec: projectSpec(s[0], s[1], "postgres:16"), Digest: s[2], ImageID: s[2], Fingerprint: "1:ab"})
	}
	for _, s := range [][3]string{{"shop", "a", "sha256:a"}, {"shop", "new", "sha256:b"}, {"staging", "new", "sha256:staging"}} {
		spec := projectSpec(s[0], s[1], "postgres:16")
		if got, err := new(Service).resolveDigest(t.Context(), c.View(), spec, registry.Name{}, "", new(api.ResolvedImage)); got != s[2] || err != nil {
			t.Errorf("%s without a registry = %s, %v; want %s", spec.Name, got, err, s[2])
		}
	}
	if id, _ := sameImageByID(c.View(), projectSpec("shop", "a", "postgres:16"), "sha256:staging"); id != "" {
		t.Errorf("production got the ID %s from staging", id)
	}
}

func TestUploadIsVerifiedAndStaysInItsProject(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", cmp.Or(testutil.EngineKind(os.Getenv(testutil.EngineVariable)), testutil.ContainerdStore))
	ctx, image := t.Context(), withRandomLayer(t, nil)
	n.load(t, "app:1", image)
	built, err := n.docker.Image(ctx, "app:1")
	if err != nil {
		t.Fatal(err)
	}
	n.run(t, "rmi", "app:1")
	layers, _ := image.Layers()
	config, _ := image.RawConfigFile()
	upload := func(key string) error {
		o := imagestore.Offer{Name: "app:1", Key: key, Layers: built.Layers, Platform: built.Platform, Size: built.Size}
		r, _ := layers[0].Uncompressed()
		layer, _ := io.ReadAll(r)
		plan, err := n.Store.PrepareUpload(ctx, o, nil)
		for digest := range plan.Layers {
			err = errors.Join(err, n.Store.UploadLayer(key, digest, 0, int64(len(layer)), strings.NewReader(string(layer))))
		}
		return errors.Join(err, n.Store.FinishUpload(ctx, o, config))
	}
	wantTags := func(want int) {
		t.Helper()
		if tags, err := n.docker.Names(ctx, clusterRepository("c1")); err != nil || len(tags) != want || strings.Contains(strings.Join(tags, " "), "upload") {
			t.Errorf("tags = %v, %v; want %d, and no temporary one", tags, err, want)
		}
	}
	if err := upload("1:abcd"); !errors.Is(err, imagestore.ErrUploadRejected) {
		t.Errorf("upload with a wrong key: error = %v, want a rejection", err)
	}
	wantTags(0)
	if err := upload(built.Fingerprint); err != nil {
		t.Fatal(err)
	}
	wantTags(1)

	c.commit(fsm.PutProject{Name: "prod", Isolated: true})
	c.commit(fsm.PutProject{Name: "staging", Isolated: true})
	c.commit(fsm.KeepImage{Key: built.Fingerprint, Name: "app:1", Project: "prod"})
	pushed, err := n.Store.Inspect(ctx, built.Fingerprint)
	if err != nil {
		t.Fatal(err)
	}
	n.useRegistries = false
	for name, digest := range map[string]string{"app@" + pushed.ID: "", "app:2": pushed.ID, pushed.ID[len("sha256:"):][:12]: ""} {
		resolved, err := n.Image(ctx, projectSpec("staging", "app", name), digest)
		if err != nil || !resolved.Missing && scope.New(c.View(), "staging").MayRun(resolved.Image) {
			t.Errorf("%s with digest %q = %+v, %v; want production's build to be refused", name, digest, resolved, err)
		}
	}
}
