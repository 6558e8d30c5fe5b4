package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var start = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func testConfig(t *testing.T) Config {
	return Config{
		Dir: filepath.Join(t.TempDir(), "logs"), Keep: 7 * 24 * time.Hour, MaxSize: 1 << 20, Timed: true, Logger: slog.New(slog.DiscardHandler),
		Owner:     func(sv Service) (Service, bool, bool) { return sv, true, false },
		Dropped:   func(string) {},
		diskSpace: func(string) (int64, int64) { return 1 << 40, 1 << 40 },
	}
}

// randomLog returns lines that compress to about half, one for each millisecond from a second after start.
func randomLog(second, size int) string {
	var text strings.Builder
	random := rand.New(rand.NewPCG(1, uint64(second)))
	for at := start.Add(time.Duration(second) * time.Second); text.Len() < size; at = at.Add(time.Millisecond) {
		fmt.Fprintf(&text, "%s %x%x%x%x\n", Stamp(at), random.Uint64(), random.Uint64(), random.Uint64(), random.Uint64())
	}
	return text.String()
}

func keep(a *Archive, service, id, text string) {
	keepOf(a, Service{Name: service, Project: "shop"}, id, text)
}

func keepOf(a *Archive, sv Service, id, text string) {
	a.Keep(context.Background(), Container{Service: sv, ID: id, Replica: "1", Revision: 3},
		func(_ context.Context, w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		})
	a.Wait(context.Background(), func(Container) bool { return true })
}

// kept returns all that is left of a service, and its record.
func kept(t *testing.T, a *Archive, service string) (text string, record Service) {
	t.Helper()
	var all strings.Builder
	for _, sv := range a.Services() {
		if sv.Name != service {
			continue
		}
		record = sv
		files, err := a.Files(sv)
		for _, f := range files {
			err = errors.Join(err, a.Read(f, &all))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String(), record
}

func diskUsage(t *testing.T, dir string) (size int64) {
	filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		info, _ := e.Info()
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v, want it private", path, info.Mode())
		}
		if strings.HasSuffix(path, ".gz") {
			size += info.Size()
		}
		return nil
	})
	return size
}

func TestNoisyServiceOnlyShortensItsOwnHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		a, quiet := Open(cfg), randomLog(0, 300<<10)
		keep(a, "api", "a", quiet)
		noisy := ""
		for i := range 3 {
			text := randomLog(100*(i+1), 2<<20)
			keep(a, "noisy", fmt.Sprint(i), text)
			if noisy += text; diskUsage(t, cfg.Dir) > cfg.MaxSize {
				t.Fatalf("the files take %d bytes, want at most %d", diskUsage(t, cfg.Dir), cfg.MaxSize)
			}
		}
		a.updateRecords()
		a = Open(cfg) // as after a restart
		if text, record := kept(t, a, "api"); text != quiet || !record.MissingUntil.IsZero() || record.Project != "shop" {
			t.Errorf("the quiet service has %d of %d bytes and the record %+v, want all", len(text), len(quiet), record)
		}
		text, record := kept(t, a, "noisy")
		if len(text) < 1<<20 || !strings.HasSuffix(noisy, text) {
			t.Fatalf("the noisy service has %d bytes, want over 1 MiB of its newest", len(text))
		}
		if want := StampTime([]byte(text[:len(stampLayout)])).Add(-time.Millisecond); !record.MissingUntil.Equal(want) {
			t.Errorf("lines are missing until %v, want %v", record.MissingUntil, want)
		}
	})
}

func TestServiceThatIsAddedAgainKeepsOneShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, steady := Open(testConfig(t)), randomLog(0, 600<<10)
		keep(a, "api", "a", steady)
		for added := range 20 {
			keepOf(a, Service{Name: "noisy", Added: int64(added)}, "b", randomLog(added, 300<<10))
		}
		if text, _ := kept(t, a, "api"); text != steady {
			t.Errorf("the steady service has %d of %d bytes, want all", len(text), len(steady))
		}
	})
}

func TestFilesExpireAfterTheirRemoval(t *testing.T) {
	cfg := testConfig(t)
	a, recent := Open(cfg), randomLog(0, 1)
	keep(a, "web", "recent", recent)
	keep(a, "web", "old", randomLog(5, 1))
	old, _ := filepath.Glob(filepath.Join(cfg.Dir, "web.0", "*_old_*"))
	if err := os.Chtimes(old[0], time.Time{}, time.Now().Add(-cfg.Keep)); err != nil {
		t.Fatal(err)
	}
	a.prune()
	if text, record := kept(t, a, "web"); text != recent || !record.MissingUntil.Equal(start.Add(5*time.Second)) {
		t.Errorf("kept %q with the record %+v, want only %q", text, record, recent)
	}
}

func TestLogsGiveWayOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const diskSize = 10 << 20
		cfg, others := testConfig(t), int64(0)
		cfg.MaxSize = 1 << 30
		cfg.diskSpace = func(dir string) (int64, int64) { return diskSize - others - diskUsage(t, dir), diskSize }
		a := Open(cfg)
		keep(a, "web", "a", randomLog(0, 100<<10))
		others = diskSize * 95 / 100
		a.prune()
		keep(a, "web", "b", randomLog(10, 1))
		if text, record := kept(t, a, "web"); text != "" || !record.MissingUntil.Equal(start.Add(10*time.Second)) {
			t.Errorf("kept %d bytes with the record %+v, want none, and both logs recorded as missing", len(text), record)
		}
		others = 0
		keep(a, "web", "c", randomLog(20, 1))
		if text, _ := kept(t, a, "web"); text != randomLog(20, 1) {
			t.Errorf("kept %q after the disk had room again, want the last log", text)
		}
	})
}

func TestRemovalWaitsOnlyForTheFirstLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, large := Open(testConfig(t)), randomLog(0, 2*smallLog)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error)
		go func() { stopped <- a.Run(ctx) }()
		began := time.Now()
		a.Keep(ctx, Container{Service: Service{Name: "web"}, ID: "a", Replica: "1"}, func(_ context.Context, w io.Writer) error {
			_, err := io.WriteString(w, large)
			return err
		})
		if synctest.Wait(); time.Since(began) != 0 || len(a.Pending()) != 1 {
			t.Errorf("Keep took %v with %d copies pending, want it to return before the copy", time.Since(began), len(a.Pending()))
		}
		a.Keep(ctx, Container{Service: Service{Name: "hung"}, ID: "b", Replica: "1"}, func(ctx context.Context, _ io.Writer) error {
			<-ctx.Done()
			return nil
		})
		stop()
		if <-stopped; time.Since(began) != openTimeout+stopTimeout {
			t.Errorf("a hanging engine held the removal and the stop for %v, want %v", time.Since(began), openTimeout+stopTimeout)
		}
		if text, _ := kept(t, a, "web"); text != large {
			t.Errorf("kept %d of %d bytes", len(text), len(large))
		}
		if _, record := kept(t, a, "hung"); record.MissingUntil.IsZero() {
			t.Error("the log that could not be read is not recorded as missing")
		}
	})
}

func TestDirectoriesFollowTheirProject(t *testing.T) {
	cfg := testConfig(t)
	a := Open(cfg)
	keep(a, "adopted", "a", randomLog(0, 1))
	keep(a, "removed", "b", randomLog(0, 1))
	a.cfg.Owner = func(sv Service) (Service, bool, bool) {
		sv.Project = "other"
		return sv, sv.Name == "adopted", sv.Name == "removed"
	}
	a.updateRecords()
	if left := Open(cfg).Services(); len(left) != 1 || left[0].Name != "adopted" || left[0].Project != "other" {
		t.Errorf("services on disk = %+v, want only the adopted one, in its new project", left)
	}
}

func splitLines(chunks ...[]byte) (lines []string) {
	s := &Splitter{Timed: true, Each: func(stamp, text []byte) error {
		lines = append(lines, string(stamp)+"|"+string(text))
		return nil
	}}
	for _, chunk := range chunks {
		s.Write(chunk)
	}
	s.Flush()
	return lines
}

func TestSplitterJoinsThePiecesOfALongLine(t *testing.T) {
	stamp, piece := string(Stamp(start)), strings.Repeat("x", dockerChunk)
	got := splitLines([]byte(stamp+" "+piece), []byte(stamp+" end\r\nno stamp"))
	if want := []string{stamp + "|" + piece + "end", stamp + "|no stamp"}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("lines = %.80q, want %.80q", got, want)
	}
}

func FuzzSplitterIgnoresWriteBoundaries(f *testing.F) {
	f.Add([]byte(randomLog(0, 200)+"rest"), 33)
	f.Fuzz(func(t *testing.T, text []byte, at int) {
		if at < 0 || at > len(text) || len(text) >= MaxLine {
			return
		}
		if whole, cut := splitLines(text), splitLines(text[:at], text[at:]); fmt.Sprintf("%q", whole) != fmt.Sprintf("%q", cut) {
			t.Errorf("lines = %q in one write, and %q in two", whole, cut)
		}
	})
}

func FuzzFileName(f *testing.F) {
	f.Add(File{Container: Container{ID: "0a1b", Replica: "nightly_report", Revision: 7}, Part: 2, First: start, Last: start}.name())
	f.Fuzz(func(t *testing.T, name string) {
		file, ok := parseFileName(name)
		if again, _ := parseFileName(file.name()); ok && again != file {
			t.Errorf("%q is %+v, which reads back as %+v", name, file, again)
		}
	})
}
