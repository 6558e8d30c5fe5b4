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

// IsData reports whether a path has uploads or a database, which no command generates again.
func IsData(p api.WrittenPath) bool {
	name := strings.TrimPrefix(p.Newest, p.Target+"/")
	return isUpload(name) || isDatabase(name)
}
