package logs

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"orch/agent/api"
	"orch/fsm"
)

func TestLogResumesUntilItsContainerIsReplaced(t *testing.T) {
	const (
		one     = "web/1 | 2026-01-01T00:00:01Z one\n"
		two     = "web/1 | 2026-01-01T00:00:02Z two\n"
		three   = "web/1 | 2026-01-01T00:00:03Z three\n"
		broken  = "orchd: web/1 on n2: unexpected EOF\n"
		resumed = "orchd: web/1 on n2: the log continues after an interruption; lines may be missing\n"
		failed  = "orchd: log stream of web failed\n"
	)
	for _, tc := range []struct {
		name    string
		times   bool
		streams []string // one that does not end with a newline breaks
		want    string
		tails   []int
	}{
		{"killed", true, []string{one + two + "web/1 | 20", "", one + two + three}, one + two + broken + resumed + three, []int{5, 1000, 1000}},
		{"stopped, without times", false, []string{one, one, three}, one + resumed + three, []int{5, 1, 1}},
		{"failing at first", true, []string{failed, failed, one}, failed + resumed + one, []int{5, 5, 5}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			var tails []int
			row := fsm.Container{Service: "web", Number: 1, Node: "n2", Observed: fsm.Running}
			l := resumingLog{row: row, query: api.LogQuery{Tail: 5, Times: tc.times}, out: &out}
			l.rows = func() []fsm.Container { return []fsm.Container{row} }
			l.read = func(_ context.Context, q api.LogQuery, w io.Writer) error {
				text := tc.streams[len(tails)]
				if tails = append(tails, q.Tail); len(tails) == len(tc.streams) {
					row.Generation++
				}
				if _, err := io.WriteString(w, text); err != nil || strings.HasSuffix(text, "\n") {
					return err
				}
				return io.ErrUnexpectedEOF
			}
			l.follow(t.Context())
			if out.String() != tc.want || !slices.Equal(tails, tc.tails) {
				t.Errorf("%s: log = %q with tails %v, want %q with %v", tc.name, out.String(), tails, tc.want, tc.tails)
			}
		})
	}
}
