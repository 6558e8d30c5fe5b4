package volumecopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// testingT is what *testing.T and *rapid.T have in common.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

func must(t testingT, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("unexpected error: %v", err)
	}
}

func requireRoot(t testing.TB) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "needs root")
	}
}

// mountTmpfs mounts a file system of the test's own, which also keeps its syncs short.
func mountTmpfs(t testing.TB, options string) string {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
		testutil.Missing(t, "cannot mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

func randomBytes(seed uint64, n int) []byte {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	data := make([]byte, n)
	rand.NewChaCha8(key).Read(data)
	return data
}

func writeAt(t testingT, name string, offset int64, data []byte) {
	t.Helper()
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	defer file.Close()
	_, err = file.WriteAt(data, offset)
	must(t, err)
}

// describeTree describes each entry that a copy must keep. It shares no code with the package.
func describeTree(t testingT, dir string) map[string]string {
	t.Helper()
	entries, firstNames := map[string]string{}, map[uint64]string{}
	var visit func(parent *os.File, name, full string)
	visit = func(parent *os.File, name, full string) {
		at := fmt.Sprintf("/proc/self/fd/%d/%s", parent.Fd(), name)
		info, err := os.Lstat(at)
		must(t, err)
		if info.Mode()&(os.ModeSocket|os.ModeDevice) != 0 {
			return
		}
		st := info.Sys().(*syscall.Stat_t)
		if firstNames[st.Ino] == "" {
			firstNames[st.Ino] = full
		}
		entries[full] = fmt.Sprintf("%v %d:%d mtime=%v inode=%q xattrs=%q %s",
			info.Mode(), st.Uid, st.Gid, st.Mtim, firstNames[st.Ino], describeXattrs(t, at), describeContent(t, at, info))
		if info.IsDir() {
			child, err := os.Open(at)
			must(t, err)
			defer child.Close()
			names, err := child.Readdirnames(0)
			must(t, err)
			for _, name := range slices.Sorted(slices.Values(names)) {
				visit(child, name, path.Join(full, name))
			}
		}
	}
	root, err := os.Open(dir)
	must(t, err)
	defer root.Close()
	visit(root, ".", ".")
	return entries
}

func describeXattrs(t testingT, name string) (all []string) {
	buf := make([]byte, 8192)
	n, err := unix.Llistxattr(name, buf)
	must(t, err)
	for _, key := range strings.FieldsFunc(string(buf[:n]), func(r rune) bool { return r == 0 }) {
		n, err := unix.Lgetxattr(name, key, buf)
		must(t, err)
		all = append(all, key+"="+string(buf[:n]))
	}
	slices.Sort(all)
	return all
}

func describeContent(t testingT, name string, info os.FileInfo) string {
	switch {
	case info.Mode().IsRegular():
		data, err := os.ReadFile(name)
		must(t, err)
		return fmt.Sprintf("size=%d sha256=%x", len(data), sha256.Sum256(data))
	case info.Mode()&os.ModeSymlink != 0:
		target, err := os.Readlink(name)
		must(t, err)
		return "-> " + target
	}
	return ""
}

func requireSameTree(t testingT, source, copied string) {
	t.Helper()
	want, got := describeTree(t, source), describeTree(t, copied)
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if got[name] != want[name] {
			t.Fatalf("%q differs:\n  copy:   %s\n  source: %s", name, got[name], want[name])
		}
	}
}

const (
	// netBindCapability is cap_net_bind_service=ep.
	netBindCapability = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	// sampleACL is user::rwx, user:70:r--, group::r-x, mask::r-x, other::---.
	sampleACL = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x04\x00\x46\x00\x00\x00" +
		"\x04\x00\x05\x00\xff\xff\xff\xff\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	sparseSize = 8<<20 + 17
)

// fillWithEverything creates one of each kind of entry and metadata.
func fillWithEverything(t testing.TB, dir string) {
	requireRoot(t)
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"empty dir", "shared", "tmp", "read-only"} {
		must(t, os.Mkdir(at(name), 0o755))
	}
	for i, name := range []string{"empty", "setuid", "capable", "shared/a", "read-only/b", "new\nline", "\xff\xfe", "-", strings.Repeat("n", 255)} {
		writeAt(t, at(name), 0, randomBytes(uint64(i), i*30_000))
	}
	writeAt(t, at("sparse"), 1<<20, []byte("middle"))
	writeAt(t, at("sparse"), 3<<20+pageSize, randomBytes(1, 3*pageSize))
	must(t, os.Truncate(at("sparse"), sparseSize))
	must(t, os.Symlink("/etc/passwd", at("absolute")))
	must(t, os.Symlink(strings.Repeat("../", 50)+"\xff", at("shared/dangling")))
	must(t, unix.Mkfifo(at("fifo"), 0o640))
	must(t, os.Link(at("shared/a"), at("tmp/a")))
	must(t, os.Link(at("shared/a"), at("a")))
	must(t, os.Link(at("absolute"), at("tmp/absolute")))
	for i, name := range []string{".", "setuid", "capable", "shared", "absolute", "fifo"} {
		must(t, os.Lchown(at(name), 70+i, 3_000_000+i))
	}
	for name, mode := range map[string]uint32{".": 0o2750, "setuid": 0o6755, "shared": 0o2775, "tmp": 0o1777, "read-only": 0o555, "empty": 0} {
		must(t, unix.Chmod(at(name), mode))
	}
	for _, x := range [][3]string{
		{".", "user.root", "yes"}, {"a", "user.a=b%3D", "\x00\xff\n"}, {"capable", "security.capability", netBindCapability},
		{"shared", "system.posix_acl_default", sampleACL}, {"-", "system.posix_acl_access", sampleACL}, {"-", "user.empty", ""},
	} {
		must(t, unix.Setxattr(at(x[0]), x[1], []byte(x[2]), 0))
	}
	must(t, os.Chtimes(at("empty"), time.Time{}, time.Unix(-1000, 5)))
}

// fillDeeply creates a file whose path is longer than PATH_MAX.
func fillDeeply(t testing.TB, dir string) {
	root, err := os.OpenRoot(dir)
	must(t, err)
	defer root.Close()
	deep := strings.Repeat(strings.Repeat("d", 50)+"/", 100)
	must(t, root.MkdirAll(deep, 0o755))
	must(t, root.WriteFile(deep+"file", []byte("deep"), 0o644))
	must(t, root.Link(deep+"file", "shallow"))
}

func allocatedBytes(t testingT, name string) int64 {
	var st unix.Stat_t
	must(t, unix.Stat(name, &st))
	return st.Blocks * 512
}

// testCopy is a source directory and the place of its copy.
type testCopy struct {
	source, target string
	options        ReceiveOptions
	// wrap, if set, replaces the receiver's end of the stream.
	wrap func(net.Conn) io.ReadWriteCloser
	// settle, if set, replaces settleTime.
	settle time.Duration
	copier Copier
}

func newTestCopy(t testing.TB) *testCopy { return newTestCopyIn(t.TempDir(), t.TempDir()) }

func newTestCopyIn(source, parent string) *testCopy {
	return &testCopy{source: source, target: filepath.Join(parent, "copy"), options: ReceiveOptions{StateDir: filepath.Join(parent, "state")}}
}

type roundResult struct {
	sent, received      Stats
	sendErr, receiveErr error
}

func (c *testCopy) tryRound(ctx context.Context, final bool) (r roundResult) {
	sourceEnd, targetEnd := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if c.settle == 0 {
			r.sent, r.sendErr = c.copier.Send(ctx, sourceEnd, c.source)
			return
		}
		root, _ := openRoot(c.source)
		defer root.Close()
		r.sent, r.sendErr = send(ctx, sourceEnd, root, c.settle, SendHooks{})
	}()
	var conn io.ReadWriteCloser = targetEnd
	if c.wrap != nil {
		conn = c.wrap(targetEnd)
	}
	options := c.options
	options.Final = final
	r.received, r.receiveErr = c.copier.Receive(ctx, conn, c.target, options)
	<-done
	return r
}

// round runs a round that must succeed, and after a final one compares the trees.
func (c *testCopy) round(t testingT, final bool) Stats {
	t.Helper()
	r := c.tryRound(context.Background(), final)
	if r.sendErr != nil || r.receiveErr != nil {
		t.Fatalf("Send: %v; Receive: %v; want no errors", r.sendErr, r.receiveErr)
	}
	if r.sent.Files != r.received.Files || r.sent.Bytes != r.received.Bytes {
		t.Fatalf("Send counted %+v and Receive %+v, want the same files and bytes", r.sent, r.received)
	}
	if final {
		requireSameTree(t, c.source, c.target)
	}
	return r.received
}

// afterReading calls act once, when the receiver has read exactly n bytes.
func afterReading(n int, act func(net.Conn)) func(net.Conn) io.ReadWriteCloser {
	return func(conn net.Conn) io.ReadWriteCloser {
		read := func(p []byte) (int, error) {
			if n == 0 {
				act(conn)
			}
			if n > 0 {
				p = p[:min(n, len(p))]
			}
			got, err := conn.Read(p)
			n -= got
			return got, err
		}
		return duplex{readerFunc(read), conn, conn}
	}
}

type duplex struct {
	io.Reader
	io.Writer
	io.Closer
}

func requireEmpty(t testingT, dir string) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Fatalf("%s contains %v (error %v), want nothing", dir, entries, err)
	}
}

func export(t testingT, dir string) []byte {
	t.Helper()
	var archive bytes.Buffer
	_, err := Copier{}.Export(context.Background(), &archive, dir)
	must(t, err)
	return archive.Bytes()
}
