//go:build linux

package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/host/handover"
	"orch/cmd/orchctl/cli"
)

// startNode starts a node's daemon, which keeps running after orchctl exits.
func (d *devCluster) startNode(n int, image string) error {
	if err := os.MkdirAll(d.dataDir(n), 0o700); err != nil {
		return err
	}

	log, err := os.OpenFile(d.logPath(n), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()

	absDir, err := filepath.Abs(d.dir)
	if err != nil {
		return err
	}

	cmd := exec.Command(d.orchd, "--node-id=n"+strconv.Itoa(n), "--data-dir="+filepath.Join(absDir, "node"+strconv.Itoa(n), "data"),
		"--volume-dir="+filepath.Join(absDir, "volumes"), "--addr="+d.ip(n), "--proxy-addr="+d.ip(n)+":"+d.port,
		"--metrics-addr="+d.ip(n)+":7483",
		"--socket=./orchd.sock", "--socket-group=", // for this user only; relative because socket paths are limited in length
		"--engine="+d.engine, "--process-image="+image+"="+d.acts)
	cmd.Dir = d.nodeDir(n)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.Env = append(os.Environ(), handover.AllowReexec(filepath.Join(absDir, "node"+strconv.Itoa(n), "pid")))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start node n%d: %w", n, err)
	}

	d.pids[n], d.started[n] = cmd.Process.Pid, true
	if err := os.WriteFile(filepath.Join(d.nodeDir(n), "pid"), []byte(strconv.Itoa(d.pids[n])+"\n"), 0o600); err != nil {
		return err
	}

	return cmd.Process.Release()
}

// findProcesses records which nodes are running. It scans /proc, because a PID file may be stale.
func (d *devCluster) findProcesses() {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, proc := range all {
		dir := processDataDir(proc)
		for n := 1; dir != "" && n <= maxDevNodes; n++ {
			if cli.SameFile(dir, d.dataDir(n)) {
				d.pids[n], _ = strconv.Atoi(filepath.Base(proc))
			}
		}
	}
}

// isRunning reports whether a node's daemon is running.
func (d *devCluster) isRunning(n int) bool {
	if d.pids[n] == 0 {
		return false
	}
	proc := "/proc/" + strconv.Itoa(d.pids[n])
	if cli.SameFile(processDataDir(proc), d.dataDir(n)) {
		return true
	}
	return d.started[n] && isStarting(proc)
}

// isStarting reports whether a process is alive but has no command line in /proc yet, as happens
// briefly after it starts.
func isStarting(proc string) bool {
	stat, err := os.ReadFile(filepath.Join(proc, "stat"))
	if err != nil {
		return false
	}
	_, state, _ := strings.Cut(string(stat[strings.LastIndexByte(string(stat), ')')+1:]), " ")
	hasExited := strings.HasPrefix(state, "Z") || strings.HasPrefix(state, "X")
	line, err := os.ReadFile(filepath.Join(proc, "cmdline"))
	return err == nil && len(line) == 0 && !hasExited
}

// processDataDir returns the data directory of an orchd process, or "" for any other process.
func processDataDir(proc string) string {
	line, err := os.ReadFile(filepath.Join(proc, "cmdline"))
	args := strings.Split(string(line), "\x00")
	if err != nil || len(args) < 2 || !strings.HasPrefix(args[1], "--node-id=") {
		return ""
	}
	for _, arg := range args {
		if dir, ok := strings.CutPrefix(arg, "--data-dir="); ok && !filepath.IsAbs(dir) {
			return filepath.Join(proc, "cwd", dir)
		} else if ok {
			return dir
		}
	}
	return ""
}

// Timeouts for stopping a node. After SIGTERM it finishes its requests, for at most 6 s, and hands
// over. After SIGKILL it only has to exit.
const (
	devStopTimeout = 12 * time.Second
	devKillTimeout = 5 * time.Second
)

// stopNode stops a node's daemon and waits until it has released its files and ports.
func (d *devCluster) stopNode(ctx context.Context, n int) error {
	if d.pids[n] == 0 {
		return nil
	}

	proc, err := unix.PidfdOpen(d.pids[n], 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("stop node n%d: %w", n, err)
	}
	defer unix.Close(proc)

	if !d.isRunning(n) { // the PID was reused by another process
		return nil
	}

	exited := func() error {
		if gone, err := unix.Poll([]unix.PollFd{{Fd: int32(proc), Events: unix.POLLIN}}, 0); gone == 0 || err != nil {
			return fmt.Errorf("node n%d (process %d) did not exit", n, d.pids[n])
		}
		return nil
	}

	for _, s := range []struct {
		signal unix.Signal
		within time.Duration
	}{{unix.SIGTERM, devStopTimeout}, {unix.SIGKILL, devKillTimeout}} {
		if err = unix.PidfdSendSignal(proc, s.signal, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("stop node n%d: %w", n, err)
		}
		if err = retryFor(ctx, s.within, exited); err == nil || ctx.Err() != nil {
			return err
		}
	}

	return err
}
