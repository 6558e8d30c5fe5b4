package sampling

import (
	"encoding/json"
	"os"
	"path/filepath"
	"sync/atomic"

	"orch/agent/api"
	"orch/agent/lib/disk"
)

// warningList holds the result of the last check.
type warningList struct{ last atomic.Value }

// Warnings returns those of the last check.
func (l *warningList) Warnings() []api.ResourceWarning {
	warnings, _ := l.last.Load().([]api.ResourceWarning) // nil before the first
	return warnings
}

func (l *warningList) set(warnings []api.ResourceWarning) { l.last.Store(warnings) }

// loadJSON returns what saveJSON has written, or the zero value if that is missing or damaged.
func loadJSON[T any](path string) (value T) {
	var read T
	if content, err := os.ReadFile(path); err == nil && json.Unmarshal(content, &read) == nil {
		return read
	}
	return value
}

// saveJSON keeps what a check must remember over a restart. If that fails, the check only starts afresh.
func saveJSON(path string, value any) {
	if content, err := json.Marshal(value); err == nil && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = disk.WriteAtomically(path, content)
	}
}
