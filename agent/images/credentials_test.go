package images

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func TestMissingCredentialHelperBlocksOnlyPrivateImages(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.SelectedEngine())
	n.password.Store("")
	r := startRegistry(t)
	tag := r.host + "/shop:1"
	digest := r.publish(t, tag, withRandomLayer(t, nil))
	if err := os.WriteFile(filepath.Join(os.Getenv("DOCKER_CONFIG"), "config.json"), []byte(`{"credsStore": "missing"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if m := c.resolveImage(n, tag); m.Digest != digest || m.Note != "" {
		t.Fatalf("a public image resolves to %+v, want digest %s and no note", m, digest)
	}
	c.apply(n, tag)
	if _, err := n.credentials.ImageVolumes(t.Context(), tag); err != nil {
		t.Errorf("read the configuration of a public image: %v", err)
	}

	r.private.Store(true)
	var err error
	testutil.WaitFor(t, "the engine and the registry respond in time", func() bool {
		_, err = n.Image(t.Context(), appspec.Spec{Name: "shop", Image: tag}.WithDefaults(), "")
		return err != nil
	})
	if !strings.Contains(err.Error(), "docker-credential-missing") || !strings.Contains(err.Error(), "orchctl registry login") {
		t.Errorf("a private image: error = %v, want the helper's name and how to log in", err)
	}
}
