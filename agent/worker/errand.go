package worker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"

	"orch/fsm"
)

// Errand runs a command for a person, in a container of its own that is like a row's of this node.
// run gets what the engine is to run, and returns at its end.
func (w *Worker) Errand(ctx context.Context, row fsm.Container, command []string, run func(Spec) (int, error)) (int, error) {
	sv, ok := w.views.View().Service(row.Service)
	if !ok {
		return 0, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, row.Service)
	}
	made, replica := sv.Made(row), row.Number
	row.Number, row.Port, row.Generation, row.Image, row.ImageID = 0, 0, rand.Uint64()|1<<63, made.Spec.Image, made.ImageID // above those of tasks
	mark := strconv.FormatUint(row.Generation, 10)
	defer w.expect(mark, row.Service)()
	spec, err := w.prepareAs(ctx, row, made, replica)
	if err != nil {
		if v := w.judge(ctx, row, err); !v.again {
			err = fmt.Errorf("%s", v.reason)
		}
		return 0, err
	}
	spec.alone(w.taskLabels(made.Spec, mark), command)
	return run(spec)
}

// expect has passes leave the container with that mark alone, and its files, until done is called.
func (w *Worker) expect(mark, service string) (done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.errands[mark] = service
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.errands, mark)
		w.wake()
	}
}
