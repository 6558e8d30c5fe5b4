package api

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func decodeLogStream(t *testing.T, stream []byte) (entries []LogEntry, err error) {
	err = decodeStream(t.Context(), &Client{}, bytes.NewReader(stream), new(logDecoder).decode, func(e LogEntry) error {
		entries = append(entries, e)
		return nil
	})
	return entries, err
}

// expectSameAsJSON checks that a client gets the same from both formats, and returns the compact one.
func expectSameAsJSON(t *testing.T, entries []LogEntry) string {
	t.Helper()
	var compact, plain bytes.Buffer
	encoder := NewLogEncoder(&compact)
	for _, e := range entries {
		if encoder.Encode(e) != nil || json.NewEncoder(&plain).Encode(e) != nil {
			t.Fatalf("cannot encode %+v", e)
		}
	}

	got, err := decodeLogStream(t, compact.Bytes())
	want, plainErr := decodeLogStream(t, plain.Bytes())
	if err != nil || plainErr != nil || len(got) != len(entries) {
		t.Fatalf("decoded %d of %d entries: %v, %v", len(got), len(entries), err, plainErr)
	}

	for i := range got {
		got[i].At, want[i].At = got[i].At.UTC(), want[i].At.UTC()
		if got[i] != want[i] {
			t.Fatalf("entry %d = %+.200v, want %+.200v", i, got[i], want[i])
		}
	}
	return compact.String()
}

func TestCompactLogsHaveOneObjectForEachSource(t *testing.T) {
	var entries []LogEntry
	for i := range 100 {
		entries = append(entries, LogEntry{At: time.Now(), Service: "web", Number: i%2 + 1, Node: "n1", Line: "text"})
	}
	if objects := strings.Count(expectSameAsJSON(t, entries), "{"); objects != 2 {
		t.Errorf("the stream has %d JSON objects, want one for each of two replicas", objects)
	}
}

func TestCompactLogsWithMoreSourcesThanSlots(t *testing.T) {
	var entries []LogEntry
	for i := range maxLogSlots + 10 {
		e := LogEntry{At: time.Unix(int64(i), 0), Number: i}
		entries = append(entries, e, e, LogEntry{Line: "first source"})
	}
	expectSameAsJSON(t, entries)
}

func FuzzCompactLogsEqualJSON(f *testing.F) {
	for _, line := range []string{"", " a ", "a\n+0 0 b", "\xff", `{"error":{}}`, strings.Repeat("a", 1<<17)} {
		f.Add(line, int64(-1))
	}
	f.Fuzz(func(t *testing.T, line string, nanos int64) {
		e := LogEntry{At: time.Unix(0, nanos), Service: "web", Line: line}
		notice := LogEntry{Notice: LogWarning, Line: line}
		expectSameAsJSON(t, []LogEntry{{Service: "web"}, e, notice, e, notice, {Service: "web"}})
	})
}

func FuzzLogDecoderRefusesOrCountsEveryLine(f *testing.F) {
	for _, stream := range []string{"=0 {}\n+0 1 a\n", "+0 1 a\n", "=1 {}\n", "=-1 {}\n", "=0 {}\n+0 1\n", "+\n", "\n",
		"=0 {}\n+0 1 cut"} {
		f.Add([]byte(stream))
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		lines := len(bytes.SplitAfter(bytes.TrimSuffix(stream, []byte("\n")), []byte("\n")))
		if entries, err := decodeLogStream(t, stream); err == nil && len(stream) > 0 && len(entries) != lines {
			t.Errorf("decoded %d entries from %d lines, without an error", len(entries), lines)
		}
	})
}
