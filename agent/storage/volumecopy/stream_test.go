package volumecopy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func encodeFrame(kind frameType, p payload) []byte {
	return append([]byte{byte(kind), byte(len(p) >> 24), byte(len(p) >> 16), byte(len(p) >> 8), byte(len(p))}, p...)
}

func TestStalledPeerEndsTheRound(t *testing.T) {
	for name, c := range map[string]struct {
		peer  func(net.Conn)
		want  error
		after time.Duration
	}{
		"frozen": {func(net.Conn) {}, errIdle, idleLimit},
		"silent": {func(conn net.Conn) { io.Copy(io.Discard, conn) }, errIdle, idleLimit},
		"only pings": {func(conn net.Conn) {
			for {
				f, err := readFrame(conn, nil, maxFrameBytes)
				if err != nil {
					return
				}
				if f.kind == framePing {
					conn.Write(encodeFrame(framePing, nil))
				}
			}
		}, errStalled, stallLimit},
	} {
		for _, side := range []string{"source", "target"} {
			t.Run(name+" "+side, func(t *testing.T) {
				m := newTestCopy(t)
				synctest.Test(t, func(t *testing.T) {
					ours, theirs := net.Pipe()
					go c.peer(theirs)
					began, err := time.Now(), error(nil)
					if side == "source" {
						_, err = m.copier.Receive(t.Context(), ours, m.target, m.options)
					} else {
						_, err = m.copier.Send(t.Context(), ours, m.source)
					}
					if waited := time.Since(began); !errors.Is(err, c.want) || waited < c.after || waited > c.after+2*pingInterval {
						t.Errorf("after %v: %v; want after %v: %v", waited, err, c.after, c.want)
					}
				})
			})
		}
	}
}

func TestSecondRoundWaitsForTheFirst(t *testing.T) {
	m := newTestCopy(t)
	synctest.Test(t, func(t *testing.T) {
		first, _ := net.Pipe()
		firstEnded := make(chan struct{})
		go func() {
			defer close(firstEnded)
			m.copier.Receive(t.Context(), first, m.target, m.options)
		}()
		synctest.Wait()
		began := time.Now()
		m.round(t, true)
		if waited := time.Since(began); waited < idleLimit {
			t.Errorf("the second round ended after %v, while the first held the directory", waited)
		}
		<-firstEnded
	})
}

// replay is a peer that sends these bytes and then hangs up.
func replay(input []byte) io.ReadWriteCloser {
	return duplex{bytes.NewReader(input), io.Discard, io.NopCloser(nil)}
}

func TestReceiverRefusesMalformedFrames(t *testing.T) {
	file := func(name string) []byte {
		return encodeFrame(frameFile, payload{}.text(name).linkGroup(linkGroup{}).size(1).bytes(make([]byte, 16)).flag(false))
	}
	for name, frames := range map[string][]byte{
		"parent directory":   encodeFrame(frameDirectory, payload{}.text("..")),
		"delete the parent":  encodeFrame(frameAbsent, payload{}.text("..")),
		"link named ..":      encodeFrame(frameSpecial, payload{}.text("..").linkGroup(linkGroup{}).text("x").metadata(metadata{})),
		"slash":              file("../escaped"),
		"empty name":         file(""),
		"block beyond size":  append(file("a"), encodeFrame(frameHole, payload{}.size(1))...),
		"block without file": encodeFrame(frameHole, payload{}.size(0)),
		"too many files":     bytes.Repeat(file("a"), maxOpenFiles+1),
		"early end":          encodeFrame(frameEnd, nil),
		"unknown type":       encodeFrame(99, nil),
		"huge frame":         {byte(frameNames), 0xff, 0xff, 0xff, 0xff},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestCopy(t)
			input := append(encodeFrame(frameTotals, payload{0, 0, 0}), frames...)
			if _, err := m.copier.Receive(t.Context(), replay(input), m.target, m.options); !errors.Is(err, errProtocol) {
				t.Errorf("Receive = %v, want a protocol error", err)
			}
			if entries, _ := os.ReadDir(filepath.Dir(m.target)); len(entries) != 2 {
				t.Errorf("the parent contains %v, want the copy and the state", entries)
			}
		})
	}
}

// fuzzSandbox is a small file system with a directory that no input may change.
type fuzzSandbox struct {
	dir, outside string
	before       map[string]string
}

func newFuzzSandbox(f *testing.F) fuzzSandbox {
	dir := mountTmpfs(f, "size=16m,nr_inodes=2000")
	s := fuzzSandbox{dir: dir, outside: dir + "/outside"}
	must(f, os.Mkdir(s.outside, 0o755))
	writeAt(f, s.outside+"/file", 0, []byte("outside"))
	s.before = describeTree(f, s.outside)
	return s
}

// check looks for effects outside the copy, and then deletes the copy.
func (s fuzzSandbox) check(t *testing.T) {
	requireUnchanged(t, s.outside, s.before)
	filepath.WalkDir(s.dir+"/copy", func(name string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type()&(os.ModeDevice|os.ModeSocket) != 0 {
			t.Errorf("%s was created with type %v", name, entry.Type())
		}
		return nil
	})
	must(t, errors.Join(os.RemoveAll(s.dir+"/copy"), os.RemoveAll(s.dir+"/state")))
	if entries, _ := os.ReadDir(s.dir); len(entries) != 1 {
		t.Fatalf("%v exist next to the copy, want only the directory outside", entries)
	}
}

// smallTree keeps the seeds of the fuzz targets short.
func smallTree(f *testing.F) string {
	dir := f.TempDir()
	must(f, os.Mkdir(dir+"/d", 0o755))
	writeAt(f, dir+"/d/file", 0, []byte("content"))
	writeAt(f, dir+"/sparse", blockSize, []byte("x"))
	must(f, errors.Join(os.Link(dir+"/d/file", dir+"/hard"), os.Symlink("../outside", dir+"/l")))
	return dir
}

// recordRound returns what each side sent in a round.
func recordRound(f *testing.F, m *testCopy) (fromSender, fromReceiver []byte) {
	var in, out bytes.Buffer
	m.wrap = func(conn net.Conn) io.ReadWriteCloser {
		return duplex{io.TeeReader(conn, &in), io.MultiWriter(&out, conn), conn}
	}
	m.round(f, true)
	return in.Bytes(), out.Bytes()
}

func FuzzReceive(f *testing.F) {
	sandbox := newFuzzSandbox(f)
	withData, _ := recordRound(f, newTestCopyIn(smallTree(f), f.TempDir()))
	f.Add(withData)
	// The hashes of a recorded round fail under a new key, so this seed gets further.
	group, meta := linkGroup{inodeID{1, 2}, 3}, metadata{mode: 0o755, xattrs: map[string]string{"user.a": "b"}}
	f.Add(bytes.Join([][]byte{
		encodeFrame(frameTotals, payload{0, 0, 0}),
		encodeFrame(frameSpecial, payload{}.text("l").linkGroup(group).text("../outside").metadata(metadata{})),
		encodeFrame(frameFile, payload{}.text("m").linkGroup(group).size(1).bytes(make([]byte, 16)).flag(true)),
		encodeFrame(frameDirectory, payload{}.text("l")),
		encodeFrame(frameNamesEnd, nil),
		encodeFrame(frameAbsent, payload{}.text("file")),
		encodeFrame(frameLeave, payload{}.metadata(meta)),
		encodeFrame(frameLeave, payload{}.metadata(meta)),
		encodeFrame(frameEnd, nil),
	}, nil))
	f.Fuzz(func(t *testing.T, input []byte) {
		m := newTestCopyIn("", sandbox.dir)
		m.options.Checksums = true
		m.copier.Receive(t.Context(), replay(input), m.target, m.options)
		sandbox.check(t)
	})
}

func FuzzSend(f *testing.F) {
	m := newTestCopyIn(smallTree(f), f.TempDir())
	for range 2 {
		_, replies := recordRound(f, m)
		f.Add(replies)
	}
	before := describeTree(f, m.source)
	f.Fuzz(func(t *testing.T, input []byte) {
		synctest.Test(t, func(t *testing.T) { // the peer stays silent after its input, in virtual time
			ours, theirs := net.Pipe()
			go io.Copy(io.Discard, theirs)
			go theirs.Write(input)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			m.copier.Send(ctx, ours, m.source)
		})
		requireUnchanged(t, m.source, before)
	})
}
