package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const idleSpan = 5 * time.Second

// action does something to the project of a trial, and measures it.
type action func(context.Context, *trial) sample

// measure returns the cost of f, which may add to the sample.
func (t *trial) measure(f func(*sample) error) (s sample) {
	t.registryRequests.Store(0)
	cpuBefore := t.daemonCPU()
	start := time.Now()

	s.err = f(&s)

	s.wall = cmp.Or(s.wall, time.Since(start))
	s.daemonCPU = t.daemonCPU() - cpuBefore
	s.registryRequests = int(t.registryRequests.Load())
	return s
}

func (t *trial) daemonCPU() (sum time.Duration) {
	if t.cluster != nil {
		for _, n := range t.cluster.Nodes {
			sum += processCPU(n.Pid())
		}
	}
	return sum
}

// processCPU reads the clock that clock_getcpuclockid(3) would return. It includes threads that have ended.
func processCPU(pid int) time.Duration {
	var used unix.Timespec
	unix.ClockGettime(int32(^pid<<3|2), &used)
	return time.Duration(used.Nano())
}

// client returns a command of orchctl or Compose for the project. APP stands for the program of its containers.
func (t *trial) client(ctx context.Context, args string) *exec.Cmd {
	argv := []string{t.compose, "-f", "compose.yaml"}
	if t.cluster != nil {
		argv = []string{filepath.Join(t.cluster.Binaries.Dir, "orchctl"), "--addr", t.cluster.Nodes[0].Socket}
	}
	argv = append(argv, "-p", t.project)
	argv = append(argv, strings.Fields(strings.ReplaceAll(args, "APP", t.app))...)

	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = t.projectDir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a second Ctrl-C must not end the cleanup
	return cmd
}

// run runs a command of orchctl or Compose, and returns its output with its cost.
func (t *trial) run(ctx context.Context, args string) (output []byte, s sample) {
	s = t.measure(func(s *sample) (err error) {
		cmd := t.client(ctx, args)
		if output, err = cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", args, cmp.Or(context.Cause(ctx), err), output[max(0, len(output)-300):])
		}
		s.clientCPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		return nil
	})
	return output, s
}

func command(args string) action {
	return func(ctx context.Context, t *trial) sample {
		_, s := t.run(ctx, args)
		return s
	}
}

func stayIdle(ctx context.Context, t *trial) sample {
	return t.measure(func(*sample) error { return errors.Join(pause(ctx, idleSpan), t.cluster.Nodes[0].Ready(ctx)) })
}

func printLines(ctx context.Context, t *trial) sample {
	if t.cluster == nil {
		return command(fmt.Sprint("exec -T s0 APP print ", t.size))(ctx, t)
	}
	return command(fmt.Sprint("exec -T s0 -- APP print ", t.size))(ctx, t)
}

func readWholeLog(args string) action {
	return func(ctx context.Context, t *trial) sample {
		output, s := t.run(ctx, args)
		if got := bytes.Count(output, []byte("line 0")); s.err == nil && got != t.size {
			s.err = fmt.Errorf("%s: printed %d of %d lines", args, got, t.size)
		}
		return s
	}
}

// followLog follows a container that prints as fast as it can. The time runs from the first line that the container
// prints to the last that arrives. The control is docker logs instead of Compose.
func followLog(ctx context.Context, t *trial) sample {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	cmd := t.client(ctx, "logs -f s0")
	if t.cluster == nil {
		cmd = exec.CommandContext(ctx, "docker", "logs", "-f", t.project+"-s0-1")
	}
	lines, err := startAndReadLine(cmd)
	if err != nil {
		return sample{err: err}
	}
	defer kill(cmd)

	printed := make(chan error, 1)
	go func() {
		err := printLines(ctx, t).err
		if err != nil {
			cancel()
		}
		printed <- err
	}()

	s := t.measure(func(s *sample) error {
		for lines.Scan() {
			if bytes.Contains(lines.Bytes(), []byte("line 0")) {
				s.lines++
			} else if _, stamp, isEnd := strings.Cut(lines.Text(), "end "); isEnd {
				var start int64
				_, err := fmt.Sscan(stamp, &start)
				s.wall = time.Since(time.Unix(0, start))
				s.clientCPU = processCPU(cmd.Process.Pid)
				s.lostLines = t.size - s.lines
				return err
			}
		}
		return fmt.Errorf("the log ended after %d lines, without the last one", s.lines)
	})
	s.err = errors.Join(s.err, <-printed)
	return s
}

// startAndReadLine starts a command, and returns its output with the first line scanned.
func startAndReadLine(cmd *exec.Cmd) (*bufio.Scanner, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	lines := bufio.NewScanner(stdout)
	lines.Buffer(make([]byte, 1<<20), 1<<20)
	if !lines.Scan() {
		kill(cmd)
		return nil, fmt.Errorf("%s printed nothing: %s", cmd, &stderr)
	}
	return lines, nil
}

func kill(cmd *exec.Cmd) {
	cmd.Process.Kill()
	cmd.Wait()
}

func getFromAPI(path string) action {
	return func(ctx context.Context, t *trial) sample {
		return t.measure(func(*sample) error {
			body, err := t.cluster.Nodes[0].Open(ctx, strings.ReplaceAll(path, "PROJECT", t.project))
			if err != nil {
				return err
			}
			defer body.Close()
			_, err = io.Copy(io.Discard, body)
			return err
		})
	}
}

// getFromDashboard measures the first request of a page that has just logged in to orchctl ui.
func getFromDashboard(path string) action {
	return func(ctx context.Context, t *trial) sample {
		cmd := t.client(ctx, "ui --no-open")
		lines, err := startAndReadLine(cmd)
		if err != nil {
			return sample{err: err}
		}
		defer kill(cmd)

		origin, secret, _ := strings.Cut(strings.TrimPrefix(lines.Text(), "Dashboard: "), "/#login=")
		var login struct{ Token string }
		send := func(method, path, body string) ([]byte, error) {
			request, err := http.NewRequestWithContext(ctx, method, origin+path, strings.NewReader(body))
			if err != nil {
				return nil, err
			}
			request.Header = http.Header{
				"Origin": {origin}, "Content-Type": {"application/json"}, "Authorization": {"Bearer " + login.Token},
			}
			return fetch(request)
		}

		response, err := send(http.MethodPost, "/api/login", fmt.Sprintf(`{"secret": %q}`, secret))
		if err := cmp.Or(err, json.Unmarshal(response, &login)); err != nil {
			return sample{err: err}
		}

		return t.measure(func(s *sample) error {
			before := processCPU(cmd.Process.Pid)
			response, err := send(http.MethodGet, strings.ReplaceAll(path, "PROJECT", t.project), "")
			s.clientCPU = processCPU(cmd.Process.Pid) - before
			if bytes.Contains(response, []byte(`"stale":true`)) {
				return fmt.Errorf("%s: the dashboard has no current data: %.200s", path, response)
			}
			return err
		})
	}
}

// fetch returns the body of a successful response. It uses no proxy from the environment.
func fetch(request *http.Request) ([]byte, error) {
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %.200s", request.URL.Path, response.Status, body)
	}
	return body, err
}
