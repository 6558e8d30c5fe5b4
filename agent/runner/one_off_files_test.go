package runner_test

import (
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
)

func TestOneOffReportsTheFilesThatAreRemovedWithIt(t *testing.T) {
	for dir, want := range map[string]struct{ discards, warns, fails bool }{
		"uploads":   {discards: true},
		"media":     {warns: true, fails: true},
		"generated": {warns: true},
		"tmp":       {},
	} {
		withWritingNode(t, sourceMarks, func(h *writingNode) {
			var warning string
			command := runner.OneOffCommand{Words: []string{"import"}, Warn: func(text string) { warning = text }}
			command.DiscardsFiles = want.discards
			_, err := h.runner.RunOneOff(h.t.Context(), h.row(1), command, func(s runner.Spec) (int, error) {
				h.writeAfter(time.Second, dir)
				if s.AfterExit != nil {
					s.AfterExit("one-off")
				}
				return 0, nil
			})

			warns := strings.Contains(warning, "/app/"+dir+"/file") && strings.Contains(warning, `source: "./`+dir)
			if warns != want.warns || (err != nil) != want.fails {
				h.t.Errorf("%s: warning = %q, err = %v; want %+v", dir, warning, err, want)
			}
		})
	}
}
