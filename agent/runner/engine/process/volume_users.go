package process

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"orch/agent/runner/engine"
)

// Peek returns the containers that dir holds now, for a program other than the daemon that
// owns it. The result writes nothing to dir and needs no Close. It can list and signal containers.
func Peek(dir string) (*Engine, error) {
	records, err := loadRecords(dir)
	if err != nil {
		return nil, err
	}
	p := &Engine{cfg: Config{Dir: dir}, children: map[string]*childProcess{}, closed: true}
	for _, r := range records {
		c := &childProcess{containerRecord: r, done: make(chan struct{})}
		if r.State == engine.StateCreated {
			c.findStarted()
		}
		p.children[r.ID] = c
	}
	return p, nil
}

// VolumeUsers returns the running and paused containers that have all the labels and mount one of
// dirs.
func (p *Engine) VolumeUsers(_ context.Context, labels map[string]string, dirs []string) ([]engine.VolumeUser, error) {
	var users []engine.VolumeUser
	for _, c := range p.allChildren() {
		proc, running := p.runningProcess(c)
		if !running || !engine.HasLabels(c.Labels, labels) {
			continue
		}
		paths := c.Mounts
		if paths == nil { // an earlier release started it, and its environment is how it finds its volumes
			paths = proc.environmentValues()
		}
		if slices.ContainsFunc(paths, func(path string) bool { return engine.IsInAny(path, dirs) }) {
			users = append(users, engine.VolumeUser{ID: c.ID, Name: c.Name,
				Paused: p.inspectChild(c).State == engine.StatePaused})
		}
	}
	return users, nil
}

// mountSources never returns nil; see containerRecord.Mounts.
func mountSources(mounts []engine.Mount) []string {
	sources := []string{}
	for _, m := range mounts {
		sources = append(sources, m.Source)
	}
	return sources
}

func (p processIdentity) environmentValues() (values []string) {
	env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.Pid)) // it may have just exited
	for kv := range strings.SplitSeq(string(env), "\x00") {
		_, value, _ := strings.Cut(kv, "=")
		values = append(values, value)
	}
	return values
}

// Terminate sends a container SIGTERM, and neither waits for it nor removes it.
func (p *Engine) Terminate(ctx context.Context, id string) error {
	c, err := p.find(id)
	if err != nil {
		return err
	}
	if proc, running := p.runningProcess(c); running {
		proc.signal(syscall.SIGTERM)
	}
	return p.Resume(ctx, id) // a paused process cannot handle SIGTERM
}
