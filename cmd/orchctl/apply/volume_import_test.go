package apply

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

func TestImportOfDirectoriesNeedsAChoice(t *testing.T) {
	for _, c := range []struct {
		flag                 string
		dry, wanted, refused bool
	}{
		{flag: "--yes", refused: true},
		{flag: "--yes", dry: true},
		{flag: "--import-data", wanted: true},
		{flag: "--import-data", dry: true},
		{flag: "--start-empty"},
	} {
		a := newTestApplier(t, nil)
		a.yes, a.importData, a.startEmpty, a.dry = c.flag == "--yes", c.flag == "--import-data", c.flag == "--start-empty", c.dry
		wanted, err := a.chooseImport([]compose.LocalDirectory{{Name: "./data"}})
		if wanted != c.wanted || (err != nil) != c.refused {
			t.Errorf("%+v: import = %v, error = %v", c, wanted, err)
		}
	}
}

func TestDirectoriesAreImportedOnceAndBesideTheirGroup(t *testing.T) {
	specs := []appspec.Spec{
		{Volumes: []appspec.Volume{{Name: "shop-new"}, {Name: "shared"}}, Separated: appspec.Separated{Volumes: map[string]string{"new": "shop-new"}}},
		{Volumes: []appspec.Volume{{Name: "shared"}, {Name: "old"}}},
	}
	var stderr strings.Builder
	dirs := []compose.LocalDirectory{{Volume: "new"}, {Volume: "old"}, {Volume: "unmounted"}}
	pending := (&applier{Session: &cli.Session{Stderr: &stderr}}).pendingImports(dirs, specs, []api.VolumeInfo{{Name: "new"}, {Name: "old"}})
	if len(pending) != 1 || pending[0].Volume != "shop-new" || !strings.Contains(stderr.String(), "volume old already exists") {
		t.Errorf("pending = %+v and %q, want shop-new and a note on old", pending, &stderr)
	}
	if node := nodeOfGroup(specs, "shop-new", map[string]string{"other": "n1", "old": "n2"}); node != "n2" {
		t.Errorf("node = %q, want n2", node)
	}
}

func TestDirectoryArchiveKeepsOwnersAndLeavesOutOtherVolumes(t *testing.T) {
	dir := t.TempDir()
	var archive bytes.Buffer
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "other", "inner"), 0o755), os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600),
		os.Symlink("file", filepath.Join(dir, "link")), writeDirectory(&archive, dir, []string{filepath.Join(dir, "other")}, nil)); err != nil {
		t.Fatal(err)
	}
	var names []string
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if err != nil {
			break
		}
		if names = append(names, strings.TrimSpace(h.Name+" "+h.Linkname)); h.Uid != os.Geteuid() {
			t.Errorf("%s has owner %d, want %d", h.Name, h.Uid, os.Geteuid())
		}
	}
	if want := []string{".", "file", "link file", "other"}; !slices.Equal(names, want) {
		t.Errorf("entries = %q, want %q", names, want)
	}
}
