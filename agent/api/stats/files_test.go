package stats

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// testFiles saves a testRecorder that started at midnight.
type testFiles struct {
	*testRecorder
	files    *Files
	midnight int64
	added    map[string]int64
	log      bytes.Buffer
}

func newTestFiles(t testing.TB) *testFiles {
	f := &testFiles{testRecorder: newTestRecorder(), added: map[string]int64{"web": 1}}
	f.midnight = f.second
	f.files = &Files{
		Recorder: f.Recorder, Dir: filepath.Join(t.TempDir(), "stats"), MaxSize: 200 << 20,
		Services: func() (map[string]int64, bool) { return f.added, true },
		Logger:   slog.New(slog.NewTextHandler(&f.log, nil)),
	}
	return f
}

// withoutRequests calls stop while no request has come since the last sample.
func (f *testFiles) withoutRequests(stop func()) {
	responses := f.in.Responses
	f.in.Responses = nil
	stop()
	f.in.Responses = responses
}

// restart stops the node, and starts it again after some seconds.
func (f *testFiles) restart(downtime int64) {
	f.withoutRequests(func() { f.files.save(allMinutes) })
	f.second += downtime
	f.Recorder = NewRecorder("n1", f.now, f.read)
	f.files.Recorder = f.Recorder
}

func (f *testFiles) minutes(n int64) Report {
	return f.files.Report(Query{Service: "web", From: f.midnight, Step: 60, Points: n})
}

// runPasses runs the files for a few passes, during which the recorder's clock stands still.
func (f *testFiles) runPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*saveInterval+time.Second)
		defer cancel()
		f.withoutRequests(func() {
			if err := f.files.Run(ctx); err != nil {
				t.Error(err)
			}
		})
	})
}

func (f *testFiles) wantFiles(t *testing.T, pattern string, want ...string) {
	t.Helper()
	got, _ := filepath.Glob(filepath.Join(f.files.Dir, pattern))
	for i := range got {
		got[i] = filepath.Base(got[i])
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s = %v, want %v", pattern, got, want)
	}
}

// recordDays records the first minute of each day, and ends at the next midnight.
func (f *testFiles) recordDays(n int) {
	for range n {
		f.advance(60)
		f.restart(day - 60)
	}
}

func TestRestartsWithinAMinuteCountEachRequestOnce(t *testing.T) {
	f := newTestFiles(t)
	f.advance(70)
	f.files.save(finishedMinutes)
	f.files.save(finishedMinutes)
	wantRequests(t, f.minutes(2).Points, 180, 30)
	f.restart(5)
	f.advance(10)
	wantRequests(t, f.minutes(2).Points, 180, 60)
	f.restart(0)
	f.advance(45)
	f.files.save(finishedMinutes)
	wantRequests(t, f.minutes(3).Points, 180, 165, 30)
	f.restart(0)
	wantRequests(t, f.minutes(4).Points, 180, 165, 30, -1)
}

func TestRequestsOfTheUnfinishedSecondSurviveAStop(t *testing.T) {
	for seconds, want := range map[int][]int{10: {33, -1}, 59: {180, -1}, 60: {180, 3}} {
		f := newTestFiles(t)
		f.advance(seconds)
		f.files.save(allMinutes)
		f.restart(120)
		wantRequests(t, f.minutes(2).Points, want...)
	}

	f := newTestFiles(t) // the next process records the same second again
	f.advance(10)
	f.files.save(allMinutes)
	f.restart(0)
	f.advance(50)
	f.restart(0)
	wantRequests(t, f.minutes(1).Points, 183)
}

func TestFilesContinueWhereMemoryEnds(t *testing.T) {
	f := newTestFiles(t)
	for range 26 {
		f.advance(hour)
		f.files.save(finishedMinutes)
	}
	wantRequests(t, f.minutes(26*60).Points, slices.Repeat([]int{180}, 26*60)...)
}

func TestMinutesBecomeHoursWithEqualTotals(t *testing.T) {
	f := newTestFiles(t)
	f.in.Responses = []Responses{
		{Container: web1, Errors: 1, Latency: Histogram{4: 2, 16: 1}, Long: LongHistogram{5: 1}},
	}
	f.in.Containers, f.in.MemoryLimits = map[Container]Usage{web1: {Memory: 1}}, map[Container]float32{web1: 8}
	f.in.Restarts = map[string]uint32{"web": 1}
	f.advance(hour + 600)
	f.restart(0)
	q := Query{Totals: true, Services: "web", From: f.midnight, Step: hour, Points: 24}
	before := f.files.Report(q)
	wantRequests(t, before.Totals["web"], 3*(hour+600), -1)

	f.files.prune(f.midnight + 3*day)
	f.wantFiles(t, "web.1/*", "2024-10-04.minutes")
	f.files.prune(f.midnight + 3*day + 2*hour)
	f.wantFiles(t, "*/*", "2024-10-04.hours", "2024-10-04.hours")
	if after := f.files.Report(q); !reflect.DeepEqual(after, before) {
		t.Errorf("report from hours = %+v, want %+v", after, before)
	}
}

func TestDaysExpireAfterRetention(t *testing.T) {
	f := newTestFiles(t)
	f.recordDays(2)
	f.files.prune(f.midnight + 31*day)
	f.wantFiles(t, "web.1/*", "2024-10-04.hours", "2024-10-05.hours")
	f.files.prune(f.midnight + 31*day + 1)
	f.wantFiles(t, "*/*", "2024-10-05.hours", "2024-10-05.hours")
}

func TestSizeLimitDeletesTheOldestDays(t *testing.T) {
	f := newTestFiles(t)
	f.recordDays(3)
	f.files.MaxSize = 4 * 4096
	f.files.prune(f.second)
	f.wantFiles(t, "web.1/*", "2024-10-05.minutes", "2024-10-06.minutes")
	f.wantFiles(t, "node/*", "2024-10-05.minutes", "2024-10-06.minutes")
}

func TestDamageCostsOnlyItsLine(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"changed digit": func(b []byte) []byte { b[len(b)-2]++; return b },
		"torn write":    func(b []byte) []byte { return b[:len(b)-5] },
		"zeros":         func(b []byte) []byte { clear(b[len(b)-20:]); return b },
	} {
		t.Run(name, func(t *testing.T) {
			f := newTestFiles(t)
			f.advance(120)
			f.restart(0)
			if f.minutes(2).Damaged {
				t.Error("an intact file is reported as damaged")
			}
			path := f.files.dayPath("web.1", f.midnight) + minutesSuffix
			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, damage(content), 0o600); err != nil {
				t.Fatal(err)
			}
			f.advance(60)
			f.restart(0)
			got := f.minutes(3)
			if wantRequests(t, got.Points, 180, -1, 180); !got.Damaged {
				t.Error("the damage is not reported")
			}
		})
	}
}

func TestUnwritableDirectoryWarnsOnceAndLeavesAGap(t *testing.T) {
	f := newTestFiles(t)
	if err := os.WriteFile(f.files.Dir, nil, 0o600); err != nil { // unlike permissions, this also stops root
		t.Fatal(err)
	}
	for range 4 {
		f.advance(30)
		f.files.save(finishedMinutes)
	}
	wantRequests(t, f.minutes(2).Points, 180, 180)
	if n := strings.Count(f.log.String(), "cannot save statistics"); n != 1 {
		t.Errorf("%d warnings, want 1", n)
	}
	if err := os.Remove(f.files.Dir); err != nil {
		t.Fatal(err)
	}
	f.advance(60)
	f.restart(0)
	wantRequests(t, f.minutes(3).Points, -1, -1, 180)
}

func TestServiceDoesNotInheritTheFiguresOfItsName(t *testing.T) {
	f := newTestFiles(t)
	f.advance(60)
	f.restart(0)
	f.added["web"] = 2
	f.advance(60)
	wantRequests(t, f.minutes(2).Points, -1, 180)
	f.runPasses(t)
	f.wantFiles(t, "*", "node", "web.2")
	clear(f.added)
	f.runPasses(t)
	f.wantFiles(t, "*", "node")
}

func TestNothingIsDeletedWhileNotCurrent(t *testing.T) {
	f := newTestFiles(t)
	f.advance(60)
	f.restart(40 * day)
	current := false
	f.files.Services, f.files.MaxSize = func() (map[string]int64, bool) { return nil, current }, 1
	f.runPasses(t)
	f.wantFiles(t, "*/*", "2024-10-04.minutes", "2024-10-04.minutes")
	current = true
	f.runPasses(t)
	f.wantFiles(t, "*/*")
}

func TestTotalsCoverTheChosenServices(t *testing.T) {
	f := newTestFiles(t)
	for _, name := range []string{"db", "other"} {
		f.added[name], f.in.Services[name] = 1, Replicas{1, 1}
		f.in.Responses = append(f.in.Responses, Responses{Container: Container{name, 1}, Latency: Histogram{16: 1}})
	}
	f.in.TCP = map[string]bool{"db": true}
	f.advance(60)
	f.restart(totalStep - 60)
	f.advance(30)
	q := Query{Totals: true, Services: "web db", From: f.midnight, Step: 6 * hour, Points: 3}
	got := f.files.Report(q)
	wantRequests(t, got.Points, 180, -1, 90)
	wantRequests(t, got.Totals["web"], 180, 90)
	wantRequests(t, got.Totals["db"], 60, 30)
	wantRequests(t, got.Totals[""], 240, 120)
	if len(got.Totals) != 3 || got.Points[0].Connections != 60 || got.Points[0].Errors != 60 {
		t.Errorf("report = %+v, want 3 totals, and 60 connections and errors in the first point", got)
	}
	q.Services = "db"
	wantRequests(t, f.files.Report(q).Points, 60, -1, 30)
}
