package main

import (
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// result is what one stage has cost.
type result struct {
	Name    string        `json:"name"`
	Beside  bool          `json:"beside,omitempty"`
	Began   time.Time     `json:"began"`
	Elapsed time.Duration `json:"elapsed"`
	// CPU is that of its own processes, without the Docker Engine and its containers.
	CPU    time.Duration `json:"cpu"`
	Failed bool          `json:"failed,omitempty"`
}

// runner starts no further stage after a failure. It lets a running one end, so that tests can clean up.
type runner struct {
	out              io.Writer
	progressInterval time.Duration

	mu      sync.Mutex // also for out
	results []result
}

func (r *runner) run(stages, beside []string) []result {
	var wg sync.WaitGroup
	wg.Go(func() { r.runInOrder(stages, r.runInForeground) })
	wg.Go(func() { r.runInOrder(beside, r.runBeside) })
	wg.Wait()
	slices.SortStableFunc(r.results, func(a, b result) int { return a.Began.Compare(b.Began) })
	return r.results
}

func (r *runner) runInOrder(stages []string, run func(name string, args []string) result) {
	for _, name := range stages {
		if r.hasFailed() {
			return
		}
		done := run(name, r.commandOf(name))
		r.mu.Lock()
		r.results = append(r.results, done)
		r.mu.Unlock()
	}
}

// commandOf returns the command of a stage. Make does not repeat the earlier ones as its prerequisites.
func (r *runner) commandOf(stage string) []string {
	if strings.Contains(stage, "/") {
		return []string{stage}
	}
	args := []string{"make", "--no-print-directory", stage}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, earlier := range r.results {
		if earlier.Name != stage {
			args = append(args, "--assume-old="+earlier.Name)
		}
	}
	return args
}

func (r *runner) runInForeground(name string, args []string) result {
	fmt.Fprintf(r, "==> %s\n", name)
	return r.measure(name, args, r)
}

// runBeside holds the output back until the stage has ended, so that it stands in one piece.
func (r *runner) runBeside(name string, args []string) result {
	var output bytes.Buffer
	done := r.measure(name, append([]string{"nice", "-n", "19"}, args...), &output)
	done.Beside = true
	fmt.Fprintf(r, "==> %s has ended\n%s", name, output.Bytes())
	return done
}

func (r *runner) measure(name string, args []string, output io.Writer) result {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = output, output
	done := result{Name: name, Began: time.Now()}
	ended := make(chan error)
	go func() { ended <- cmd.Run() }()
	ticker := time.NewTicker(r.progressInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			fmt.Fprintf(r, "... %s has been running for %s\n", name, formatDuration(time.Since(done.Began)))
		case err := <-ended:
			done.Elapsed = time.Since(done.Began)
			if cmd.ProcessState != nil {
				done.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			}
			if err != nil {
				done.Failed = true
				fmt.Fprintf(output, "%s has failed: %v\n", name, err)
			}
			return done
		}
	}
}

func (r *runner) hasFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.results, func(done result) bool { return done.Failed })
}

// Write lets the stages and the reports of progress share one output.
func (r *runner) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(p)
}
