package agent

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/cluster/consensus"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// releaseFixture is a data directory of the first release: a snapshot, later log entries, and the
// state that they produce.
const releaseFixture = "testdata/release-1"

func TestReadsTheDataDirOfARelease(t *testing.T) {
	dir := t.TempDir()
	copyPrivately(t, filepath.Join(dir, "raft"), os.DirFS(releaseFixture))
	want, err := os.ReadFile(filepath.Join(releaseFixture, "state.golden"))
	if err != nil {
		t.Fatal(err)
	}
	store := fsm.NewStore()
	node := openLog(t, filepath.Join(dir, "raft"), store)
	testutil.WaitFor(t, "the log is applied", func() bool {
		if err := store.Fatal(); err != nil {
			t.Fatal(err)
		}
		return store.View().Applied >= wantIndex(t, want)
	})
	closeLog(t, node)
	if got := stateBytes(t, store.View()); !bytes.Equal(got, want) {
		t.Errorf("state =\n%s\nwant\n%s", got, want)
	}
}

// recordedResponses are what the services of scripts/run/record-release serve: two variables, and a file of their volume.
var recordedResponses = map[string]string{
	"gallery": "two recorded-secret a photo",
	"shop":    "compose recorded-default a photo",
}

// forEachRecordedRelease passes a directory with the data and the volumes of a release's node, and its state.
func forEachRecordedRelease(t *testing.T, test func(t *testing.T, dir string, state []byte)) {
	recordings, err := filepath.Glob("testdata/releases/*.zip")
	if err != nil || len(recordings) == 0 {
		t.Fatalf("recordings = %v, %v; want one for each release", recordings, err)
	}

	for _, recording := range recordings {
		t.Run(filepath.Base(recording), func(t *testing.T) {
			t.Parallel()
			archive, err := zip.OpenReader(recording)
			if err != nil {
				t.Fatal(err)
			}
			defer archive.Close()

			dir := testutil.TempDir(t)
			copyPrivately(t, dir, archive)
			state, err := os.ReadFile(filepath.Join(dir, "state.bin"))
			if err != nil {
				t.Fatal(err)
			}
			test(t, dir, state)
		})
	}
}

func TestLogOfEachReleaseGivesItsState(t *testing.T) {
	forEachRecordedRelease(t, func(t *testing.T, dir string, want []byte) {
		index := wantIndex(t, want)
		if snapshot := snapshotIndex(t, dir); snapshot >= index {
			t.Errorf("the snapshot ends at index %d, want later entries up to %d", snapshot, index)
		}

		store := fsm.NewStore()
		node := openLog(t, filepath.Join(dir, "data"), store)
		defer closeLog(t, node)

		testutil.WaitFor(t, "the log is applied", func() bool {
			if err := store.Fatal(); err != nil {
				t.Fatal(err)
			}
			return store.View().Applied >= index
		})
		if got := stateBytes(t, store.View()); !bytes.Equal(got, want) {
			t.Errorf("state =\n%s\nwant\n%s", got, want)
		}
	})
}

func snapshotIndex(t *testing.T, dir string) uint64 {
	t.Helper()
	snapshots, err := filepath.Glob(filepath.Join(dir, "data", "snapshots", "*", "state.bin"))
	if err != nil || len(snapshots) != 1 {
		t.Fatalf("snapshots = %v, %v; want one", snapshots, err)
	}

	state, err := os.ReadFile(snapshots[0])
	if err != nil {
		t.Fatal(err)
	}
	return wantIndex(t, state)
}

func TestNodeOfEachReleaseServesItsSecretsAndVolumes(t *testing.T) {
	forEachRecordedRelease(t, func(t *testing.T, dir string, encoded []byte) {
		recorded, err := fsm.ReadSnapshot(bytes.NewReader(encoded))
		if err != nil {
			t.Fatal(err)
		}
		site, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}

		n := startNode(t, "n1", nextLoopback(), func(c *Config) {
			c.DataDir, c.VolumeDir = filepath.Join(dir, "data"), filepath.Join(dir, "volumes")
			c.ProcessImages = map[string]string{testutil.RecordedSite: site}
		})
		t.Cleanup(func() {
			n.stop()
			if _, _, err := Purge(context.Background(), n.runConfig()); err != nil {
				t.Error(err)
			}
		})

		if _, ok := recorded.Service("gallery"); !ok {
			t.Fatalf("services = %+v, want gallery among them", recorded.Services)
		}
		n.timeout = 4 * testTimeout
		for _, service := range recorded.Services {
			route := service.Spec.Routes[0]
			n.waitFor("the response of "+route, func(ctx context.Context) error {
				return expectResponse(ctx, "http://"+n.cfg.ProxyAddr+route, recordedResponses[route[1:]])
			})
		}
	})
}

func expectResponse(ctx context.Context, url, want string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	got, err := io.ReadAll(resp.Body)
	if err != nil || string(got) != want {
		return fmt.Errorf("response = %q, %v; want %q", got, err, want)
	}
	return nil
}

// copyPrivately copies a fixture, which has no file modes, with those of a data directory.
func copyPrivately(t *testing.T, dir string, fixture fs.FS) {
	t.Helper()
	if err := os.CopyFS(dir, fixture); err != nil {
		t.Fatal(err)
	}

	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func openLog(t *testing.T, dir string, store *fsm.Store) *consensus.Node {
	t.Helper()
	timings, err := consensus.Profile("lan")
	if err != nil {
		t.Fatal(err)
	}

	cfg := consensus.Config{ID: "n1", Addr: "127.0.0.1:0", Dir: dir, Timings: timings, VerifyCommand: fsm.VerifyChecksum}
	n, err := consensus.Open(cfg, store)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func closeLog(t *testing.T, n *consensus.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Error(err)
	}
}

func stateBytes(t *testing.T, v *fsm.State) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := fsm.WriteSnapshot(&b, v); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func wantIndex(t *testing.T, golden []byte) uint64 {
	t.Helper()
	v, err := fsm.ReadSnapshot(bytes.NewReader(golden))
	if err != nil {
		t.Fatal(err)
	}
	return v.Applied
}
