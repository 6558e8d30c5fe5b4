package volumecopy

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func cpuTime(b *testing.B) time.Duration {
	var now unix.Timespec
	must(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now))
	return time.Duration(now.Nano())
}

// timeRound adds the cost of a round to cost. The pause is the time for which a final one reads the source.
func (c *testCopy) timeRound(b *testing.B, cost map[string]time.Duration) {
	measure := func(name string) (stop func()) {
		began, cpu := time.Now(), cpuTime(b)
		return func() {
			cost[name] += time.Since(began)
			cost[name+"-cpu"] += cpuTime(b) - cpu
		}
	}
	var hooks SendHooks
	if c.options.Final {
		var endPause func()
		hooks.BeforeRead = func() error { endPause = measure("pause"); return nil }
		hooks.AfterRead = func() { endPause() }
	}
	root, err := openRoot(c.source)
	must(b, err)
	defer root.Close()
	defer measure("copy")()
	sourceEnd, targetEnd := net.Pipe()
	sent := make(chan error)
	go func() {
		_, err := send(b.Context(), sourceEnd, root, -time.Hour, hooks)
		sent <- err
	}()
	_, err = c.copier.Receive(b.Context(), targetEnd, c.target, c.options)
	must(b, errors.Join(err, <-sent))
}

// BenchmarkChecksums reports the median ratio of a copy's cost with checksums to that without. A copy is a
// live and a final round, before each of which 2% of one file change. No network or TLS dilutes the ratio.
func BenchmarkChecksums(b *testing.B) {
	for _, c := range []struct {
		name        string
		files, size int
		isFirst     bool
	}{
		{"first/large", 1, 128 << 20, true},
		{"first/small", 2000, 4096, true},
		{"later/large", 1, 128 << 20, false},
		{"later/small", 10_000, 4096, false},
	} {
		b.Run(c.name, func(b *testing.B) {
			source := b.TempDir()
			for i := range c.files {
				must(b, os.MkdirAll(fmt.Sprintf("%s/%d", source, i/100), 0o755))
				writeAt(b, fmt.Sprintf("%s/%d/%d", source, i/100, i), 0, randomBytes(uint64(i), c.size))
			}
			copies := []*testCopy{newTestCopyIn(source, b.TempDir()), newTestCopyIn(source, b.TempDir())}
			copies[1].options.Checksums = true
			ratios := map[string][]float64{}
			for turn := 0; b.Loop(); turn++ {
				costs := []map[string]time.Duration{{}, {}}
				for _, i := range []int{turn % 2, 1 - turn%2} {
					m := copies[i]
					if c.isFirst {
						must(b, errors.Join(os.RemoveAll(m.target), os.RemoveAll(m.options.StateDir)))
					}
					for _, m.options.Final = range []bool{false, true} {
						for offset := 0; offset < c.size; offset += 50 * blockSize {
							writeAt(b, source+"/0/0", int64(offset), []byte(time.Now().String()))
						}
						m.timeRound(b, costs[i])
					}
				}
				for name, without := range costs[0] {
					ratios[name] = append(ratios[name], float64(costs[1][name])/float64(without))
				}
			}
			for name, all := range ratios {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2], name+"-ratio")
			}
		})
	}
}
