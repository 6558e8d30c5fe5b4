package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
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
		cmd := &cobra.Command{}
		cmd.Flags().Bool("yes", false, "")
		addImportFlags(cmd)
		if err := cmd.ParseFlags([]string{c.flag}); err != nil {
			t.Fatal(err)
		}
		wanted, err := (&app{Session: cli.Session{Stderr: io.Discard}}).chooseImport(cmd, []compose.LocalDirectory{{Name: "./data"}}, c.dry)
		if wanted != c.wanted || (err != nil) != c.refused {
			t.Errorf("%+v: import = %v, error = %v", c, wanted, err)
		}
	}
}

func TestDirectoriesAreImportedOnceAndBesideTheirGroup(t *testing.T) {
	specs := []fsm.Spec{
		{Volumes: []fsm.Volume{{Name: "shop-new"}, {Name: "shared"}}, Separated: fsm.Separated{Volumes: map[string]string{"new": "shop-new"}}},
		{Volumes: []fsm.Volume{{Name: "shared"}, {Name: "old"}}},
	}
	var stderr strings.Builder
	dirs := []compose.LocalDirectory{{Volume: "new"}, {Volume: "old"}, {Volume: "unmounted"}}
	pending := (&app{Session: cli.Session{Stderr: &stderr}}).pendingImports(dirs, specs, []api.VolumeInfo{{Name: "new"}, {Name: "old"}})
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
		os.Symlink("file", filepath.Join(dir, "link")), writeDirectory(&archive, dir, []string{filepath.Join(dir, "other")})); err != nil {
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

func TestDeclinedApplyImportsNothing(t *testing.T) {
	c := newVolumeCluster(t)
	writeTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1'}}")
	mustRun(t, "apply")
	if err := os.Mkdir("data", 0o755); err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, "data/PG_VERSION", "17")
	writeTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1', volumes: ['./data:/var/lib/db']}}")
	out, err := c.withInput([]byte("n\n"), "apply --import-data")
	if volumes := c.View().Volumes; err == nil || len(volumes) > 0 {
		t.Fatalf("declined apply: error = %v, volumes = %+v; want an error and no volume\n%s", err, volumes, out)
	}
	wantOutput(t, "apply --import-data --yes", "new, with the files of ./data", "imported ./data")
	if v := c.View().Volumes[0]; c.readFile(v.Node, v.Key, "PG_VERSION") != "17" {
		t.Errorf("volume %+v lacks the directory's file", v)
	}
}
