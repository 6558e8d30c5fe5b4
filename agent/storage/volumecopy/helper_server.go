package volumecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// The helper's protocol. orchd connects and sends one helperRequest, with the descriptors of a
// stream and of the directories attached. The helper sends a helperReport each progressInterval and
// one at the end. orchd cancels the work by closing its side of the connection.
//
// During an upgrade the previous orchd talks to the new helper, so released keys and operations
// keep their meaning.
const (
	operationReceive = "receive" // descriptors: stream, directory, state directory
	operationImport  = "import"  // descriptors: stream, directory

	maxRequestBytes = 4 << 10
	maxRequestFiles = 3
)

type helperRequest struct {
	Operation string `json:"operation"`
	Final     bool   `json:"final"`
	MinFree   int64  `json:"min_free"`
	Checksums bool   `json:"checksums,omitempty"`
}

type helperReport struct {
	Stats   Stats  `json:"stats"`
	Done    bool   `json:"done,omitempty"`
	Error   string `json:"error,omitempty"`
	NoSpace bool   `json:"no_space,omitempty"`
}

// ServeHelper serves one request of a Copier on a connected Unix socket. If the work fails, that is
// reported to the Copier; ServeHelper itself fails only if it cannot talk to the Copier.
func ServeHelper(ctx context.Context, socket *os.File) error {
	control, err := unixConn(socket)
	if err != nil {
		return fmt.Errorf("%w; this command is started by orchd-volumes.socket", err)
	}
	defer control.Close()

	if err := checkSameUser(socket); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var latest atomic.Pointer[Stats]
	latest.Store(new(Stats))

	result := make(chan helperReport)
	go func() {
		stats, err := serveRequest(ctx, control, func(s Stats) { latest.Store(&s) })
		report := helperReport{Stats: stats, Done: true, NoSpace: errors.Is(err, ErrNoSpace)}
		if err != nil {
			report.Error = err.Error()
		}
		result <- report
	}()

	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()

	for {
		var report helperReport
		select {
		case report = <-result:
		case <-ticker.C:
			report.Stats = *latest.Load()
		}

		control.SetWriteDeadline(time.Now().Add(idleLimit))
		err := json.NewEncoder(control).Encode(report)
		if report.Done {
			return err
		}
		if err != nil {
			cancel()
		}
	}
}

func unixConn(file *os.File) (*net.UnixConn, error) {
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	if unixConn, ok := conn.(*net.UnixConn); ok {
		return unixConn, nil
	}
	conn.Close()
	return nil, fmt.Errorf("%s is not a Unix socket", file.Name())
}

// checkSameUser guards against a socket whose mode was changed: a client can create setuid files.
func checkSameUser(socket *os.File) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	if controlErr := raw.Control(func(fd uintptr) {
		peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); controlErr != nil || err != nil {
		return fmt.Errorf("identify the client: %w", errors.Join(controlErr, err))
	}
	if int(peer.Uid) != os.Geteuid() {
		return fmt.Errorf("rejected a client with user ID %d; only %d may connect", peer.Uid, os.Geteuid())
	}
	return nil
}

func serveRequest(ctx context.Context, control *net.UnixConn, progress func(Stats)) (Stats, error) {
	request, files, err := readRequest(control)
	defer func() {
		for _, file := range files {
			file.Close()
		}
	}()

	if err != nil {
		return Stats{}, fmt.Errorf("read the request to the volume helper: %w", err)
	}
	if wanted := map[string]int{operationReceive: 3, operationImport: 2}[request.Operation]; wanted == 0 || wanted != len(files) {
		return Stats{}, fmt.Errorf("the volume helper has no operation %q with %d descriptors; reload orchd, so that both run the same release",
			request.Operation, len(files))
	}

	data, err := unixConn(files[0])
	if err != nil {
		return Stats{}, err
	}

	files[0].Close() // data has its own descriptor, and closing that must end the stream
	defer data.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { data.Close() })()

	go func() { // ends when ServeHelper closes control
		io.Copy(io.Discard, control)
		cancel()
	}()

	if request.Operation == operationImport {
		return importTar(ctx, data, files[1], request.MinFree)
	}

	return receive(ctx, data, files[1], files[2], ReceiveOptions{
		Final: request.Final, MinFree: request.MinFree, Progress: progress, Checksums: request.Checksums,
	})
}

// readRequest needs one read, because the kernel does not split a message of this size.
func readRequest(control *net.UnixConn) (request helperRequest, files []*os.File, err error) {
	control.SetReadDeadline(time.Now().Add(idleLimit))
	defer control.SetReadDeadline(time.Time{})

	text, rights := make([]byte, maxRequestBytes), make([]byte, unix.CmsgSpace(4*maxRequestFiles))
	n, rightsLength, _, _, err := control.ReadMsgUnix(text, rights)
	if err != nil {
		return request, nil, err
	}

	messages, err := unix.ParseSocketControlMessage(rights[:rightsLength])
	if err != nil {
		return request, nil, err
	}

	for _, message := range messages {
		fds, _ := unix.ParseUnixRights(&message) // other kinds of message hold no descriptors
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "a descriptor from orchd"))
		}
	}

	err = json.Unmarshal(text[:n], &request)
	return request, files, err
}
