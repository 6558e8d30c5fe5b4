// Package handover replaces a running orchd with a new process without refusing or dropping a
// connection. The new process inherits the public sockets and takes over the data directory, while
// the old one relays its open connections for as long as they last.
//
// The steps are:
//
//  1. 'systemctl reload' runs the installed orchd with --relieve, which spawns the new process as a
//     child of systemd and waits for it.
//  2. The new process receives the listening sockets from the old one.
//  3. The old process gives up leadership, its log, its data directory and all but the public ports,
//     and tells systemd that the new process is the main one.
//  4. The new process starts like any node, and passes each routing table to the old one. As soon as
//     it serves requests, the old one stops accepting connections.
//  5. Until the old process exits, the new one reports the requests of both and the older of their
//     tables, so no container is stopped while the old process has a request on it.
//
// If the new process fails to start in step 4, it starts the old one's program again, which takes over in its place.
//
// An old process passes on what it receives to the one before it, and stays as long as that one does. It
// ends its connections at the third handover, and within DrainTimeout if the newest process exits.
//
// old_process.go runs in the old process, which knows the other as its Successor. new_process.go runs in the
// new one, which knows the other as its Predecessor.
//
// The two processes may be of different releases, so their messages never change.
package handover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// readyFDEnv names the file descriptor on which a spawned process reports how its start went.
const readyFDEnv = "ORCHD_BEGUN_BY"

// A spawned process reports one of these bytes. After any other failure it reports nothing.
const (
	reportReady         = 1
	reportNoPredecessor = 2
)

// errNotStarted does not give the cause, because the new process has logged it.
var errNotStarted = errors.New("the new process failed to start: see its log")

// Spawn starts this binary again with the same arguments. It returns when the new process is ready,
// or with an error if that fails to start. The error is ErrNoPredecessor if only a restart can help.
func Spawn(ctx context.Context) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("start the new process: %w", err)
	}

	report, err := startSibling(exec.Command(binary, os.Args[1:]...))
	if err != nil {
		return fmt.Errorf("start the new process: %w", err)
	}
	return waitUntilReady(ctx, report)
}

// startSibling starts cmd as a child of this process's parent, so that the service manager sees it exit.
// It returns the pipe on which the process reports.
func startSibling(cmd *exec.Cmd) (*os.File, error) {
	report, childEnd, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childEnd.Close()

	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.ExtraFiles = []*os.File{childEnd}
	cmd.Env = append(cmd.Environ(), readyFDEnv+"=3")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_PARENT, Setsid: true}
	if err := cmd.Start(); err != nil { // no Wait, because it is not this process's child
		report.Close()
		return nil, err
	}
	return report, nil
}

// waitUntilReady reads the report of a spawned process, and closes the pipe.
func waitUntilReady(ctx context.Context, report *os.File) error {
	defer report.Close()
	defer context.AfterFunc(ctx, func() { report.Close() })()

	var outcome [1]byte
	report.Read(outcome[:]) // it stays 0 after an error

	switch {
	case outcome[0] == reportReady:
		return nil
	case outcome[0] == reportNoPredecessor:
		return ErrNoPredecessor
	case ctx.Err() != nil:
		return fmt.Errorf("wait for the new process: %w", context.Cause(ctx))
	}
	return errNotStarted
}

// Spawner is the process that waits in Spawn for this one. Only the first report counts. The methods do nothing
// for a nil Spawner.
type Spawner struct{ pipe *os.File }

// FindSpawner returns nil unless Spawn started this process. Call it only once.
func FindSpawner() *Spawner {
	fd, err := strconv.Atoi(os.Getenv(readyFDEnv))
	os.Unsetenv(readyFDEnv)
	if err != nil {
		return nil
	}

	unix.CloseOnExec(fd)
	return &Spawner{os.NewFile(uintptr(fd), "ready")}
}

// ReportReady makes Spawn succeed.
func (s *Spawner) ReportReady() { s.report(reportReady) }

// ReportNoPredecessor makes Spawn return ErrNoPredecessor.
func (s *Spawner) ReportNoPredecessor() { s.report(reportNoPredecessor) }

// ReportFailure makes Spawn fail, as the exit of this process does.
func (s *Spawner) ReportFailure() { s.report() }

func (s *Spawner) report(outcome ...byte) {
	if s != nil {
		s.pipe.Write(outcome) // the spawner may have stopped waiting
		s.pipe.Close()
	}
}
