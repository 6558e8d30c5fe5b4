package process

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

// containerRecord is the persistent state of one container, stored in its own file.
type containerRecord struct {
	ID          string            `json:"id"`
	Name        string            `json:"name"`
	Image       string            `json:"image"`
	Labels      map[string]string `json:"labels"`
	State       string            `json:"state"` // created, running, exited
	ExitCode    int               `json:"exit_code"`
	Reason      string            `json:"reason,omitempty"`
	HostIP      string            `json:"host_ip"`
	HostPort    int               `json:"host_port"`
	Created     time.Time         `json:"created"`
	LogMaxBytes int64             `json:"log_max_bytes"`
	LogMaxFiles int               `json:"log_max_files"`
	Process     processIdentity   `json:"process"`
	// Mounts holds the host paths. It is nil only in the record of an earlier release.
	Mounts []string `json:"mounts"`
}

// childProcess is this daemon's state for a container. Of the record's fields, only State,
// ExitCode, Reason and Process change. Process.mu guards those and the fields below.
type childProcess struct {
	containerRecord
	startedByUs bool // started by this daemon, which waits for it
	paused      bool
	done        chan struct{} // closed when the process exits
}

func (c *childProcess) addr() string { return net.JoinHostPort(c.HostIP, strconv.Itoa(c.HostPort)) }

func (c *childProcess) path(dir string) string { return filepath.Join(dir, c.ID+".json") }

func (c *childProcess) logPath(dir string) string { return filepath.Join(dir, c.ID+".log") }

func (c *childProcess) event(kind string) engine.Event {
	labels := c.Labels
	if kind == "die" {
		labels = maps.Clone(labels)
		labels["exitCode"] = strconv.Itoa(c.ExitCode)
	}
	return engine.Event{Name: c.Name, ID: c.ID, Kind: kind, Labels: labels, At: time.Now()}
}

// save writes the record atomically.
func (c *childProcess) save(dir string) error {
	data, err := json.MarshalIndent(c.containerRecord, "", "  ")
	if err != nil {
		return fmt.Errorf("encode container record: %w", err)
	}
	if err := disk.WriteAtomically(c.path(dir), data); err != nil {
		return fmt.Errorf("write container record: %w", err)
	}
	return nil
}

// loadRecords reads every record in dir. An unreadable record is an error, because its process
// would never be found again.
func loadRecords(dir string) ([]containerRecord, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, fmt.Errorf("process directory: %w", err)
	}

	var out []containerRecord
	for _, path := range files {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("read container record: %w", err)
		}

		var r containerRecord
		err = json.Unmarshal(data, &r)
		if err == nil && (!engine.ValidNameRE.MatchString(r.Name) || r.ID != strings.TrimSuffix(filepath.Base(path), ".json")) {
			err = fmt.Errorf("invalid container name or ID")
		}
		if err != nil {
			return nil, fmt.Errorf("container record %s is damaged (%w): stop the process it names, then remove the file", path, err)
		}
		out = append(out, r)
	}

	return out, nil
}
