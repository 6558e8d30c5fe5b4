package worker_test

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/worker"
)

// This file simulates external changes to containers, which are addressed by name.

func (m *fakeEngine) find(name string) *fakeContainer {
	for _, b := range m.containers {
		if b.Name == name {
			return b
		}
	}
	return nil
}

func (m *fakeEngine) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *fakeEngine) crash(name string, code int, reason string) {
	m.locked(func() { m.exit(m.find(name).ID, code, reason) })
}

func (m *fakeEngine) forceRemove(name string) {
	m.locked(func() {
		id := m.find(name).ID
		m.exit(id, 137, "")
		m.remove(id)
	})
}

func (m *fakeEngine) setState(name, state string) {
	m.locked(func() {
		b := m.find(name)
		b.State = state
		m.publish(b, state)
	})
}

// addExternal adds a container that the worker did not create.
func (m *fakeEngine) addExternal(c worker.Container) {
	m.locked(func() {
		m.serial++
		c.ID, c.Created = fmt.Sprintf("id%04d", m.serial), time.Now()
		m.containers[c.ID] = &fakeContainer{Container: c, log: "planted\n"}
	})
}

func (m *fakeEngine) setDown(down bool) {
	m.locked(func() {
		m.down = down
		for r := range m.subscribers {
			if down {
				r.stop()
			}
		}
	})
}

// names lists name=state of all containers, sorted.
func (m *fakeEngine) names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []string
	for _, b := range m.containers {
		out = append(out, b.Name+"="+b.State)
	}
	slices.Sort(out)
	return out
}
