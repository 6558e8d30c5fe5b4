package stats

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"
	"testing"
)

var fullSample = timedSample{20000 * day, Sample{
	Latency: &Histogram{0: 1, 16: 2}, Long: &LongHistogram{20: 2}, Errors: 3, Connections: 4, Seconds: 60,
	usageSeconds: 59, Usage: Usage{0.25, 1 << 30, 1 << 40}, Replicas: Replicas{5, 6}, HasReplicas: true,
	Restarts: 7, PeakMemory: 1 << 29, MemoryLimit: 1 << 31,
}}

func withChecksum(numbers []byte) []byte {
	return fmt.Appendf(nil, "%08x%s", crc32.ChecksumIEEE(numbers), numbers)
}

func TestLineFormatIsStableAndAllowsFurtherColumns(t *testing.T) {
	numbers := " 1728000000 60 59 250000 1073741824 1099511627776 536870912 2147483648 1 5 6 7 3 4" +
		" 1" + strings.Repeat(" 0", 15) + " 2" + strings.Repeat(" 0", 20) + " 2"
	if got, want := string(appendLine(nil, fullSample)), string(withChecksum([]byte(numbers)))+"\n"; got != want {
		t.Errorf("line = %q, want %q", got, want)
	}
	for _, further := range []string{"", " 0 0 8 9"} {
		if got, ok := parseLine(withChecksum([]byte(numbers + further))); !ok || !reflect.DeepEqual(got, fullSample) {
			t.Errorf("with %q: sample = %+v, %v; want %+v", further, got, ok, fullSample)
		}
	}
}

func TestLineEndsWithRequestsInFlight(t *testing.T) {
	want := timedSample{day, Sample{Seconds: 60, InFlightSeconds: 90, HasInFlight: true}}
	line := withChecksum([]byte(" 86400 60" + strings.Repeat(" 0", 50) + " 1 90"))

	if got := bytes.TrimSpace(appendLine(nil, want)); !bytes.Equal(got, line) {
		t.Errorf("line = %q, want %q", got, line)
	}
	if got, ok := parseLine(line); !ok || got != want {
		t.Errorf("sample = %+v, %v; want %+v", got, ok, want)
	}
}

// FuzzParseLine also gives its input a valid checksum, which the fuzzer would not find.
func FuzzParseLine(f *testing.F) {
	full := bytes.TrimSpace(appendLine(nil, fullSample))
	for _, seed := range []string{string(full), string(full[checksumLength:]), "", " ", " 1  2", " -1", " 1 70000"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, line := range [][]byte{input, withChecksum(input)} {
			s, ok := parseLine(line)
			if !ok {
				continue
			}
			if s.at < 0 {
				t.Errorf("%q has the time %d", line, s.at)
			}
			s.Usage, s.PeakMemory, s.MemoryLimit, s.Replicas = Usage{}, 0, 0, Replicas{} // these may be out of range
			s.InFlightSeconds = 0
			again, ok := parseLine(bytes.TrimSpace(appendLine(nil, s)))
			if !ok || again.at != s.at || again.Requests() != s.Requests() || again.Errors != s.Errors {
				t.Errorf("%q is %+v, but after saving %+v, %v", line, s, again, ok)
			}
		}
	})
}
