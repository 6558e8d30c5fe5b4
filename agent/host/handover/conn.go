package handover

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Conn carries JSON messages between the two processes of a node.
type Conn struct {
	conn unixConn
	in   *json.Decoder
	mu   sync.Mutex // serializes Send
}

// unixConn is a *net.UnixConn, except in tests that run in virtual time.
type unixConn interface {
	net.Conn
	CloseWrite() error
	ReadMsgUnix(b, oob []byte) (n, oobn, flags int, addr *net.UnixAddr, err error)
	WriteMsgUnix(b, oob []byte, addr *net.UnixAddr) (n, oobn int, err error)
}

// messageTimeout bounds sending a message. A process that does not read for so long counts as dead.
const messageTimeout = 5 * time.Second

// NewConn wraps a connection and takes ownership of it.
func NewConn(conn *net.UnixConn) *Conn { return &Conn{conn: conn, in: json.NewDecoder(conn)} }

// Dial connects to the process that listens at path.
func Dial(path string) (*Conn, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	return NewConn(conn), nil
}

// Send sends a message. After an error the connection is unusable.
func (c *Conn) Send(message any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if err := c.conn.SetWriteDeadline(time.Now().Add(messageTimeout)); err != nil {
		return err
	}
	_, err = c.conn.Write(b)
	return err
}

// Receive waits for the next message, until the deadline unless that is zero. It returns io.EOF if
// the other process has exited or closed its side.
func (c *Conn) Receive(message any, deadline time.Time) error {
	if err := c.conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	err := c.in.Decode(message)
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return io.EOF
	}
	return err
}

// CloseWrite signals that this side sends nothing more. The other side may continue.
func (c *Conn) CloseWrite() error { return c.conn.CloseWrite() }

// Close closes both directions.
func (c *Conn) Close() error { return c.conn.Close() }

// peerPID returns the ID of the process at the other end.
func (c *Conn) peerPID() (int, error) {
	raw, err := c.conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, err
	}

	var peer *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) {
		peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err := errors.Join(controlErr, err); err != nil {
		return 0, err
	}
	return int(peer.Pid), nil
}

// maxGreeting bounds the first message, in bytes. Only that one carries files.
const maxGreeting = 32 << 10

// SendGreeting sends the first message, with files.
func (c *Conn) SendGreeting(message any, files []*os.File) error {
	b, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if len(b) > maxGreeting {
		return fmt.Errorf("greeting too large: %d bytes", len(b))
	}
	fds := make([]int, len(files))
	for i, f := range files {
		fds[i] = int(f.Fd())
	}
	_, _, err = c.conn.WriteMsgUnix(b, unix.UnixRights(fds...), nil)
	return err
}

// ReceiveGreeting waits for the first message and its file descriptors.
func (c *Conn) ReceiveGreeting(message any) (fds []int, err error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(messageTimeout)); err != nil {
		return nil, err
	}

	b, rights := make([]byte, maxGreeting), make([]byte, 4<<10)
	n, rightsLen, _, _, err := c.conn.ReadMsgUnix(b, rights)
	if err != nil {
		return nil, err
	}

	list, err := unix.ParseSocketControlMessage(rights[:rightsLen])
	if err != nil {
		return nil, err
	}

	for _, m := range list {
		received, err := unix.ParseUnixRights(&m)
		if err != nil {
			return nil, err
		}
		fds = append(fds, received...)
	}

	for _, fd := range fds {
		unix.CloseOnExec(fd)
	}

	return fds, json.Unmarshal(b[:n], message)
}
