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
// An old process passes on what it receives to the one before it, and stays as long as that one does. It
// ends its connections at the third handover, and within DrainTimeout if the newest process exits.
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
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// readyFDEnv names the file descriptor on which a spawned process reports that it is ready.
const readyFDEnv = "ORCHD_BEGUN_BY"

// errExited does not give the cause, because the new process has logged it.
var errExited = errors.New("the new process exited before it was ready: see its log")

// Spawn starts this binary again with the same arguments. It returns when the new process is ready,
// or with an error if that exits. The process becomes a child of this one's parent, so that the
// service manager sees it exit.
func Spawn(ctx context.Context) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("start the new process: %w", err)
	}

	ready, readyPipe, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start the new process: %w", err)
	}
	defer ready.Close()

	cmd := exec.Command(binary, os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.ExtraFiles = []*os.File{readyPipe}
	cmd.Env = append(os.Environ(), readyFDEnv+"=3")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_PARENT, Setsid: true}
	err = cmd.Start() // no Wait, because it is not this process's child
	readyPipe.Close()
	if err != nil {
		return fmt.Errorf("start the new process: %w", err)
	}

	stop := context.AfterFunc(ctx, func() { ready.Close() })
	defer stop()

	if n, _ := ready.Read(make([]byte, 1)); n == 0 {
		if ctx.Err() != nil {
			return fmt.Errorf("wait for the new process: %w", context.Cause(ctx))
		}
		return errExited
	}

	return nil
}

// Spawned reports whether Spawn started this process, and returns the function that reports
// readiness. Call it only once.
func Spawned() (ready func(), ok bool) {
	fd, err := strconv.Atoi(os.Getenv(readyFDEnv))
	os.Unsetenv(readyFDEnv)
	if err != nil {
		return func() {}, false
	}
	unix.CloseOnExec(fd)
	readyPipe := os.NewFile(uintptr(fd), "ready")
	return sync.OnceFunc(func() {
		readyPipe.Write([]byte{1}) // the parent may have stopped waiting
		readyPipe.Close()
	}), true
}
