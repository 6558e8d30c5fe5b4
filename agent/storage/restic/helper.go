package restic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// DefaultHelperSocket is where the packaged unit orchd-restore.socket listens.
const DefaultHelperSocket = "/run/orchd-restore.sock"

// The helper's protocol. orchd connects and sends one byte with the descriptors of the scratch
// directory and, unless it is a bucket, of the repository. A helperRequest follows, and the helper
// ends with a helperResult. orchd cancels the work by closing its side of the connection.
//
// During an upgrade the previous orchd talks to the new helper, so released keys keep their meaning.
type helperRequest struct {
	Repository Repository `json:"repository"`
	Snapshot   string     `json:"snapshot"`
}

type helperResult struct {
	Error string `json:"error,omitempty"`
}

const (
	maxHelperFiles = 2
	helperAdvice   = "see `journalctl -u 'orchd-restore*'`"
)

// restoreInHelper returns false if this process is to do the work. It waits for the helper after
// ctx has ended too, so that nothing writes to the directory when the caller goes on.
func (r Repository) restoreInHelper(ctx context.Context, id string, scratch *os.File) (handled bool, err error) {
	if r.HelperSocket == "" {
		return false, nil
	}

	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: r.HelperSocket})
	// The socket is for root. A node that another user runs on the same machine works without it.
	if errors.Is(err, unix.ENOENT) || (errors.Is(err, unix.EACCES) && os.Geteuid() != 0) {
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("connect to the restore helper: %w; run `systemctl restart orchd-restore.socket`", err)
	}
	defer conn.Close()

	fds := []int{int(scratch.Fd())}
	if r.Location.IsDirectory() {
		repository, err := os.Open(r.Location.Address)
		if err != nil {
			return true, err
		}
		defer repository.Close()
		fds = append(fds, int(repository.Fd()))
	}

	defer context.AfterFunc(ctx, func() {
		conn.CloseWrite()
		conn.SetDeadline(time.Now().Add(2 * interruptGrace))
	})()

	var result helperResult
	if _, _, err = conn.WriteMsgUnix([]byte{0}, unix.UnixRights(fds...), nil); err == nil {
		err = json.NewEncoder(conn).Encode(helperRequest{r, id})
	}
	if err == nil {
		err = json.NewDecoder(conn).Decode(&result)
	}
	switch {
	case ctx.Err() != nil:
		return true, context.Cause(ctx)
	case err != nil:
		return true, fmt.Errorf("the restore helper returned no result: %w; %s", err, helperAdvice)
	case result.Error != "":
		return true, errors.New(result.Error)
	}

	return true, nil
}

// ServeHelper serves one Restore on a connected Unix socket. If restic fails, that is reported to
// the client; ServeHelper itself fails only if it cannot talk to the client.
func ServeHelper(ctx context.Context, socket *os.File) error {
	// The socket's mode may have been changed, and a client can create setuid files.
	uid, err := peerUID(int(socket.Fd()))
	if err != nil {
		return fmt.Errorf("identify the client: %w; this command is started by orchd-restore.socket", err)
	}
	if uid != os.Geteuid() {
		return fmt.Errorf("rejected a client with user ID %d; only %d may connect", uid, os.Geteuid())
	}

	fds, err := receiveDescriptors(socket)
	for _, fd := range fds {
		defer unix.Close(fd)
	}
	if err != nil {
		return fmt.Errorf("receive the directories: %w", err)
	}

	conn, err := net.FileConn(socket)
	if err != nil {
		return err
	}
	defer conn.Close()

	var request helperRequest
	if err := json.NewDecoder(conn).Decode(&request); err != nil {
		return fmt.Errorf("read the request: %w", err)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() { // ends when conn is closed
		io.Copy(io.Discard, conn)
		cancel()
	}()

	// These paths lead to orchd's mounts, which are writable, unlike the helper's own.
	pathOf := func(fd int) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd) }
	r, scratch := request.Repository, pathOf(fds[0])
	r.StateDir = filepath.Join(scratch, "state")

	if len(fds) > 1 {
		r.Location.Address = pathOf(fds[1])
	}

	var result helperResult
	if err := r.restoreInto(ctx, request.Snapshot, scratch); err != nil {
		result.Error = err.Error()
	}

	return json.NewEncoder(conn).Encode(result)
}

func receiveDescriptors(socket *os.File) ([]int, error) {
	rights := make([]byte, unix.CmsgSpace(4*maxHelperFiles))
	_, n, _, _, err := unix.Recvmsg(int(socket.Fd()), make([]byte, 1), rights, receiveFlags)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return nil, errors.New("the request has no descriptors")
	}
	return unix.ParseUnixRights(&messages[0])
}
