package agent

import (
	"sync"
	"time"

	"orch/fsm"
)

// Without a leader a node starts its own dead containers again, and the table can not say
// where they answer: this node's proxy asks here.

// leaderlessGrace is how long nobody leads until then: some elections of the lan profile, so
// that the leader heals wherever there is one.
const leaderlessGrace = 3 * time.Second

// LeaderLost implements worker.Config.Alone.
func (t *Views) LeaderLost() bool {
	since := t.Raft.Leaderless()
	return !since.IsZero() && time.Since(since) >= leaderlessGrace && t.Leader() == "" && !t.identity.Excluded.Load()
}

// localRestarts are the addresses of containers that were started again without a leader.
type localRestarts struct {
	notify func()

	mu    sync.Mutex
	addrs map[rowKey]restartedAddr
}

type rowKey struct {
	service string
	number  int
}

// restartedAddr is where a generation answers, and where it did.
type restartedAddr struct {
	created, generation uint64
	oldAddr, newAddr    string
}

func newLocalRestarts(notify func()) *localRestarts {
	return &localRestarts{notify: notify, addrs: map[rowKey]restartedAddr{}}
}

// record implements worker.Config.Moved.
func (m *localRestarts) record(row fsm.Container, addr string) {
	m.mu.Lock()
	m.addrs[rowKey{row.Service, row.Number}] = restartedAddr{row.Created, row.Generation, row.LocalAddr, addr}
	m.mu.Unlock()
	m.notify()
}

// localAddr is where a container of this node answers on its bridge. What the table has learnt
// since then counts.
func (m *localRestarts) localAddr(row fsm.Container) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, ok := m.addrs[rowKey{row.Service, row.Number}]
	switch {
	case !ok:
		return row.LocalAddr
	case a.created == row.Created && a.generation == row.Generation && a.oldAddr == row.LocalAddr:
		return a.newAddr
	}
	delete(m.addrs, rowKey{row.Service, row.Number})
	return row.LocalAddr
}
