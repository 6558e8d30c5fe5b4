package testutil

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// FakeSystemd plays the part of systemd for a node. It receives the node's notifications and stores
// its sockets across restarts (sd_notify(3), FDSTORE=1).
type FakeSystemd struct {
	conn          *net.UnixConn
	done          chan struct{}
	mu            sync.Mutex
	notifications []string
	storedFDs     []int
}

// NewFakeSystemd listens on a socket in dir until Close is called.
func NewFakeSystemd(dir string) (*FakeSystemd, error) {
	m := &FakeSystemd{done: make(chan struct{})}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		return nil, err
	}
	m.conn = conn
	go m.listen()
	return m, nil
}

// Address returns the value for NOTIFY_SOCKET.
func (m *FakeSystemd) Address() string { return m.conn.LocalAddr().String() }

// Close stops listening and closes the stored sockets.
func (m *FakeSystemd) Close() {
	m.conn.Close()
	<-m.done
	m.closeStoredFDs()
}

func (m *FakeSystemd) closeStoredFDs() {
	for _, fd := range m.storedFDs {
		syscall.Close(fd)
	}
	m.storedFDs = nil
}

func (m *FakeSystemd) listen() {
	defer close(m.done)
	message, rights := make([]byte, 4096), make([]byte, 4096)
	for {
		n, with, _, _, err := m.conn.ReadMsgUnix(message, rights)
		if err != nil {
			return
		}
		m.handleNotification(string(message[:n]), rights[:with])
	}
}

func (m *FakeSystemd) handleNotification(message string, rights []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notifications = append(m.notifications, strings.Split(message, "\n")...)
	if strings.HasPrefix(message, "FDSTOREREMOVE=1") {
		m.closeStoredFDs()
	}
	list, err := syscall.ParseSocketControlMessage(rights)
	if err != nil {
		return
	}
	for _, x := range list {
		fds, _ := syscall.ParseUnixRights(&x)
		m.storedFDs = append(m.storedFDs, fds...)
	}
}

// CheckNotified returns an error unless the node has sent the given notification.
func (m *FakeSystemd) CheckNotified(line string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.notifications, line) {
		return fmt.Errorf("received only %q", m.notifications)
	}
	return nil
}

// Main returns the last MAINPID that the node has sent, or 0.
func (m *FakeSystemd) Main() (pid int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, line := range m.notifications {
		if s, ok := strings.CutPrefix(line, "MAINPID="); ok {
			pid, _ = strconv.Atoi(s)
		}
	}
	return pid
}

// Kept returns duplicates of the stored sockets, with the name that a node gives them. The caller
// must close them.
func (m *FakeSystemd) Kept() (files []*os.File, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, fd := range m.storedFDs {
		fd, err := syscall.Dup(fd)
		if err != nil {
			return files, err
		}
		syscall.CloseOnExec(fd)
		files = append(files, os.NewFile(uintptr(fd), "public"))
	}
	return files, nil
}
