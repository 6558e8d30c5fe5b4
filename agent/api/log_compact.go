package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A client asks for the compact format of a log search with compact=1. It has two more kinds of lines than the
// JSON format, so one decoder reads both, and a node that ignores the parameter needs no negotiation:
//
//	=SLOT {JSON}      an entry, which is also stored in that slot
//	+SLOT NANOS TEXT  an entry like the one in that slot, but so many nanoseconds later, and with that line

// CompactLogsType is the media type of the compact format.
const CompactLogsType = "application/vnd.orch.logs"

// maxLogSlots bounds the entries that each side of a stream remembers.
const maxLogSlots = 4096

var errLogFormat = errors.New("invalid line in a stream of logs")

// LogEncoder writes entries in the compact format, each with one Write.
type LogEncoder struct {
	w     io.Writer
	slots map[LogEntry]logSlot // by the entry without its time and line
	line  []byte
}

type logSlot struct {
	number int
	at     time.Time
}

// NewLogEncoder returns an encoder for one stream.
func NewLogEncoder(w io.Writer) *LogEncoder {
	return &LogEncoder{w: w, slots: map[LogEntry]logSlot{}}
}

// Encode writes an entry.
func (enc *LogEncoder) Encode(e LogEntry) error {
	source := e
	source.At, source.Line = time.Time{}, ""

	slot, isStored := enc.slots[source]
	later := e.At.Round(0).Sub(slot.at)
	isPlainLine := !strings.Contains(e.Line, "\n") && utf8.ValidString(e.Line)
	if !isStored || !isPlainLine || !slot.at.Add(later).Equal(e.At) {
		return enc.store(source, e)
	}

	line := strconv.AppendInt(append(enc.line[:0], '+'), int64(slot.number), 10)
	line = strconv.AppendInt(append(line, ' '), int64(later), 10)
	line = append(append(line, ' '), e.Line...)
	enc.line = append(line, '\n')

	_, err := enc.w.Write(enc.line)
	return err
}

func (enc *LogEncoder) store(source, e LogEntry) error {
	object, err := json.Marshal(e)
	if err != nil {
		return err
	}

	if len(enc.slots) == maxLogSlots {
		clear(enc.slots)
	}
	slot, isStored := enc.slots[source]
	if !isStored {
		slot.number = len(enc.slots)
	}
	slot.at = e.At.Round(0) // the decoder has no monotonic clock reading
	enc.slots[source] = slot

	_, err = io.WriteString(enc.w, "="+strconv.Itoa(slot.number)+" "+string(object)+"\n")
	return err
}

// logDecoder reads the lines of one stream, in either format.
type logDecoder struct{ slots []LogEntry }

// decode takes a line with its newline.
func (dec *logDecoder) decode(line []byte) (LogEntry, error) {
	if line[0] != '=' && line[0] != '+' {
		return decodeJSON[LogEntry](line)
	}

	number, rest, _ := bytes.Cut(line[1:len(line)-1], []byte(" "))
	slot, err := strconv.Atoi(string(number))
	if err != nil || slot < 0 || slot >= maxLogSlots {
		return LogEntry{}, errLogFormat
	}
	if line[0] == '=' {
		return dec.store(slot, rest)
	}

	nanos, text, hasText := bytes.Cut(rest, []byte(" "))
	later, err := strconv.ParseInt(string(nanos), 10, 64)
	if err != nil || !hasText || slot >= len(dec.slots) {
		return LogEntry{}, errLogFormat
	}

	e := dec.slots[slot]
	e.At, e.Line = e.At.Add(time.Duration(later)), string(text)
	return e, nil
}

func (dec *logDecoder) store(slot int, object []byte) (LogEntry, error) {
	e, err := decodeJSON[LogEntry](object)
	if err != nil || slot > len(dec.slots) {
		return LogEntry{}, errLogFormat
	}

	if slot == len(dec.slots) {
		dec.slots = append(dec.slots, LogEntry{})
	}
	dec.slots[slot] = e
	dec.slots[slot].Line = "" // it may be long
	return e, nil
}
