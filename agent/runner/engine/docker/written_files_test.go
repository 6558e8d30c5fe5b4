package docker

import (
	"archive/tar"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func TestWrittenFilesAreInTheLayerAndAmongTheChanges(t *testing.T) {
	kinds := map[string]testutil.EngineKind{
		"installed": testutil.InstalledEngine, "containerd": testutil.ContainerdStore,
	}
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			d, _ := dockerOfKind(t, kind)
			mustAll(t, d.Load(t.Context(), imageArchive(t, tar.Header{Name: "deleted", Size: 1})))

			const script = "mkdir /app; printf photo >/app/upload; rm /deleted; touch /shared/done; exec sleep 600"
			s := engine.Spec{Name: "written", Image: "test:1", Unpublished: true, NoNetwork: true, Writable: true,
				Entrypoint: []string{"/bin/sh", "-c", script}}
			shared := withShell(t, &s)
			c, err := d.Run(t.Context(), s)
			mustAll(t, err)
			defer d.Kill(t.Context(), c.ID)

			testutil.WaitFor(t, "the container has written", func() bool {
				_, err := os.Stat(filepath.Join(shared, "done"))
				return err == nil
			})

			found, err := d.LocateFiles(t.Context(), c.ID)
			if err != nil || found.Binds["/shared"] != shared || found.Started.Before(found.Created) {
				t.Errorf("locations = %+v, %v; want its mounts and times", found, err)
			}
			if content, err := os.ReadFile(filepath.Join(found.Layer, "app/upload")); string(content) != "photo" {
				t.Errorf("the upload in layer %q = %q, %v; want photo", found.Layer, content, err)
			}

			var changed []string
			mustAll(t, d.ChangedPaths(t.Context(), c.ID, func(path string) error {
				changed = append(changed, path)
				return nil
			}))
			if !slices.Contains(changed, "/app/upload") || slices.Contains(changed, "/deleted") {
				t.Errorf("changes = %q, want the upload and no deletion", changed)
			}

			info, err := d.StatPath(t.Context(), c.ID, "/app/upload")
			if err != nil || !info.Mode.IsRegular() || info.Size != 5 || info.Modified.Before(found.Created) {
				t.Errorf("the upload = %+v, %v; want a new file of 5 bytes", info, err)
			}
			if _, err := d.StatPath(t.Context(), c.ID, "/deleted"); !errors.Is(err, engine.ErrNotFound) {
				t.Errorf("a deleted file: %v, want ErrNotFound", err)
			}
		})
	}
}
