package testcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// ServiceManager is to a node what systemd is to a service.
type ServiceManager interface {
	Address() string           // for NOTIFY_SOCKET
	Kept() ([]*os.File, error) // sockets of the node's last life
	Main() int                 // the process that has been named to it last (MAINPID), or 0
}

// passStoredSockets has a command started as systemd starts a service: with the sockets that its last
// life has given to the manager (sd_listen_fds(3)). done lets go of them here.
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
	shell, err := exec.LookPath("sh") // only the process itself knows its number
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

// Reload has a new orchd take over from the one that runs, as the unit's reload does, and
// returns when that takes requests. The old one ends by itself, which Relieved waits for. The
// new one does not end with a test binary that is killed.
func (n *Node) Reload() error {
	log, err := os.OpenFile(n.LogFile(), os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := n.command(log, "--relieve").Run(); err != nil { // its child is ours then
		return fmt.Errorf("%s is not relieved: %w\n%s", n.ID, err, n.Log(20))
	}
	next, err := os.FindProcess(n.Manager.Main())
	if err != nil {
		return err
	}
	l := nodeProcess{process: next, done: make(chan struct{}), exitErr: new(error)}
	go func() {
		defer close(l.done)
		state, err := next.Wait()
		if err == nil && !state.Success() {
			err = &exec.ExitError{ProcessState: state}
		}
		*l.exitErr = err
	}()
	n.predecessors, n.nodeProcess = append(n.predecessors, n.nodeProcess), l
	return nil
}

// WaitForPredecessors waits until the processes that were relieved have ended, and says how.
func (n *Node) WaitForPredecessors(ctx context.Context) error {
	for _, l := range n.predecessors {
		select {
		case <-l.done:
			if *l.exitErr != nil {
				return fmt.Errorf("%s, process %d: %w", n.ID, l.Pid(), *l.exitErr)
			}
		case <-ctx.Done():
			return fmt.Errorf("%s, process %d: it still runs", n.ID, l.Pid())
		}
	}
	n.predecessors = nil
	return nil
}
