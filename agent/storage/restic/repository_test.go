package restic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func repositoryAt(t *testing.T, location string) Repository {
	t.Helper()
	l, err := ParseLocation(location)
	must(t, err)
	r := Repository{Location: l, Password: testutil.ResticPassword, StateDir: t.TempDir()}
	if !l.IsDirectory() {
		r.Credentials = Credentials{testutil.Credentials["AWS_ACCESS_KEY_ID"], testutil.Credentials["AWS_SECRET_ACCESS_KEY"]}
	}
	return r
}

func newRepository(t *testing.T) Repository {
	t.Helper()
	return repositoryAt(t, testutil.ResticRepository(t, t.TempDir()))
}

func expectInit(t *testing.T, r Repository) {
	t.Helper()
	if _, err := r.ID(t.Context()); !errors.Is(err, ErrNoRepository) {
		t.Fatalf("ID before Init: %v, want ErrNoRepository", err)
	}
	must(t, r.Init(t.Context()))
	_, err := r.ID(t.Context())
	must(t, err)
}

// newVolume returns a directory named db with every kind of metadata that this user can set.
func newVolume(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "db")
	tool := filepath.Join(dir, "team", "tool")
	must(t, errors.Join(os.MkdirAll(filepath.Dir(tool), 0o700), os.WriteFile(tool, []byte("program"), 0o600),
		os.Link(tool, filepath.Join(dir, "link")), os.Symlink("/nowhere", filepath.Join(dir, "symlink")), unix.Mkfifo(filepath.Join(dir, "fifo"), 0o640)))
	if os.Geteuid() == 0 {
		const bindService = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
		must(t, errors.Join(os.Chown(dir, 70, 71), os.Chown(filepath.Dir(tool), 1234, 5678), os.Chown(tool, 4321, 5678),
			unix.Setxattr(tool, "security.capability", []byte(bindService), 0)))
	}
	must(t, errors.Join(unix.Chmod(dir, 0o2750), unix.Chmod(filepath.Dir(tool), 0o2775), unix.Chmod(tool, 0o6750)))
	return dir
}

// describe returns a line for each entry of a tree, with all that a restore must keep.
func describe(t *testing.T, dir string) string {
	t.Helper()
	var text strings.Builder
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err = errors.Join(err, unix.Lstat(path, &st)); err != nil {
			return err
		}
		capability := make([]byte, 20)
		unix.Lgetxattr(path, "security.capability", capability)
		content, _ := os.Readlink(path)
		if entry.Type().IsRegular() {
			data, _ := os.ReadFile(path)
			content = string(data)
		}
		fmt.Fprintf(&text, "%s %o %d:%d %d %v %x %q\n", strings.TrimPrefix(path, dir), st.Mode, st.Uid, st.Gid, st.Nlink, st.Mtim, capability, content)
		return nil
	}))
	return text.String()
}

var sample = Snapshot{Key: "db", Cluster: "c1", Series: 7, Copy: 7, At: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Bytes: 7}

func backUp(t *testing.T, r Repository, dir string, s Snapshot) Snapshot {
	t.Helper()
	var err error
	s.ID, err = r.Backup(t.Context(), dir, s)
	must(t, err)
	return s
}

func expectRestore(t *testing.T, r Repository, s Snapshot, original string) {
	t.Helper()
	parent := t.TempDir()
	dir := filepath.Join(parent, "new")
	must(t, os.MkdirAll(filepath.Join(dir+scratchSuffix, targetDir, "db", "from an interrupted restore"), 0o700))
	must(t, r.Restore(t.Context(), s, dir, 0))
	if got, want := describe(t, dir), describe(t, original); got != want {
		t.Errorf("restored:\n%swant:\n%s", got, want)
	}
	if entries, _ := os.ReadDir(parent); len(entries) != 1 {
		t.Errorf("the restore left %v, want only its directory", entries)
	}
}

// serveHelper does what orchd-restore.socket does, for one connection.
func serveHelper(t *testing.T) string {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: filepath.Join(testutil.TempDir(t), "s")})
	must(t, err)
	var served sync.WaitGroup
	served.Go(func() {
		conn, err := l.AcceptUnix()
		if err != nil {
			t.Errorf("the helper was not used: %v", err)
			return
		}
		socket, _ := conn.File()
		conn.Close()
		defer socket.Close()
		if err := ServeHelper(context.Background(), socket); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { l.Close(); served.Wait() })
	return l.Addr().String()
}

func TestDirectoryRepository(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	stored := backUp(t, r, volume, sample)
	r.HelperSocket = serveHelper(t)
	expectRestore(t, r, stored, volume)

	if err := r.Restore(t.Context(), stored, volume, 0); err == nil {
		t.Error("Restore wrote into a directory that has files")
	}
	r.HelperSocket = ""
	dir := filepath.Join(t.TempDir(), "new")
	if err := r.Restore(t.Context(), stored, dir, 1<<62); err == nil || !strings.Contains(err.Error(), "free space") || exists(dir) {
		t.Errorf("Restore on a full disk: %v, want an error and no directory", err)
	}
	expectInit(t, repositoryAt(t, t.TempDir()))
	if err := r.Init(t.Context()); err == nil {
		t.Error("Init overwrote a repository")
	}
	r.Password = "another"
	if _, err := r.List(t.Context(), "db"); !errors.Is(err, ErrPassword) {
		t.Errorf("List with a wrong password: %v, want ErrPassword", err)
	}
}

func TestBucketRepository(t *testing.T) {
	url, bucket := testutil.S3(t)
	testutil.ResticRepository(t, filepath.Join(bucket, "orch"))
	expectInit(t, repositoryAt(t, url+"&prefix=new"))
	r, volume := repositoryAt(t, url+"&prefix=orch"), newVolume(t)
	first := backUp(t, r, volume, sample)
	must(t, os.WriteFile(filepath.Join(volume, "more"), []byte("data"), 0o600))
	second := sample
	second.Copy, second.At, second.Dump = 8, sample.At.Add(time.Hour), true
	second = backUp(t, r, volume, second)
	must(t, errors.Join(r.Forget(t.Context(), []string{first.ID}), r.Prune(t.Context())))

	list, err := r.List(t.Context(), "db")
	must(t, err)
	for i := range list {
		list[i].ID = list[i].ID[:ShortID]
	}
	if !slices.Equal(list, []Snapshot{second}) {
		t.Fatalf("List = %+v, want %+v", list, second)
	}
	expectRestore(t, r, second, volume)

	// Without a region, newer releases of restic keep retrying this.
	r.Credentials.SecretAccessKey, r.Location.Region = "wrong", ""
	if _, err := r.ID(t.Context()); err == nil || errors.Is(err, ErrNoRepository) || !strings.Contains(err.Error(), "signature") {
		t.Errorf("ID with a wrong key: %v, want the server's reason", err)
	}
}

func TestSnapshotWithADeviceNodeIsNotRestored(t *testing.T) {
	t.Parallel()
	volume := newVolume(t)
	if err := unix.Mknod(filepath.Join(volume, "null"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))); err != nil {
		testutil.Missing(t, "needs root")
	}
	r, dir := newRepository(t), filepath.Join(t.TempDir(), "new")
	if err := r.Restore(t.Context(), backUp(t, r, volume, sample), dir, 0); err == nil || !strings.Contains(err.Error(), "device node") || exists(dir) {
		t.Errorf("Restore: %v, want an error about the device node and no directory", err)
	}
}

func TestDocumentedRestoreWithResticAlone(t *testing.T) {
	t.Parallel()
	r, volume, work := newRepository(t), newVolume(t), t.TempDir()
	backUp(t, r, volume, sample)
	other := sample
	other.Key, other.At = "db.2", sample.At.Add(time.Hour)
	must(t, errors.Join(os.Mkdir(volume+".2", 0o700), os.WriteFile(filepath.Join(work, "password.txt"), []byte(r.Password+"\n"), 0o600)))
	backUp(t, r, volume+".2", other)

	page, err := os.ReadFile("../../../docs/backups.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Restore with restic alone\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var script string
	for line := range strings.Lines(section) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			script += command
		}
	}
	before, rest, found := strings.Cut(script, "RESTIC_REPOSITORY=")
	if !found {
		t.Fatalf("the documented commands set no repository:\n%s", script)
	}
	_, after, _ := strings.Cut(rest, "\n")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", before+"RESTIC_REPOSITORY="+r.Location.Address+"\n"+after)
	cmd.Dir, cmd.Env = work, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + work}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s%v\n%s", script, err, out)
	}
	if got, want := describe(t, filepath.Join(work, "restored", "db")), describe(t, volume); got != want {
		t.Errorf("restored:\n%swant:\n%s", got, want)
	}
}

func TestDirectoryChecks(t *testing.T) {
	here, elsewhere := filepath.Join(t.TempDir(), "new"), t.TempDir()
	probe, err := WriteProbe(here)
	must(t, errors.Join(err, CheckDirectory(here, probe)))
	if err := CheckDirectory(elsewhere, probe); !errors.Is(err, ErrNotShared) {
		t.Errorf("CheckDirectory of another directory: %v, want ErrNotShared", err)
	}
	must(t, os.WriteFile(filepath.Join(elsewhere, "photo.jpg"), nil, 0o600))
	if _, err := WriteProbe(elsewhere); err == nil {
		t.Error("WriteProbe accepted a directory with other files")
	}
}

func TestMissingRestic(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, versionErr := Installed(t.Context())
	_, err := Repository{StateDir: t.TempDir()}.ID(t.Context())
	if !errors.Is(versionErr, ErrNotInstalled) || !errors.Is(err, ErrNotInstalled) {
		t.Errorf("errors = %v and %v, want ErrNotInstalled", versionErr, err)
	}
}
