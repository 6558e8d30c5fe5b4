package chaos

import (
	"context"
	"encoding/json"
	"io"
	"os/exec"
	"slices"
	"sync"
	"time"
)

// toolStream runs chaostool in a container and collects its output. The tool is restarted whenever
// it exits early, for example when the machine loses power.
type toolStream[T any] struct {
	mu      sync.Mutex
	values  []T
	input   io.WriteCloser // of the current process
	command string         // the latest command, which is resent after a restart
	ended   chan struct{}
}

const (
	restartDelay = 500 * time.Millisecond
	// exitTimeout is how long the tool may take to finish its last request or orchctl run after its
	// input is closed.
	exitTimeout = 20 * time.Second
)

// startTool runs chaostool in a container until ctx is done.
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

// run runs the tool once. Errors are ignored, because the machine may be down.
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

// send sends a command to the tool.
func (s *toolStream[T]) send(command string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.command = command + "\n"
	if s.input != nil {
		io.WriteString(s.input, s.command) // if the tool has exited, it gets the command after the restart
	}
}

// waitAll waits for the tool to exit and returns all its output.
func (s *toolStream[T]) waitAll() []T {
	<-s.ended
	return s.values
}

// all returns the values so far.
func (s *toolStream[T]) all() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.values)
}

// last returns the most recent value.
func (s *toolStream[T]) last() (v T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.values) > 0 {
		v = s.values[len(s.values)-1]
	}
	return v
}
