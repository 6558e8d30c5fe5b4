package stats

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strconv"
)

// A file has one line for each sample: a checksum of the rest of the line, and then whole numbers in the
// order of the constants below. Zeros at the end are left out. A later release may add columns at the end.
const (
	columnAt = iota // Unix time in seconds
	columnSeconds
	columnUsageSeconds
	columnCPU // in millionths of a core
	columnMemory
	columnDisk
	columnPeakMemory
	columnMemoryLimit
	columnHasReplicas
	columnHealthy
	columnDesired
	columnRestarts
	columnErrors
	columnConnections
	columnLatency
	columnLong        = columnLatency + len(Histogram{})
	columnHasInFlight = columnLong + len(LongHistogram{})
	columnInFlight    = columnHasInFlight + 1
	columns           = columnInFlight + 1
)

const checksumLength = 8

func appendLine(b []byte, s timedSample) []byte {
	n := [columns]uint64{
		columnAt: uint64(s.at), columnSeconds: uint64(s.Seconds), columnUsageSeconds: uint64(s.usageSeconds),
		columnCPU: uint64(math.Round(float64(s.Usage.CPU) * 1e6)), columnMemory: uint64(s.Usage.Memory),
		columnDisk:       uint64(s.Usage.Disk),
		columnPeakMemory: uint64(s.PeakMemory), columnMemoryLimit: uint64(s.MemoryLimit),
		columnHealthy: uint64(s.Replicas.Healthy), columnDesired: uint64(s.Replicas.Desired),
		columnRestarts: uint64(s.Restarts), columnErrors: uint64(s.Errors), columnConnections: uint64(s.Connections),
	}
	if s.HasReplicas {
		n[columnHasReplicas] = 1
	}
	if s.HasInFlight {
		n[columnHasInFlight], n[columnInFlight] = 1, uint64(s.InFlightSeconds)
	}

	for i := 0; s.Latency != nil && i < len(s.Latency); i++ {
		n[columnLatency+i] = uint64(s.Latency[i])
	}

	for i := 0; s.Long != nil && i < len(s.Long); i++ {
		n[columnLong+i] = uint64(s.Long[i])
	}

	used := n[:]
	for len(used) > 1 && used[len(used)-1] == 0 {
		used = used[:len(used)-1]
	}

	var numbers []byte
	for _, value := range used {
		numbers = strconv.AppendUint(append(numbers, ' '), value, 10)
	}

	return fmt.Appendf(b, "%08x%s\n", crc32.ChecksumIEEE(numbers), numbers)
}

// parseLine takes a line without its end, and reports whether it is intact.
func parseLine(line []byte) (timedSample, bool) {
	if len(line) <= checksumLength {
		return timedSample{}, false
	}

	checksum, err := strconv.ParseUint(string(line[:checksumLength]), 16, 32)
	if err != nil || uint32(checksum) != crc32.ChecksumIEEE(line[checksumLength:]) {
		return timedSample{}, false
	}

	var n [columns]uint64
	used := 0
	for field := range bytes.SplitSeq(line[checksumLength+1:], []byte{' '}) {
		if used == columns {
			break
		}
		if n[used], err = strconv.ParseUint(string(field), 10, 63); err != nil {
			return timedSample{}, false
		}
		used++
	}

	s := Sample{
		Seconds: uint16(n[columnSeconds]), usageSeconds: uint16(n[columnUsageSeconds]),
		Usage:      Usage{float32(n[columnCPU]) / 1e6, float32(n[columnMemory]), float32(n[columnDisk])},
		PeakMemory: float32(n[columnPeakMemory]), MemoryLimit: float32(n[columnMemoryLimit]),
		Replicas: Replicas{int32(n[columnHealthy]), int32(n[columnDesired])}, HasReplicas: n[columnHasReplicas] == 1,
		Restarts: uint32(n[columnRestarts]), Errors: uint32(n[columnErrors]), Connections: uint32(n[columnConnections]),
		InFlightSeconds: float32(n[columnInFlight]), HasInFlight: n[columnHasInFlight] == 1,
	}

	if slices.Max(n[columnLatency:columnLong]) > 0 {
		s.Latency = &Histogram{}
		for i := range s.Latency {
			s.Latency[i] = uint32(n[columnLatency+i])
		}
	}

	if slices.Max(n[columnLong:columnHasInFlight]) > 0 {
		s.Long = &LongHistogram{}
		for i := range s.Long {
			s.Long[i] = uint32(n[columnLong+i])
		}
	}

	return timedSample{int64(n[columnAt]), s}, true
}
