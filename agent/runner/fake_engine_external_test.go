package runner_test

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/runner"
)

// This file simulates external changes to containers, which are addressed by name.

func (fe *fakeEngine) find(name string) *fakeContainer {
	for _, b := range fe.containers {
		if b.Name == name {
			return b
		}
	}
	return nil
}

func (fe *fakeEngine) locked(f func()) {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	f()
}

func (fe *fakeEngine) crash(name string, code int, reason string) {
	fe.locked(func() { fe.exit(fe.find(name).ID, code, reason) })
}

func (fe *fakeEngine) forceRemove(name string) {
	fe.locked(func() {
		id := fe.find(name).ID
		fe.exit(id, 137, "")
		fe.remove(id)
	})
}

func (fe *fakeEngine) setState(name, state string) {
	fe.locked(func() {
		b := fe.find(name)
		b.State = state
		fe.publish(b, state)
	})
}

// addExternal adds a container that the runner did not create.
func (fe *fakeEngine) addExternal(c runner.Container) {
	fe.locked(func() {
		fe.serial++
		c.ID, c.Created = fmt.Sprintf("id%04d", fe.serial), time.Now()
		fe.containers[c.ID] = &fakeContainer{Container: c, log: "planted\n"}
	})
}

func (fe *fakeEngine) setDown(down bool) {
	fe.locked(func() {
		fe.down = down
		for r := range fe.subscribers {
			if down {
				r.stop()
			}
		}
	})
}

// names lists name=state of all containers, sorted.
func (fe *fakeEngine) names() []string {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	var out []string
	for _, b := range fe.containers {
		out = append(out, b.Name+"="+b.State)
	}
	slices.Sort(out)
	return out
}
