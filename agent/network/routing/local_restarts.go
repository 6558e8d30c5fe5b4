package routing

import (
	"maps"
	"sync"

	"orch/fsm"
)

// Without a leader, a node restarts its own dead containers, and their new addresses cannot be
// written to the state. Nor can the exit of one that stays stopped, whose address may go to any other
// container. The local proxy finds the actual addresses here.

// LocalRestarts holds the addresses of containers that were restarted, or have stopped, without a leader.
type LocalRestarts struct {
	notify func()

	mu    sync.Mutex
	addrs map[rowKey]restartedAddr
}

type rowKey struct {
	service string
	number  int
}

// restartedAddr is the old and the new address of one generation of a row.
type restartedAddr struct {
	created, generation uint64
	oldAddr, newAddr    string
}

// NewLocalRestarts calls notify after each new address.
func NewLocalRestarts(notify func()) *LocalRestarts {
	return &LocalRestarts{notify: notify, addrs: map[rowKey]restartedAddr{}}
}

// Record implements runner.Config.AddrChanged. An empty address leaves only the published port.
func (r *LocalRestarts) Record(row fsm.Container, addr string) {
	if r.localAddr(row) == addr {
		return // notify wakes the runner, which would report the address again
	}
	r.mu.Lock()
	r.addrs[rowKey{row.Service, row.Number}] = restartedAddr{row.Created, row.Generation, row.LocalAddr, addr}
	r.mu.Unlock()
	r.notify()
}

// ForgetRemoved drops the addresses of the rows that have been removed.
func (r *LocalRestarts) ForgetRemoved(v *fsm.State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.addrs, func(k rowKey, a restartedAddr) bool {
		_, exists := v.Container(k.service, k.number)
		return !exists && a.created <= v.Applied
	})
}

// localAddr returns the bridge address of a container on this node. A newer address in the state
// takes precedence.
func (r *LocalRestarts) localAddr(row fsm.Container) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, ok := r.addrs[rowKey{row.Service, row.Number}]
	switch {
	case !ok:
		return row.LocalAddr
	case a.created == row.Created && a.generation == row.Generation && a.oldAddr == row.LocalAddr:
		return a.newAddr
	}
	delete(r.addrs, rowKey{row.Service, row.Number})
	return row.LocalAddr
}
