package stats

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// BenchmarkMonthOfStatistics queries 30 days of 80 services that each serve 120 requests per second, some
// of them slowly. Memory holds the last day, and the files have just under three days of minutes.
func BenchmarkMonthOfStatistics(b *testing.B) {
	f := newTestFiles(b)
	f.restart(30 * day)
	f.in = Reading{Services: map[string]Replicas{}, Resources: Resources{Containers: map[Container]Usage{}}}
	f.in.MemoryLimits, f.added = map[Container]float32{}, map[string]int64{}
	var names []string
	for i := range 80 {
		c := Container{"service-" + strconv.Itoa(i), 1}
		names, f.added[c.Service], f.in.Services[c.Service] = append(names, c.Service), 1, Replicas{3, 3}
		f.in.Containers[c], f.in.MemoryLimits[c] = Usage{CPU: 0.75, Memory: 300 << 20}, 512<<20
		f.in.Responses = append(f.in.Responses, Responses{ // of maxSampleSeconds
			Container: c, Errors: 5, Long: LongHistogram{5: 1, 15: 1},
			Latency: Histogram{10, 50, 200, 600, 900, 800, 500, 250, 120, 80, 40, 20, 12, 8, 5, 3, 2},
		})
	}
	for range day/maxSampleSeconds - 1 {
		f.second += maxSampleSeconds
		f.sampleIfDue()
	}
	for _, name := range append(names, "") {
		dir, _ := dirOf(name, f.added)
		writeMonth(b, f, dir)
	}
	f.files.prune(f.second)

	q := PeriodQuery(f.second-30*day, f.second, f.second, MaxPoints)
	q.Totals, q.Services = true, strings.Join(names, " ")
	for b.Loop() {
		if got := f.files.Report(q); got.Damaged || got.Points[0].Requests() != uint64(80*120*q.Step) {
			b.Fatalf("first point = %+v, damaged = %v; want all requests", got.Points[0], got.Damaged)
		}
	}
	var disk int64
	paths, _ := filepath.Glob(filepath.Join(f.files.Dir, "*/*"))
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			disk += (info.Size() + 4095) &^ 4095
		}
	}
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	runtime.KeepAlive(f)
	b.ReportMetric(float64(disk)/(1<<20), "disk-MiB")
	b.ReportMetric(float64(m.HeapAlloc)/(1<<20), "heap-MiB")
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms/query")
}

// writeMonth fills a directory with 31 days that repeat the first hour in memory.
func writeMonth(b *testing.B, f *testFiles, dir string) {
	first := f.second / day * day / 60
	for start := f.midnight; start < f.second; start += day {
		step, suffix := int64(hour), hoursSuffix
		if f.second-start < 3*day {
			step, suffix = 60, minutesSuffix
		}
		sample := f.services["service-0"].minutes.sum(first, first+step/60)
		var content []byte
		for at := start; at < start+day; at += step {
			content = appendLine(content, timedSample{at, sample})
		}
		if err := appendToFile(f.files.dayPath(dir, start)+suffix, content); err != nil {
			b.Fatal(err)
		}
	}
}
