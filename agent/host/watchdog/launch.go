package watchdog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// launchTimeout limits the start of a watchdog, which takes tens of milliseconds on an idle machine.
const launchTimeout = 10 * time.Second

// ensureRunning starts a watchdog unless one is running. The orders must have been written before.
func (c *Client) ensureRunning(ctx context.Context) error {
	c.launching.Lock()
	defer c.launching.Unlock()
	if isLocked(c.cfg.Dir, watchdogLock) {
		return nil
	}
	if c.cfg.Socket != "" {
		err := c.launch(ctx, func() (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "unix", c.cfg.Socket) })
		if err == nil || ctx.Err() != nil {
			return err
		}
		c.cfg.Logger.Warn("systemd did not start the watchdog, so it runs as a child of orchd: check orchd-watchdog.socket", "reason", err)
	}
	if err := c.launch(ctx, c.spawn); err != nil {
		return fmt.Errorf("start the watchdog: %w", err)
	}
	return nil
}

func (c *Client) launch(ctx context.Context, connect func() (net.Conn, error)) error {
	settings, err := json.Marshal(c.cfg.EngineSettings)
	if err != nil {
		return err
	}

	conn, err := connect()
	if err != nil {
		return err
	}
	defer conn.Close()

	ctx, cancel := context.WithTimeout(ctx, launchTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Now()) })()

	if err := json.NewEncoder(conn).Encode(request{Dir: c.cfg.Dir, Engine: settings}); err != nil {
		return err
	}

	var resp response
	if err := json.NewDecoder(conn).Decode(&resp); err != nil {
		return fmt.Errorf("no response: %w", err)
	}
	if resp.Error != "" {
		return errors.New(resp.Error)
	}

	return nil
}

// spawn starts the watchdog in its own session, so that signals for orchd's process group or
// terminal do not reach it.
func (c *Client) spawn() (net.Conn, error) {
	if len(c.cfg.Command) == 0 {
		return nil, errors.New("this program has no watchdog command")
	}

	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	ours, theirs := os.NewFile(uintptr(fds[0]), "watchdog"), os.NewFile(uintptr(fds[1]), "orchd")
	defer ours.Close()
	defer theirs.Close()

	cmd := exec.Command(c.cfg.Command[0], c.cfg.Command[1:]...)
	cmd.Args[0], cmd.Dir = os.Args[0], "/" // for ps
	cmd.Stdin, cmd.SysProcAttr = theirs, &syscall.SysProcAttr{Setsid: true}

	// The reader of a pipe would wait for the watchdog to exit, and may also block its writes.
	if info, err := os.Stderr.Stat(); err == nil && info.Mode()&os.ModeNamedPipe == 0 {
		cmd.Stderr = os.Stderr
	}

	if err := cmd.Start(); err != nil {
		return nil, err
	}

	go cmd.Wait() // only to reap it; it may outlive this process
	return net.FileConn(ours)
}
