package consensus

import (
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// run is one Raft from its start to its shutdown. A node has one after another.
type run struct {
	*raft.Raft
	over   chan struct{} // closed when it has shut down
	ending sync.Once
}

func (r *run) shutDown() error {
	defer r.ending.Do(func() { close(r.over) })
	return r.Shutdown().Error()
}

// answer waits for f, but not beyond the run. Raft never answers what stands in its queues
// when it shuts down, or gets into them later. Its futures have a channel that ends the wait;
// it sets that on a few of them only, and their types are not exported.
func (r *run) answer(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if ch := v.Elem().FieldByName("ShutdownCh"); ch.CanSet() && ch.Type() == reflect.TypeOf(r.over) {
			ch.Set(reflect.ValueOf(r.over))
		}
	}
	return f.Error()
}
