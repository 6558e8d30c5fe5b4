package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"orch/agent/host/systemd"
)

// handedBackEnv is set for a process that HandBack has started. If that fails too, it must not hand back in turn.
const handedBackEnv = "ORCHD_HANDED_BACK"

// HandBack is for a process that has taken over, but failed to start. The predecessor cannot resume the work that it
// has given up, so HandBack starts its program again, with its flags, as the node's next process. Neither of the two
// needs to know that: this process stays between them and passes on their messages.
//
// l is the socket for handovers, which HandBack closes. It calls settled once the next process is ready or has failed,
// and returns when the predecessor has exited.
func (pr *Predecessor) HandBack(ctx context.Context, l net.Listener, settled func()) error {
	defer l.Close()

	if os.Getenv(handedBackEnv) != "" {
		return errors.New("the previous orchd failed to start again")
	}

	report, err := pr.startAgain()
	if err != nil {
		return fmt.Errorf("start the previous orchd again: %w", err)
	}

	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() {
		if waitUntilReady(ctx, report) != nil { // it logs why
			l.Close()
		}
		settled()
	})

	next, err := pr.passSocketsOn(l)
	if err != nil {
		return fmt.Errorf("hand back to the previous orchd: %w", err)
	}

	pr.relay(ctx, next)
	return nil
}

// startAgain starts the predecessor's program through /proc, because an upgrade has replaced its file.
func (pr *Predecessor) startAgain() (report *os.File, err error) {
	pid, err := pr.conn.peerPID()
	if err != nil {
		return nil, err
	}

	proc := fmt.Sprint("/proc/", pid)
	args, err := readStrings(proc + "/cmdline")
	if err != nil {
		return nil, err
	}
	env, err := readStrings(proc + "/environ")
	if err != nil {
		return nil, err
	}

	// The kernel names a process after the path that started it, and 'ps' should not show "exe".
	dir, err := os.MkdirTemp("", "orchd")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	program := filepath.Join(dir, "orchd")
	if err := os.Symlink(proc+"/exe", program); err != nil {
		return nil, err
	}

	return startSibling(&exec.Cmd{Path: program, Args: append(args, "--relieve"), Env: append(env, handedBackEnv+"=1")})
}

// readStrings reads a file of strings that each end with a zero byte.
func readStrings(path string) ([]string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return strings.Split(strings.TrimSuffix(string(content), "\x00"), "\x00"), nil
}

// passSocketsOn repeats the predecessor's side of the handover for the process that connects to l. It closes l.
func (pr *Predecessor) passSocketsOn(l net.Listener) (*Conn, error) {
	accepted, err := l.Accept()
	l.Close() // the next process listens on the same path
	if err != nil {
		return nil, err
	}

	next := NewConn(accepted.(*net.UnixConn))
	pid, err := offerSockets(next, pr.Sockets)
	if err != nil {
		next.Close()
		return nil, err
	}

	for _, socket := range pr.Sockets { // they would keep a port open after the next process has closed it
		socket.Close()
	}

	systemd.SetMainPID(pid)
	next.Send(message{Released: true, InFlight: pr.remaining.Load()}) // if this fails, relay finds next closed
	return next, nil
}

// relay passes on the messages between the predecessor and the next process, until the predecessor exits.
func (pr *Predecessor) relay(ctx context.Context, next *Conn) {
	defer context.AfterFunc(ctx, pr.requestExit)()

	var toPredecessor sync.WaitGroup
	toPredecessor.Go(func() {
		copyMessages(pr.conn, next)
		pr.requestExit()
	})

	copyMessages(next, pr.conn)
	next.Close()
	toPredecessor.Wait()
}

// copyMessages does not decode the messages, because another release may have other keys.
func copyMessages(to, from *Conn) {
	for {
		var msg json.RawMessage
		if from.Receive(&msg, time.Time{}) != nil || to.Send(msg) != nil {
			return
		}
	}
}
