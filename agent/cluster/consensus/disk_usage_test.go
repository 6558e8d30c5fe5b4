package consensus

import (
	"encoding/binary"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// sumMachine is a state machine whose size does not grow with the number of commands.
type sumMachine struct{ n, total atomic.Uint64 }

func (s *sumMachine) Apply(_, _ uint64, data []byte) any {
	s.n.Add(1)
	return s.total.Add(binary.BigEndian.Uint64(data))
}

func (s *sumMachine) Snapshot() func(io.Writer) error {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.n.Load()), s.total.Load())
	return func(w io.Writer) error { _, err := w.Write(b); return err }
}

func (s *sumMachine) Restore(r io.Reader) error {
	b := make([]byte, 16)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	s.n.Store(binary.BigEndian.Uint64(b))
	s.total.Store(binary.BigEndian.Uint64(b[8:]))
	return nil
}

// dirSize returns the total size of the files below dir.
func dirSize(t *testing.T, dir string) (n int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		n += info.Size()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// After a million commands the size of a TakeTurns, the directory's size is bounded: by maxTrailing
// while the rate is high, and by the profile's TrailingLogs after a restart.
//
// The test uses the real clock, because the retained log depends on the command rate. It is too
// slow for the race detector.
func TestAMillionCommandsStayBounded(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	const (
		commands     = 1_000_000
		workers      = 256
		size         = 160       // size of a TakeTurns command
		busy         = 768 << 20 // 1<<20 entries of about 250 bytes, plus the B+tree's unused space
		afterRestart = 96 << 20
		// The test is about size, not speed. On a busy disk, an append can take seconds, and Close
		// waits for a compaction of some 200,000 entries.
		patience = 5 * time.Minute
	)
	dir := filepath.Join(t.TempDir(), "raft")
	cfg := Config{ID: "n1", Addr: "127.0.0.1:0", Dir: dir, Timings: lanTimings(t), StallLimit: patience}
	m := &sumMachine{}
	n, err := Open(cfg, m)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Bootstrap(timeoutCtx(t, testTimeout)); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the node is the leader", func() bool { return n.leading.Load() })
	var next atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for range workers {
		wg.Go(func() {
			for next.Add(1) <= commands {
				data := make([]byte, size)
				data[7] = 1
				if _, _, err := n.Propose(t.Context(), data); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d commands in %s, directory has %d MiB", commands, time.Since(began).Round(time.Millisecond), dirSize(t, dir)>>20)
	if got := dirSize(t, dir); got > busy {
		t.Errorf("the directory has %d bytes, want at most %d", got, busy)
	}
	if m.n.Load() != commands {
		t.Errorf("%d commands were applied, want a million", m.n.Load())
	}
	// A restart resets TrailingLogs to the profile's value. The next snapshot then truncates the
	// log, and the start after that compacts the file.
	for _, more := range []uint64{0, 1} {
		if err := n.Close(timeoutCtx(t, patience)); err != nil {
			t.Fatal(err)
		}
		m = &sumMachine{}
		began = time.Now()
		if n, err = Open(cfg, m); err != nil {
			t.Fatal(err)
		}
		t.Logf("opened in %s, directory has %d MiB", time.Since(began).Round(time.Millisecond), dirSize(t, dir)>>20)
		testutil.WaitFor(t, "the log is replayed", func() bool { return m.n.Load() == commands+more && n.leading.Load() })
		one := make([]byte, size)
		if _, _, err := n.Propose(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		if err := n.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	if got := dirSize(t, dir); got > afterRestart {
		t.Errorf("after a restart the directory has %d bytes, want at most %d", got, afterRestart)
	}
	if m.total.Load() != commands {
		t.Errorf("sum = %d, want a million", m.total.Load())
	}
	if err := n.Close(timeoutCtx(t, patience)); err != nil {
		t.Fatal(err)
	}
}
