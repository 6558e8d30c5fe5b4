package local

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

// Manager is to a node what systemd is: it hears how the node is, and keeps the sockets that
// the node gives it for its next life (sd_notify(3), FDSTORE=1).
type Manager struct {
	conn          *net.UnixConn
	done          chan struct{}
	mu            sync.Mutex
	notifications []string
	storedFDs     []int
}

// NewManager listens in a folder until Close.
func NewManager(dir string) (*Manager, error) {
	m := &Manager{done: make(chan struct{})}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		return nil, err
	}
	m.conn = conn
	go m.listen()
	return m, nil
}

// Address is where it listens, for NOTIFY_SOCKET.
func (m *Manager) Address() string { return m.conn.LocalAddr().String() }

// Close ends it, and lets go of the sockets.
func (m *Manager) Close() {
	m.conn.Close()
	<-m.done
	m.closeStoredFDs()
}

func (m *Manager) closeStoredFDs() {
	for _, fd := range m.storedFDs {
		syscall.Close(fd)
	}
	m.storedFDs = nil
}

func (m *Manager) listen() {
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

func (m *Manager) handleNotification(message string, rights []byte) {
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

// Heard is an error until a node has said line.
func (m *Manager) Heard(line string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.notifications, line) {
		return fmt.Errorf("heard %q", m.notifications)
	}
	return nil
}

// Main is the number of the process that a node has named as its own last, or 0.
func (m *Manager) Main() (pid int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, line := range m.notifications {
		if s, ok := strings.CutPrefix(line, "MAINPID="); ok {
			pid, _ = strconv.Atoi(s)
		}
	}
	return pid
}

// Kept are copies of the sockets, under the name that a node gives them. Who gets them closes
// them.
func (m *Manager) Kept() (files []*os.File, err error) {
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
