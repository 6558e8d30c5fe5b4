package e2e

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

func skipUnlessLogsBenchmark(t *testing.T) {
	if os.Getenv("BENCH_LOGS") == "" {
		testutil.NotApplicable(t, "run make bench-logs")
	}
}

func medianOf(samples []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(samples))[len(samples)/2]
}

// TestLogSearchCost is a benchmark. It compares 'logs --grep' on 1 GiB of kept output with gzip and grep on
// the same files, and prints the medians.
func TestLogSearchCost(t *testing.T) {
	runAlone(t, isBenchmark)
	skipUnlessLogsBenchmark(t)
	c := newVolumeCluster(t, 1, "")
	c.must(c.via.Stop(time.Minute))
	dir := filepath.Join(c.via.Dir, "data", "logs", "web.1")
	writeKeptLogs(t, dir, 128, 8<<20)
	c.must(c.via.Start(c.ctx))
	c.awaitOutput("web/1", "logs", "web", "-n", "1")
	fmt.Println("orchd before the searches:", peakMemory(c.via))
	for _, p := range []struct{ orch, grep string }{
		{"request=abcde", "-F request=abcde"}, {"(?i)Request=ABCDE|panic", "-Ei 'Request=ABCDE|panic'"},
		{"items/7777[0-9] 200 29[0-9] ms", "-E 'items/7777[0-9] 200 29[0-9] ms'"}, {"[0-9]{4}[a-f]{12}", "-E '[0-9]{4}[a-f]{12}'"},
	} {
		var ours, theirs []time.Duration
		for range 3 {
			began := time.Now()
			found, err := c.via.Ctl(c.ctx, "logs", "web", "--grep", p.orch)
			c.must(err)
			ours, began = append(ours, time.Since(began)), time.Now()
			want, err := exec.CommandContext(c.ctx, "sh", "-c", `gzip -dc "$0"/*.gz | LC_ALL=C grep `+p.grep, dir).Output()
			c.must(err)
			if theirs = append(theirs, time.Since(began)); strings.Count(found, "\n") != bytes.Count(want, []byte("\n")) {
				t.Fatalf("%s: found %d lines, and grep %d", p.orch, strings.Count(found, "\n"), bytes.Count(want, []byte("\n")))
			}
		}
		fmt.Printf("%-32s orchctl %6.2f s   gzip and grep %6.2f s   ratio %.2f\n",
			p.orch, medianOf(ours).Seconds(), medianOf(theirs).Seconds(), float64(medianOf(ours))/float64(medianOf(theirs)))
	}
	fmt.Println("orchd after the searches: ", peakMemory(c.via))
}

// writeKeptLogs writes the files of four replicas that ran at the same time.
func writeKeptLogs(t *testing.T, dir string, files, size int) {
	const nameLayout, stampLayout = "20060102T150405.000000000Z", "2006-01-02T15:04:05.000000000Z"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	random, start := rand.New(rand.NewPCG(1, 2)), time.Now().UTC().Add(-48*time.Hour)
	for i := range files {
		var content bytes.Buffer
		text, first := gzip.NewWriter(&content), start.Add(time.Duration(i/4)*time.Hour)
		last := first
		for written := 0; written < size; {
			last = last.Add(time.Duration(random.IntN(1e7)))
			n, _ := fmt.Fprintf(text, "%s access GET /items/%d 200 %d ms request=%016x\n", last.Format(stampLayout), random.IntN(1e5), random.IntN(300), random.Uint64())
			written += n
		}
		text.Close()
		name := fmt.Sprintf("%s_%s_%x_0_1_%d.gz", first.Format(nameLayout), last.Format(nameLayout), i, i%4+1)
		if err := os.WriteFile(filepath.Join(dir, name), content.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func peakMemory(n *testcluster.Node) string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	return strings.Join(strings.Fields(string(regexp.MustCompile(`VmHWM.*`).Find(status))), " ")
}

// TestRepairCostOfLogs is a benchmark. It alternates between a container without output and one with 30 MB,
// on a node that keeps logs and on one that does not, and prints the medians.
func TestRepairCostOfLogs(t *testing.T) {
	runAlone(t, isBenchmark)
	skipUnlessLogsBenchmark(t)
	const rounds = 9
	image, samples := testdataImage(t, "talker"), map[string][]time.Duration{}
	clusters := map[string]*cluster{}
	for _, keep := range []string{"0", "7d"} {
		c := newVolumeCluster(t, 1, image, func(n *testcluster.Node) { n.ExtraArgs = []string{"--logs-keep", keep} })
		c.apply(talkerSpec("quiet-"+keep, "v1", 1))
		c.apply(talkerSpec("large-"+keep, "v1", 1, `command: ["230000"]`))
		clusters[keep] = c
	}
	for range rounds {
		for _, service := range []string{"quiet-0", "quiet-7d", "large-0", "large-7d"} {
			c := clusters[service[len("quiet-"):]]
			samples[service] = append(samples[service], timeRepair(t, c.ctx, c.via, service))
			awaitSpare(t, c.ctx, service) // the copy and the next container's output must not slow the next repair
		}
	}
	for _, size := range []string{"quiet", "large"} {
		without, with := medianOf(samples[size+"-0"]), medianOf(samples[size+"-7d"])
		fmt.Printf("%s log: repair %v without kept logs, %v with; ratio %.2f\n", size, without, with, float64(with)/float64(without))
	}
}
