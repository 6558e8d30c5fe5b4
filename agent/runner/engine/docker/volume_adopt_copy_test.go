package docker

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// The containerd image store forgets an image as soon as a new build takes its only tag, and
// 'docker rmi -f' does that in every store.
func TestAdoptionDoesNotNeedTheImage(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	s := b.rowSpec(t, "1", "/store")
	old := s
	old.Image = importVolumeImage(t, "USER app", "VOLUME /store/data", "LABEL release=old")
	c := b.serveAsEarlierRelease(t, old)
	anonymous := anonymousVolume(t, c, "/store/data")
	writeInContainer(t, old, "/store/data/note", "before")
	b.KillExternally(t, c)
	dockerCLI(t, "rmi", "-f", old.Image)

	b.serve(t, s)
	wantInContainer(t, s, "/store/data/note", "before")
	enginetest.WantOwner(t, b.path("data"), "1000:2000 700")
	wantDockerVolume(t, anonymous, false)
	// Other tests on this engine have helper images too, for a moment.
	testutil.WaitFor(t, "no helper image is left", func() bool {
		return dockerCLI(t, "images", "-aq", "-f", "label="+helperImageLabel, "-f", "since="+b.Image) == ""
	})
}

// The original is deleted after dockerd has copied it, so the copy must be exact on every engine.
func TestAdoptionCopiesEveryKindOfFile(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	c := b.serveAsEarlierRelease(t, b.rowSpec(t, "1", "/store"))
	source := dockerCLI(t, "volume", "inspect", "-f", "{{.Mountpoint}}", anonymousVolume(t, c, "/store/data"))
	in := func(name string) string { return filepath.Join(source, name) }
	for _, name := range []string{"setuid", "linked", ".wh.seed", ".wh..wh..opq", "not-utf8-\xff", "new\nline",
		strings.Repeat("long", 60)} {
		mustAll(t, os.WriteFile(in(name), []byte(name), 0o640))
	}
	past := time.Date(2020, 2, 3, 4, 5, 6, 0, time.UTC)
	mustAll(t,
		os.Chown(in("setuid"), 3_000_000, 70), os.Chmod(in("setuid"), fs.ModeSetuid|0o711), os.Chtimes(in("linked"), past, past),
		os.Mkdir(in("closed"), 0), os.Link(in("linked"), in("closed/link")), os.Mkdir(in("empty"), 0o700),
		syscall.Mkfifo(in("fifo"), 0o600),
		os.Symlink("/etc/passwd", in("absolute")), os.Symlink("../../../outside", in("upward")), os.Symlink("missing", in("dangling")),
	)
	want := describeTree(t, source)
	b.MustKill(t, c.ID)
	if got := describeTree(t, b.path("data")); !maps.Equal(got, want) {
		t.Errorf("the copy has\n%q\nwant\n%q", got, want)
	}
}

// describeTree returns the attributes and the content of everything in dir, by relative path.
func describeTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	mustAll(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		var content string
		switch info.Mode().Type() {
		case 0:
			var data []byte
			data, err = os.ReadFile(path)
			content = fmt.Sprint(info.ModTime().Unix(), " ", string(data))
		case fs.ModeSymlink:
			content, err = os.Readlink(path)
		}
		st := info.Sys().(*syscall.Stat_t)
		tree[strings.TrimPrefix(path, dir)] = fmt.Sprintf("%v %d:%d links=%d %s", info.Mode(), st.Uid, st.Gid, st.Nlink, content)
		return err
	}))
	return tree
}
