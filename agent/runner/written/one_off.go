package written

import (
	"strings"
	"time"

	"orch/agent/api"
)

// OneOffStarts returns the Starts of a one-off container, whose every write counts.
func OneOffStarts(created time.Time) Starts {
	return Starts{Created: created, FirstHealthy: created.Add(-afterHealthy)}
}

// IsData reports whether the newest file of a path is an upload or a database.
func IsData(p api.WrittenPath) bool {
	return isData(strings.TrimPrefix(p.Newest, p.Target+"/"))
}

func isData(name string) bool { return isUpload(name) || isDatabase(name) }
