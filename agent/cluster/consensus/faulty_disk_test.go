package consensus

import (
	"sync"

	"github.com/hashicorp/raft"
)

// faultyDisk is a real store whose writes can be made to fail or hang.
type faultyDisk struct {
	diskStore

	mu     sync.Mutex
	err    error
	hang   chan struct{}
	writes []string // the successful writes, in order
}

func (f *faultyDisk) wrap(d diskStore) diskStore {
	f.diskStore = d
	return f
}

// fail makes every write return err. A nil error ends the failure.
func (f *faultyDisk) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// stall makes every write wait until the returned function is called.
func (f *faultyDisk) stall() (resume func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hang := make(chan struct{})
	f.hang = hang
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.hang == hang {
			f.hang = nil
			close(hang)
		}
	}
}

func (f *faultyDisk) beforeWrite(what string) error {
	f.mu.Lock()
	hang, err := f.hang, f.err
	f.mu.Unlock()
	if hang != nil {
		<-hang
	}
	if err == nil {
		f.mu.Lock()
		f.writes = append(f.writes, what)
		f.mu.Unlock()
	}
	return err
}

func (f *faultyDisk) StoreLogs(l []*raft.Log) error {
	if err := f.beforeWrite("logs"); err != nil {
		return err
	}
	return f.diskStore.StoreLogs(l)
}

func (f *faultyDisk) DeleteRange(first, last uint64) error {
	if err := f.beforeWrite("delete"); err != nil {
		return err
	}
	return f.diskStore.DeleteRange(first, last)
}

func (f *faultyDisk) Set(k, v []byte) error {
	if err := f.beforeWrite(string(k)); err != nil {
		return err
	}
	return f.diskStore.Set(k, v)
}

func (f *faultyDisk) SetUint64(k []byte, v uint64) error {
	if err := f.beforeWrite(string(k)); err != nil {
		return err
	}
	return f.diskStore.SetUint64(k, v)
}
