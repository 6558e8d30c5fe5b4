package cli

import (
	"testing"
	"time"

	"orch/agent/api"
)

func TestResumedLogWarnsOnlyOfExpiredLinesThatItHasNotShown(t *testing.T) {
	last := time.Unix(1000, 0)
	for oldest, want := range map[time.Time]bool{last.Add(-time.Second): false, last.Add(time.Second): true} {
		var progress LogProgress
		hasWarned := false
		show := func(e api.LogEntry) error {
			hasWarned = hasWarned || e.Notice == api.LogExpired
			return nil
		}

		_, each := progress.Resume(api.LogSearch{}, show)
		each(api.LogEntry{Notice: api.LogFollowing})
		each(api.LogEntry{At: last, Service: "web", Number: 1})

		_, each = progress.Resume(api.LogSearch{}, show)
		each(api.LogEntry{At: oldest, Service: "web", Notice: api.LogExpired})
		if hasWarned != want {
			t.Errorf("log that begins %s after the last line: warned = %t, want %t", oldest.Sub(last), hasWarned, want)
		}
	}
}
