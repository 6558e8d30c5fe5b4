package chaos

import (
	"context"
	"encoding/json"
	"io"
	"os/exec"
	"sync"
	"time"
)

// stream is a program inside a container, and what it tells. It is started again as long as it ends
// before it is told to, as on a machine that has lost its power.
type stream[T any] struct {
	mu    sync.Mutex
	told  []T
	input io.WriteCloser // of the one that runs
	order string         // the newest, which the next one gets too
	ended chan struct{}
}

const (
	restartPause = 500 * time.Millisecond
	// endPause is how long a program may take to end with its input: its last request, or its last
	// orchctl.
	endPause = 20 * time.Second
)

// listen runs the program inside a container until ctx ends.
func listen[T any](ctx context.Context, container string, args ...string) *stream[T] {
	s := &stream[T]{ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		tick := time.NewTicker(restartPause)
		defer tick.Stop()
		for ctx.Err() == nil {
			s.run(ctx, append([]string{"exec", "-i", container, "chaostool"}, args...))
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	}()
	return s
}

// run is one life of the program. That it fails says nothing: its machine may be gone.
func (s *stream[T]) run(ctx context.Context, args []string) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	cmd := exec.CommandContext(life, "docker", args...)
	input, err := cmd.StdinPipe()
	if err != nil {
		return
	}
	output, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		input.Close()
		return
	}
	s.mu.Lock()
	s.input = input
	io.WriteString(input, s.order)
	s.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		input.Close()
		select {
		case <-life.Done():
		case <-time.After(endPause):
			kill()
		}
	})
	defer stop()
	for lines := json.NewDecoder(output); ; {
		var v T
		if lines.Decode(&v) != nil {
			break
		}
		s.mu.Lock()
		s.told = append(s.told, v)
		s.mu.Unlock()
	}
	input.Close()
	cmd.Wait()
}

// tell gives the program an order.
func (s *stream[T]) tell(order string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order = order + "\n"
	if s.input != nil {
		io.WriteString(s.input, s.order) // one that has ended gets it when it is there again
	}
}

// all waits for the end of the program, and returns what it has told.
func (s *stream[T]) all() []T {
	<-s.ended
	return s.told
}

// last is the newest that was told.
func (s *stream[T]) last() (v T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.told) > 0 {
		v = s.told[len(s.told)-1]
	}
	return v
}
