package agent

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm/appspec"
)

func (tn *testNode) importTree(volume string) {
	tn.t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range []tar.Header{
		{Name: "file", Mode: 0o640, Size: 3},
		{Name: "d", Typeflag: tar.TypeDir, Mode: 0o1750},
		{Name: "d/-a [1]*", Mode: 0o755, Size: 2},
		{Name: "d/empty", Typeflag: tar.TypeDir, Mode: 0o700},
		{Name: "d/up", Typeflag: tar.TypeSymlink, Linkname: "../..", Mode: 0o777},
	} {
		h.Uid, h.Gid, h.ModTime = os.Getuid(), os.Getgid(), time.Unix(1_700_000_000, 0)
		if err := w.WriteHeader(&h); err != nil {
			tn.t.Fatal(err)
		}
		w.Write([]byte("abc")[:h.Size])
	}
	w.Close()
	tn.waitFor("the volume is imported", func(ctx context.Context) error {
		_, err := tn.ImportVolume(ctx, volume, api.ImportOptions{Node: tn.cfg.NodeID, Replace: true}, bytes.NewReader(archive.Bytes()))
		return err
	})
}

// listFiles describes each entry that DownloadFiles sends of the volume db, or else its error.
func (tn *testNode) listFiles(from string, paths ...string) string {
	var archive bytes.Buffer
	if err := tn.DownloadFiles(tn.t.Context(), "db", from, paths, &archive); err != nil {
		return err.Error()
	}
	var entries []string
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if err != nil {
			slices.Sort(entries)
			return strings.Join(entries, " ")
		}
		content, _ := io.ReadAll(r)
		if name := path.Clean(h.Name); name != "db" && h.ModTime.Unix() != 1_700_000_000 {
			tn.t.Errorf("%s from %s has the time %v, want that of the import", name, from, h.ModTime)
		}
		entries = append(entries, fmt.Sprintf("%s:%o:%s%s", path.Clean(h.Name), h.Mode&0o7777, content, h.Linkname))
	}
}

func TestFilesFromStandbyCopyAndRepository(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, "n1", "n2")
	owner := nodes[1]
	owner.initBackups(existingRepository(t), "")
	owner.importTree("db")
	owner.declareBackup("db", "2")
	backup := owner.waitForBackups(1, "")[0].ID
	if err := owner.DownloadDump(t.Context(), "db", "", io.Discard); !strings.Contains(fmt.Sprint(err), "holds files, not a dump") {
		t.Errorf("dump of a copy of files: %v, want a refusal", err)
	}
	const missing = "relative to the top of the volume"
	for _, from := range []string{api.FromStandby, backup} {
		for paths, want := range map[string]string{
			"/file,d/":               "d/-a [1]*:755:ab d/empty:700: d/up:777:../.. d:1750: file:640:abc",
			"d/up,d/empty,d/-a [1]*": "-a [1]*:755:ab empty:700: up:777:../..",
			"/":                      "db/d/up:777:../.. db/d:1750: db/file:640:abc db:",
			"file,data/x":            missing,
			"d/up/db":                missing,
			"../db":                  "without '..'",
		} {
			if got := owner.listFiles(from, strings.Split(paths, ",")...); !strings.Contains(got, want) || strings.HasSuffix(paths, "d/") && got != want {
				t.Errorf("%s from %s = %s, want %s", paths, from, got, want)
			}
		}
	}
}

func TestRestoredClusterDefaultsToItsOwnCopies(t *testing.T) {
	t.Parallel()
	request, old := existingRepository(t), startCluster(t, "n1")[0]
	old.initBackups(request, "")
	old.importOneFile("db")
	spec := appspec.Spec{Name: "db", Project: "shop", Image: "none", Private: true, Scale: appspec.Scale{Min: 1, Max: 1}}.WithDefaults()
	spec.Volumes = []appspec.Volume{{Name: "db", Target: "/data", Scope: appspec.ScopeCluster,
		Backup: &appspec.Backup{}}}
	apply := func(tn *testNode) {
		if err := tn.Apply(t.Context(), spec, api.ApplyOptions{Stopped: true}); err != nil {
			t.Fatal(err)
		}
	}
	apply(old)
	first := old.waitForBackups(1, "")[0].ID

	fresh := startCluster(t, "n1")[0]
	fresh.initBackups(request, "")
	fresh.wantRestored(fresh.restoreVolume(api.RestoreRequest{}))
	if owners, err := fresh.Owners(t.Context()); err != nil || owners.Restored["db"] != "shop" {
		t.Errorf("owners = %+v, %v; want db restored for project shop", owners, err)
	}
	apply(fresh)
	fresh.waitForBackups(2, first)
	if plan, err := fresh.RestoreVolume(t.Context(), "db", api.RestoreRequest{Dry: true}); err != nil || plan.Volumes[0].From.Copy == 0 {
		t.Errorf("plan = %+v, %v; want the standby copy", plan, err)
	}
	// The first cluster's volume did not come from a backup, so it might be an empty one.
	if _, err := old.RestoreVolume(t.Context(), "db", api.RestoreRequest{Dry: true}); !strings.Contains(fmt.Sprint(err), "--from ID") {
		t.Errorf("restore in the first cluster: %v, want a choice", err)
	}
}
