package testcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// ServiceManager plays the part of systemd for a node.
type ServiceManager interface {
	Address() string           // for NOTIFY_SOCKET
	Kept() ([]*os.File, error) // sockets stored by the node's previous process
	Main() int                 // the last MAINPID that it received, or 0
}

// passStoredSockets sets up cmd to receive the sockets that the previous process stored, as systemd
// does (sd_listen_fds(3)). done closes this process's copies.
func passStoredSockets(cmd *exec.Cmd, m ServiceManager) (done func(), err error) {
	files, err := m.Kept()
	if err != nil {
		return nil, err
	}
	if cmd.Env == nil {
		cmd.Env = os.Environ()
	}
	cmd.Env = append(cmd.Env, "NOTIFY_SOCKET="+m.Address(), fmt.Sprintf("LISTEN_FDS=%d", len(files)), "LISTEN_FDNAMES=public:public")
	cmd.ExtraFiles = files
	shell, err := exec.LookPath("sh") // only the process itself knows its PID
	if err != nil {
		return nil, err
	}
	cmd.Path, cmd.Args = shell, append([]string{"sh", "-c", `LISTEN_PID=$$ exec "$@"`, "sh"}, cmd.Args...)
	return func() {
		for _, f := range files {
			f.Close()
		}
	}, nil
}

// Reload starts a new orchd that takes over from the running one, as the unit's reload does, and
// returns when it accepts requests. The old process exits on its own; see WaitForPredecessors. The
// new process is not killed if the test binary is.
func (n *Node) Reload() error {
	log, err := os.OpenFile(n.LogFile(), os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := n.command(log, "--relieve").Run(); err != nil { // its child is reparented to this process
		return fmt.Errorf("handover on %s failed: %w\n%s", n.ID, err, n.Log(20))
	}
	next, err := os.FindProcess(n.Manager.Main())
	if err != nil {
		return err
	}
	proc := nodeProcess{process: next, done: make(chan struct{}), exitErr: new(error)}
	go func() {
		defer close(proc.done)
		state, err := next.Wait()
		if err == nil && !state.Success() {
			err = &exec.ExitError{ProcessState: state}
		}
		*proc.exitErr = err
	}()
	n.predecessors, n.nodeProcess = append(n.predecessors, n.nodeProcess), proc
	return nil
}

// WaitForPredecessors waits until the processes that Reload replaced have exited, and returns an
// error if one failed.
func (n *Node) WaitForPredecessors(ctx context.Context) error {
	for _, proc := range n.predecessors {
		select {
		case <-proc.done:
			if *proc.exitErr != nil {
				return fmt.Errorf("%s, process %d: %w", n.ID, proc.Pid(), *proc.exitErr)
			}
		case <-ctx.Done():
			return fmt.Errorf("%s, process %d: still running", n.ID, proc.Pid())
		}
	}
	n.predecessors = nil
	return nil
}
