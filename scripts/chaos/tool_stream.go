package chaos

import (
	"context"
	"encoding/json"
	"io"
	"os/exec"
	"sync"
	"time"
)

// toolStream is a program inside a container, and what it tells. It is started again as long as it ends
// before it is told to, as on a machine that has lost its power.
type toolStream[T any] struct {
	mu      sync.Mutex
	values  []T
	input   io.WriteCloser // of the one that runs
	command string         // the newest, which the next one gets too
	ended   chan struct{}
}

const (
	restartDelay = 500 * time.Millisecond
	// exitTimeout is how long a program may take to end with its input: its last request, or its last
	// orchctl.
	exitTimeout = 20 * time.Second
)

// startTool runs the program inside a container until ctx ends.
func startTool[T any](ctx context.Context, container string, args ...string) *toolStream[T] {
	s := &toolStream[T]{ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		tick := time.NewTicker(restartDelay)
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
func (s *toolStream[T]) run(ctx context.Context, args []string) {
	processCtx, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	cmd := exec.CommandContext(processCtx, "docker", args...)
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
	io.WriteString(input, s.command)
	s.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		input.Close()
		select {
		case <-processCtx.Done():
		case <-time.After(exitTimeout):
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
		s.values = append(s.values, v)
		s.mu.Unlock()
	}
	input.Close()
	cmd.Wait()
}

// send gives the program an order.
func (s *toolStream[T]) send(command string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.command = command + "\n"
	if s.input != nil {
		io.WriteString(s.input, s.command) // one that has ended gets it when it is there again
	}
}

// waitAll waits for the end of the program, and returns what it has told.
func (s *toolStream[T]) waitAll() []T {
	<-s.ended
	return s.values
}

// last is the newest that was told.
func (s *toolStream[T]) last() (v T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.values) > 0 {
		v = s.values[len(s.values)-1]
	}
	return v
}
