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
	f := &FakeSystemd{done: make(chan struct{})}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		return nil, err
	}
	f.conn = conn
	go f.listen()
	return f, nil
}

// Address returns the value for NOTIFY_SOCKET.
func (f *FakeSystemd) Address() string { return f.conn.LocalAddr().String() }

// Close stops listening and closes the stored sockets.
func (f *FakeSystemd) Close() {
	f.conn.Close()
	<-f.done
	f.closeStoredFDs()
}

func (f *FakeSystemd) closeStoredFDs() {
	for _, fd := range f.storedFDs {
		syscall.Close(fd)
	}
	f.storedFDs = nil
}

func (f *FakeSystemd) listen() {
	defer close(f.done)
	message, rights := make([]byte, 4096), make([]byte, 4096)
	for {
		n, rightsLen, _, _, err := f.conn.ReadMsgUnix(message, rights)
		if err != nil {
			return
		}
		f.handleNotification(string(message[:n]), rights[:rightsLen])
	}
}

func (f *FakeSystemd) handleNotification(message string, rights []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.notifications = append(f.notifications, strings.Split(message, "\n")...)
	if strings.HasPrefix(message, "FDSTOREREMOVE=1") {
		f.closeStoredFDs()
	}
	list, err := syscall.ParseSocketControlMessage(rights)
	if err != nil {
		return
	}
	for _, x := range list {
		fds, _ := syscall.ParseUnixRights(&x)
		f.storedFDs = append(f.storedFDs, fds...)
	}
}

// CheckNotified returns an error unless the node has sent the given notification.
func (f *FakeSystemd) CheckNotified(line string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Contains(f.notifications, line) {
		return fmt.Errorf("received only %q", f.notifications)
	}
	return nil
}

// Main returns the last MAINPID that the node has sent, or 0.
func (f *FakeSystemd) Main() (pid int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, line := range f.notifications {
		if s, ok := strings.CutPrefix(line, "MAINPID="); ok {
			pid, _ = strconv.Atoi(s)
		}
	}
	return pid
}

// Kept returns duplicates of the stored sockets, each named "public" as the node names them. The
// caller must close them.
func (f *FakeSystemd) Kept() (files []*os.File, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, fd := range f.storedFDs {
		fd, err := syscall.Dup(fd)
		if err != nil {
			return files, err
		}
		syscall.CloseOnExec(fd)
		files = append(files, os.NewFile(uintptr(fd), "public"))
	}
	return files, nil
}
