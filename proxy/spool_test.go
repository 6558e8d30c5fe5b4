package proxy

import (
	"bytes"
	"io"
	"os"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// piecewiseReader returns its data in reads of the given sizes, which it repeats.
type piecewiseReader struct {
	data  []byte
	sizes []int
	reads int
}

func (r *piecewiseReader) Read(b []byte) (int, error) {
	if len(r.data) == 0 {
		return 0, io.EOF
	}

	n := copy(b[:min(len(b), r.sizes[r.reads%len(r.sizes)])], r.data)
	r.data = r.data[n:]
	r.reads++
	return n, nil
}

func TestSpoolKeepsEveryByteWithAnyBudget(t *testing.T) {
	data, dir := randomBytes(3<<20), t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		want := data[:rapid.IntRange(0, len(data)).Draw(t, "size")]
		source := &piecewiseReader{data: want, sizes: rapid.SliceOfN(rapid.IntRange(500, 40_000), 1, 4).Draw(t, "reads")}
		p := New(Config{
			SpoolDir:     rapid.SampledFrom([]string{dir, dir, ""}).Draw(t, "directory"),
			bufferMemory: rapid.Int64Range(2*spoolCost, 8<<20).Draw(t, "memory"),
			bufferDisk:   rapid.Int64Range(1, 4<<20).Draw(t, "disk"),
		}, nil, nil)

		s := p.newSpool()
		if rapid.Bool().Draw(t, "concurrent") {
			s.dropAfterRead()
			go s.fill(source)
		} else {
			s.fill(source)
			if s.inMemory > p.cfg.bufferMemory || s.onDisk > p.cfg.bufferDisk {
				t.Errorf("%d bytes are in memory and %d on disk, over the budget", s.inMemory, s.onDisk)
			}
		}

		got, err := io.ReadAll(s)
		if err == errSpoolEnded {
			got, err = append(got, source.data...), nil
		}
		s.close()

		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d bytes and %v, want the %d of the source", len(got), err, len(want))
		}
		if memory, disk := p.bufferMemory.used.Load(), p.bufferDisk.used.Load(); memory != 0 || disk != 0 {
			t.Errorf("%d bytes of memory and %d of disk stay reserved", memory, disk)
		}
	})
}

func TestSpoolFileIsPrivateAndHasNoName(t *testing.T) {
	dir := t.TempDir()
	s := New(Config{SpoolDir: dir}, nil, nil).newSpool()
	defer s.close()
	if err := s.fill(bytes.NewReader(make([]byte, 2*maxSpooledMemory))); err != io.EOF {
		t.Fatalf("fill = %v, want EOF", err)
	}

	if names, err := os.ReadDir(dir); err != nil || len(names) > 0 {
		t.Errorf("the directory has %v, %v, want nothing", names, err)
	}
	info, err := os.Stat("/proc/self/fd/" + strconv.Itoa(int(s.file.Fd())))
	if err != nil || info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("file = %+v, %v, want data with mode 0600", info, err)
	}
}
