package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"orch/scripts/testkit/testutil"
)

// outputDelay limits the wait for the output of a process that a proof has left behind.
const outputDelay = 10 * time.Second

// execute runs a command, and writes each line of its output to log in one call. After a signal it
// interrupts the command, and waits while that removes its machines. A second Ctrl-C kills it.
func (r *runner) execute(args, env []string, log io.Writer) error {
	reader, writer := io.Pipe()
	cmd := exec.Command(args[0], args[1:]...)
	// With CI=true, a test fails instead of skipping itself when it lacks a program or a commit.
	cmd.Env = slices.Concat(os.Environ(), env, []string{"CI=true", testutil.SlowVariable + "=1"})
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = writer, writer, outputDelay
	// The go command does not forward signals, so they go to a process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	var err error
	go func() {
		err = cmd.Wait()
		writer.Close()
	}()
	lines := make(chan []byte)
	go sendLines(reader, lines)
	for {
		select {
		case line, open := <-lines:
			if !open && errors.Is(err, exec.ErrWaitDelay) {
				return nil
			}
			if !open {
				return err
			}
			log.Write(line) // a closed terminal or a full disk must not block the cleanup
		case signal := <-r.signals:
			r.forwardSignal(signal, cmd.Process.Pid)
		}
	}
}

// forwardSignal ignores a repeated SIGTERM, because make passes on the one that its group has received.
func (r *runner) forwardSignal(signal os.Signal, group int) {
	switch {
	case !r.stopping:
		r.stopping = true
		syscall.Kill(-group, syscall.SIGINT)
		fmt.Fprintln(r.out, "Waiting for the proof to clean up. Press Ctrl-C again to kill it and leave its machines.")
	case signal == os.Interrupt:
		syscall.Kill(-group, syscall.SIGKILL)
	}
}

func sendLines(from io.Reader, lines chan<- []byte) {
	defer close(lines)
	reader := bufio.NewReader(from)
	for {
		line, err := reader.ReadBytes('\n')
		if len(line) > 0 {
			lines <- line
		}
		if err != nil {
			return
		}
	}
}
