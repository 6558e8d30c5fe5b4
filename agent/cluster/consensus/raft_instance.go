package consensus

import (
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// raftInstance is one raft.Raft from its start to its shutdown. A node creates a new instance each
// time it restarts Raft.
type raftInstance struct {
	*raft.Raft
	stopped  chan struct{} // closed when it has shut down
	stopOnce sync.Once

	startIndex uint64 // the end of the log when it started
}

func (r *raftInstance) shutDown() error {
	defer r.stopOnce.Do(func() { close(r.stopped) })
	return r.Shutdown().Error()
}

// wait waits until f completes or the instance shuts down. Raft never completes requests that are
// queued at or after its shutdown. Its futures have a ShutdownCh field that ends the wait, but Raft
// sets it on only a few of them. Their types are unexported, so the field is set by reflection.
func (r *raftInstance) wait(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if ch := v.Elem().FieldByName("ShutdownCh"); ch.CanSet() && ch.Type() == reflect.TypeOf(r.stopped) {
			ch.Set(reflect.ValueOf(r.stopped))
		}
	}
	return f.Error()
}
