package consensus

import (
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// raftInstance is one Raft from its start to its shutdown. A node has one after another.
type raftInstance struct {
	*raft.Raft
	stopped  chan struct{} // closed when it has shut down
	stopOnce sync.Once
}

func (r *raftInstance) shutDown() error {
	defer r.stopOnce.Do(func() { close(r.stopped) })
	return r.Shutdown().Error()
}

// wait waits for f, but not beyond the run. Raft never answers what stands in its queues
// when it shuts down, or gets into them later. Its futures have a channel that ends the wait;
// it sets that on a few of them only, and their types are not exported.
func (r *raftInstance) wait(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if ch := v.Elem().FieldByName("ShutdownCh"); ch.CanSet() && ch.Type() == reflect.TypeOf(r.stopped) {
			ch.Set(reflect.ValueOf(r.stopped))
		}
	}
	return f.Error()
}
