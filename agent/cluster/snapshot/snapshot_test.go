package snapshot

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const clusterID = "0123456789abcdef0123456789abcdef"

// testState returns a small but real state.
func testState(t testing.TB) *fsm.State {
	t.Helper()
	s := fsm.NewStore()
	for i, c := range []fsm.Command{
		fsm.InitCluster{ClusterID: clusterID},
		fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "10.0.0.1", RaftAddr: "10.0.0.1:7481", APIAddr: "10.0.0.1:7480"}},
		fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()},
		fsm.Place{Service: "acts", Number: 1, Node: "n1", Port: 8000},
	} {
		data, err := fsm.Encode(1000, c)
		if err != nil {
			t.Fatal(err)
		}
		if err, refused := s.Apply(uint64(i+1), 1, data).(error); refused {
			t.Fatal(err)
		}
	}
	return s.View()
}

func snapshotFile(t testing.TB, at time.Time) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := Write(&b, testState(t), "n1", "v1", at); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestRoundTrip(t *testing.T) {
	at := time.Date(2026, 11, 23, 1, 2, 3, 4, time.UTC)
	m, v, err := Read(bytes.NewReader(snapshotFile(t, at)))
	if err != nil {
		t.Fatal(err)
	}
	if want := (Meta{Format: 1, ClusterID: clusterID, Node: "n1", Version: "v1", Term: 1, Index: 4, TakenAt: at.Truncate(time.Second)}); m != want {
		t.Errorf("meta %+v, want %+v", m, want)
	}
	var a, b bytes.Buffer
	if err := errors.Join(fsm.WriteSnapshot(&a, v), fsm.WriteSnapshot(&b, testState(t))); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(a.Bytes(), b.Bytes()) {
		t.Error("the state changed in the round trip")
	}
}

// Any truncation or change is rejected, except in the padding that tar ignores.
func TestCorruptFilesAreRejected(t *testing.T) {
	data := snapshotFile(t, time.Unix(1, 0))
	_, want, err := Read(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	var good bytes.Buffer
	if err := fsm.WriteSnapshot(&good, want); err != nil {
		t.Fatal(err)
	}
	for i := range data {
		damaged := bytes.Clone(data)
		damaged[i] ^= 0x10
		_, v, err := Read(bytes.NewReader(damaged))
		if err == nil {
			var b bytes.Buffer
			if err := fsm.WriteSnapshot(&b, v); err != nil || !bytes.Equal(b.Bytes(), good.Bytes()) {
				t.Fatalf("byte %d changed, and a different state was read", i)
			}
		} else if !errors.Is(err, ErrArchive) {
			t.Fatalf("byte %d changed: %v", i, err)
		}
	}
	for n := 0; n < len(data)-1536; n += 97 { // tar ends with up to three blocks of zeroes
		if _, _, err := Read(bytes.NewReader(data[:n])); !errors.Is(err, ErrArchive) {
			t.Fatalf("truncated to %d of %d bytes: %v, want ErrArchive", n, len(data), err)
		}
	}
}

func TestForeignFilesAreRejected(t *testing.T) {
	pack := func(files ...string) []byte {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for i := 0; i < len(files); i += 2 {
			if err := w.WriteHeader(&tar.Header{Name: files[i], Mode: 0o600, Size: int64(len(files[i+1]))}); err != nil {
				t.Fatal(err)
			}
			io.WriteString(w, files[i+1])
		}
		w.Close()
		return b.Bytes()
	}
	newer := `{"format": 2, "version": "v9"}`
	for name, c := range map[string]struct {
		file     []byte
		wantText string
	}{
		"empty":           {nil, "missing meta.json"},
		"text":            {[]byte(strings.Repeat("hello ", 200)), ""},
		"another tar":     {pack("passwd", "x"), `"passwd"`},
		"twice":           {pack(metaFile, "{}", metaFile, "{}"), metaFile},
		"a newer release": {pack(metaFile, newer, stateFile, "x", sumsFile, sumLine(metaFile, []byte(newer))+sumLine(stateFile, []byte("x"))), "use the release that wrote it (v9)"},
	} {
		if _, _, err := Read(bytes.NewReader(c.file)); !errors.Is(err, ErrArchive) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(snapshotFile(f, time.Unix(1, 0)))
	f.Add([]byte("meta.json"))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, v, err := Read(bytes.NewReader(b))
		if err == nil && (v == nil || m.Format != Format) {
			t.Errorf("accepted %+v, %v", m, v)
		}
	})
}

func TestPruneKeepsNewestFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "snapshots")
	kept := testPrune(t, dir)
	for name, mode := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, kept[0]): 0o600} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != mode {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
}

// testPrune writes five snapshots and some unrelated files to an empty destination, prunes all but
// the newest two snapshots, and returns their names.
func testPrune(t *testing.T, to string) []string {
	t.Helper()
	dest, err := OpenDestination(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	if at, err := dest.Newest(t.Context(), clusterID, start.Add(5*time.Hour)); err != nil || !at.IsZero() {
		t.Errorf("Newest in an empty destination = %v, %v; want the zero time", at, err)
	}
	for i := range 5 {
		m := Meta{ClusterID: clusterID, TakenAt: start.Add(time.Duration(i) * time.Hour), Index: uint64(100 - i)} // the order follows the time, not the index
		if err := dest.Put(t.Context(), m.Name(), []byte(m.Name())); err != nil {
			t.Fatal(err)
		}
	}
	foreign := []string{"orch-ff-20250101T000000Z-1.snap", "orch-" + clusterID + "-notes.txt", "mine.snap"}
	for _, name := range foreign {
		if err := dest.store.Put(t.Context(), name, "", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := dest.Prune(t.Context(), clusterID, 2, start.Add(5*time.Hour)); err != nil {
		t.Fatal(err)
	}
	names, err := dest.List(t.Context(), clusterID, start.Add(5*time.Hour))
	if err != nil || len(names) != 2 || !strings.Contains(names[0], "T030000Z-97") || !strings.Contains(names[1], "T040000Z-96") {
		t.Fatalf("kept %v, %v", names, err)
	}
	for _, name := range names {
		if b, err := dest.Read(t.Context(), name); err != nil || string(b) != name {
			t.Errorf("%s holds %q, %v", name, b, err)
		}
	}
	if at, err := dest.Newest(t.Context(), clusterID, start.Add(5*time.Hour)); err != nil || !at.Equal(start.Add(4*time.Hour)) {
		t.Errorf("newest %v, %v", at, err)
	}
	for _, name := range foreign {
		if _, err := dest.Read(t.Context(), name); err != nil {
			t.Errorf("the unrelated file %s was deleted: %v", name, err)
		}
	}
	return names
}

// TestFilesArePrivateFromCreation checks that a file is created with its final mode, whatever the
// umask, rather than changed afterwards.
func TestFilesArePrivateFromCreation(t *testing.T) {
	defer unix.Umask(unix.Umask(0))
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	leftover := filepath.Join(dir, ".orch-ff-20250101T000000Z-1.snap-123.tmp")
	if err := os.WriteFile(leftover, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	watch, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(watch)
	if _, err := unix.InotifyAddWatch(watch, dir, unix.IN_ATTRIB|unix.IN_CREATE); err != nil {
		t.Fatal(err)
	}
	dest, err := OpenDestination(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	m := Meta{ClusterID: clusterID, TakenAt: time.Now(), Index: 7}
	if err := dest.Put(t.Context(), m.Name(), []byte("secret")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(dir, m.Name())); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat = %v, %v; want mode 0600", info, err)
	}
	if _, err := os.Stat(leftover); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the leftover temporary file was not removed: %v", err)
	}
	buf, events := make([]byte, 4096), 0
	n, err := unix.Read(watch, buf)
	if err != nil {
		t.Fatal(err)
	}
	for e := buf[:n]; len(e) >= unix.SizeofInotifyEvent; {
		mask, length := binary.NativeEndian.Uint32(e[4:]), binary.NativeEndian.Uint32(e[12:])
		if mask&unix.IN_ATTRIB != 0 {
			t.Errorf("the mode of %s was changed", e[unix.SizeofInotifyEvent:][:length])
		}
		events++
		e = e[unix.SizeofInotifyEvent+length:]
	}
	if events == 0 {
		t.Error("no file was created")
	}
	if err := os.Chmod(dir, 0o770); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDestination(t.Context(), dir); !errors.Is(err, ErrInvalidDestination) ||
		!strings.Contains(err.Error(), "chmod go-w "+dir) {
		t.Errorf("group-writable directory: %v, want a chmod hint", err)
	}
}

// A directory's owner could replace the files in it.
func TestDirectoryOfAnotherUserIsRejected(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "changing a directory's owner needs root")
	}
	for _, mode := range []os.FileMode{0o700, 0o777 | os.ModeSticky} {
		dir := t.TempDir()
		if err := errors.Join(os.Chmod(dir, mode), os.Chown(dir, 65534, 0)); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenDestination(t.Context(), dir); !errors.Is(err, ErrInvalidDestination) ||
			!strings.Contains(err.Error(), "chown 0 "+dir) {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

func TestInvalidDestinationsAreRejected(t *testing.T) {
	for _, to := range []string{"", "snapshots", "../x", "s3://", "ftp://h/x", "s3://key:secret@bucket", "file:///tmp"} {
		if _, err := OpenDestination(t.Context(), to); !errors.Is(err, ErrInvalidDestination) ||
			!strings.Contains(err.Error(), "absolute path") {
			t.Errorf("%q: %v", to, err)
		}
	}
}

type fakeSource struct {
	isLeader atomic.Bool
	v        *fsm.State
}

func (s *fakeSource) IsLeader() bool                           { return s.isLeader.Load() }
func (s *fakeSource) View(context.Context) (*fsm.State, error) { return s.v, nil }

func listSnapshots(t *testing.T, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.snap"))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func newTestSchedule(n *fakeSource, to string) *Schedule {
	return NewSchedule(Config{To: to, Every: time.Hour, Keep: 3, Node: "n1", Version: "v1", Logger: slog.New(slog.DiscardHandler)}, n)
}
