package takeover

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"orch/agent/lib/disk"
	"orch/cmd/orchctl/cli"
)

// record has what Docker forgets when a take-over stops the containers, by their IDs. A repeat needs it only to
// start the right ones again. Whether data may be replaced is decided by the cluster.
type record map[string]earlierState

type earlierState struct {
	Running   bool      `json:"running"`
	StartedAt time.Time `json:"started_at"`
	Restart   string    `json:"restart"`
	// PortsDeferred is set if the node on this server left ports 80 and 443 to Docker until the take-over.
	PortsDeferred bool `json:"ports_deferred,omitempty"`
}

// stateOf returns the state of a container before any take-over.
func (r record) stateOf(c container) earlierState {
	earlier, recorded := r[c.ID]
	state := earlierState{c.State.Running, c.State.StartedAt, c.restartPolicy(), earlier.PortsDeferred}
	if recorded && state.Restart == noRestart {
		state.Restart = earlier.Restart
	}
	if earlier.Running && earlier.StartedAt.Equal(state.StartedAt) {
		state.Running = true
	}
	return state
}

// wasTakenOver reports whether a take-over of the container's own project has stopped it.
func wasTakenOver(c container) bool {
	path, err := recordPath(c.project())
	if err != nil {
		return false
	}

	r, _ := readRecord(path) // that project's take-over reports a damaged record
	earlier, recorded := r[c.ID]
	return recorded && earlier.StartedAt.Equal(c.State.StartedAt)
}

// anyTookWebPorts reports whether the take-over of any project has given ports 80 and 443 to the node.
func anyTookWebPorts() bool {
	pattern, err := recordPath("*")
	if err != nil {
		return false
	}

	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
		r, _ := readRecord(path) // that project's take-over reports a damaged record
		for _, earlier := range r {
			if earlier.PortsDeferred {
				return true
			}
		}
	}

	return false
}

func recordPath(project string) (string, error) {
	dir, err := cli.StateDir()
	return filepath.Join(dir, "orch-take-over", filepath.Base(project)+".json"), err
}

func readRecord(path string) (r record, err error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &r)
	}
	if err != nil {
		return nil, fmt.Errorf("read the record of an earlier take-over: %w: remove %s", err, path)
	}
	return r, nil
}

func (r record) write(path string) error {
	content, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err != nil {
		return err
	}
	return disk.WriteAtomically(path, content)
}
