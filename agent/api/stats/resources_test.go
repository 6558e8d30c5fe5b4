package stats

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestContainerUsageIsAbsentWhileTheEngineHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		var opened atomic.Int32
		start := time.Now()
		read := func(ctx context.Context) (time.Duration, uint64, error) {
			if hangs.Load() {
				<-ctx.Done()
			}
			return time.Hour + time.Since(start)/2, 64, ctx.Err()
		}
		s := &ResourceSampler{
			Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
			Running: func() map[string]Container { return map[string]Container{"a": web1} },
			Open:    func(context.Context, string) (usageReader, error) { opened.Add(1); return read, nil },
		}
		go s.Run(t.Context())
		wantAfter := func(d time.Duration, want Usage) {
			t.Helper()
			time.Sleep(d)
			if got := s.Latest().Containers[web1]; got != want {
				t.Errorf("usage = %+v, want %+v", got, want)
			}
		}
		wantAfter(time.Second, Usage{})
		wantAfter(time.Minute, Usage{CPU: 0.5, Memory: 64})
		if n := opened.Load(); n != 1 {
			t.Errorf("opened the container %d times, want once", n)
		}
		hangs.Store(true)
		wantAfter(time.Minute, Usage{})
		hangs.Store(false)
		wantAfter(time.Minute, Usage{CPU: 0.5, Memory: 64})
	})
}

func TestMachineUsage(t *testing.T) {
	m := machineMeter{proc: t.TempDir(), dir: "."}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(m.proc, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const cores = "cpu0 0 0 0 0\ncpu1 0 0 0 0\n"
	write("meminfo", "MemTotal: 8 kB\nMemFree: 1 kB\nMemAvailable: 6 kB\n")
	write("stat", "cpu 100 0 100 100 0\n"+cores)
	if used, _, err := m.measure(); err != nil || used != (Usage{}) {
		t.Fatalf("first measurement = %+v, %v; want none", used, err)
	}
	write("stat", "cpu 300 0 200 150 50\n"+cores)
	used, total, err := m.measure()
	if err != nil || used.CPU != 1.5 || total.CPU != 2 || used.Memory != 2048 || total.Memory != 8192 || used.Disk == 0 || used.Disk > total.Disk {
		t.Errorf("got %+v of %+v, %v; want 1.5 of 2 cores, 2 of 8 KiB and a part of the disk", used, total, err)
	}
}

func TestCacheOfZFSCountsAsAvailable(t *testing.T) {
	const header = "9 1 0x01 147 39984 5 6\nname type data\n"
	for name, x := range map[string]struct {
		arcstats string
		want     float32
	}{
		"above its minimum":    {"c_min 4 1024\nsize 4 5120\ndata_size 4 99\n", 3072},
		"below its minimum":    {"c_min 4 1024\nsize 4 512\n", 7168},
		"larger than all used": {"c_min 4 0\nsize 4 99999\n", 1},
		"unreadable":           {"size 4 much\n", 7168},
	} {
		m := machineMeter{proc: t.TempDir(), dir: ".", busy: 1}
		err := os.CopyFS(m.proc, fstest.MapFS{
			"meminfo":                {Data: []byte("MemTotal: 8 kB\nMemAvailable: 1 kB\n")},
			"stat":                   {Data: []byte("cpu 300 0 200 150 50\n")},
			"spl/kstat/zfs/arcstats": {Data: []byte(header + x.arcstats)},
		})
		if err != nil {
			t.Fatal(err)
		}

		if used, _, err := m.measure(); err != nil || used.Memory != x.want {
			t.Errorf("%s: used memory = %v, %v, want %v", name, used.Memory, err, x.want)
		}
	}
}

func TestCacheOfTheHostIsNotAvailableToAnLXCContainer(t *testing.T) {
	m := machineMeter{proc: t.TempDir()}
	files := fstest.MapFS{"spl/kstat/zfs/arcstats": {Data: []byte("c_min 4 1024\nsize 4 5120\n")}}
	if err := os.CopyFS(m.proc, files); err != nil {
		t.Fatal(err)
	}

	// As with lxcfs, meminfo is on another file system.
	if err := os.Symlink("/proc/meminfo", filepath.Join(m.proc, "meminfo")); err != nil {
		t.Fatal(err)
	}

	if got := m.reclaimableARC(); got != 0 {
		t.Errorf("reclaimable cache = %d, want 0", got)
	}
}
