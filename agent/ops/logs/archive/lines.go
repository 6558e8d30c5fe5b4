package archive

import (
	"bytes"
	"time"

	"orch/agent/runner/engine"
)

// MaxLine is about the longest line that is not split, in bytes, with room for its source and time.
const MaxLine = engine.MaxLogLine + 1<<10

// stampLayout is how Docker writes a line's time. Stamps have one length, so they compare as text.
const stampLayout = "2006-01-02T15:04:05.000000000Z"

// dockerChunk is the size of the pieces in which Docker stores a long line. It stamps each of them,
// and earlier releases saved them that way.
const dockerChunk = 16 << 10

// Stamp formats a time like that of a line.
func Stamp(at time.Time) []byte { return at.UTC().AppendFormat(nil, stampLayout) }

// StampTime returns the time of a stamp, or zero.
func StampTime(stamp []byte) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, string(stamp))
	return at
}

// Splitter is a writer that splits a container's output into lines.
type Splitter struct {
	// Timed is set if lines begin with a stamp. One that does not gets that of the line before.
	Timed bool
	// Each receives a line without its end. Both slices are valid only during the call, and the stamp is
	// empty if there is none.
	Each func(stamp, text []byte) error

	stamp, rest []byte
}

func (s *Splitter) Write(p []byte) (int, error) {
	n := len(p)
	for {
		end := bytes.IndexByte(p, '\n')
		if end < 0 {
			if s.rest = append(s.rest, p...); len(s.rest) >= MaxLine {
				return n, s.Flush()
			}
			return n, nil
		}

		line := p[:end]
		if len(s.rest) > 0 {
			line = append(s.rest, line...)
			s.rest = line[:0]
		}
		if err := s.emit(line); err != nil {
			return 0, err
		}
		p = p[end+1:]
	}
}

// Flush passes on a last line that has no end.
func (s *Splitter) Flush() error {
	line := s.rest
	s.rest = nil
	if len(line) == 0 {
		return nil
	}
	return s.emit(line)
}

func (s *Splitter) emit(line []byte) error {
	const n = len(stampLayout)
	if s.Timed && startsWithStamp(line) {
		prefix := line[:n+1]
		s.stamp = append(s.stamp[:0], line[:n]...)
		line = line[n+1:]
		if len(line) > dockerChunk {
			line = bytes.ReplaceAll(line, prefix, nil)
		}
	}
	if last := len(line) - 1; last >= 0 && line[last] == '\r' { // a terminal's line end
		line = line[:last]
	}
	return s.Each(s.stamp, line)
}

func startsWithStamp(line []byte) bool {
	const n = len(stampLayout)
	return len(line) > n && line[10] == 'T' && line[n-1] == 'Z' && line[n] == ' '
}
