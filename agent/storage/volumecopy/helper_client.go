package volumecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const helperAdvice = "see `journalctl -u 'orchd-volumes*'`"

// helperProcess is a helper that works on one request.
type helperProcess struct {
	control *net.UnixConn
	data    *net.UnixConn // carries the round's frames, or the archive
}

// startHelper returns nil if this process is to do the work.
func (c Copier) startHelper(ctx context.Context, request helperRequest, dirs ...*os.File) (*helperProcess, error) {
	if c.HelperSocket == "" {
		return nil, nil
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", c.HelperSocket)
	// The socket is for root. A node that another user runs on the same machine works without it.
	if errors.Is(err, unix.ENOENT) || (errors.Is(err, unix.EACCES) && os.Geteuid() != 0) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the volume helper: %w; run `systemctl restart orchd-volumes.socket`", err)
	}
	h := &helperProcess{control: conn.(*net.UnixConn)}
	if h.data, err = sendRequest(h.control, request, dirs); err != nil {
		conn.Close()
		return nil, fmt.Errorf("start the volume helper: %w; %s", err, helperAdvice)
	}
	return h, nil
}

func sendRequest(control *net.UnixConn, request helperRequest, dirs []*os.File) (data *net.UnixConn, err error) {
	text, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}

	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}

	ours := os.NewFile(uintptr(pair[0]), "stream")
	defer ours.Close()
	defer unix.Close(pair[1])

	fds := []int{pair[1]}
	for _, dir := range dirs {
		fds = append(fds, int(dir.Fd()))
	}
	if _, _, err := control.WriteMsgUnix(text, unix.UnixRights(fds...), nil); err != nil {
		return nil, err
	}

	return unixConn(ours)
}

// wait returns the helper's result. It waits for that after ctx has ended too, so that nothing
// writes to the directory when the caller goes on.
func (h *helperProcess) wait(ctx context.Context, progress func(Stats)) (Stats, error) {
	defer h.control.Close()
	defer context.AfterFunc(ctx, func() { h.control.CloseWrite() })()

	reports := json.NewDecoder(h.control)
	var report helperReport
	for !report.Done {
		h.control.SetReadDeadline(time.Now().Add(idleLimit))
		if err := reports.Decode(&report); err != nil {
			return report.Stats, fmt.Errorf("the volume helper returned no result: %w; %s", err, helperAdvice)
		}
		if progress != nil {
			progress(report.Stats)
		}
	}

	switch {
	case report.Error == "":
		return report.Stats, nil
	case ctx.Err() != nil:
		return report.Stats, context.Cause(ctx)
	}

	return report.Stats, &remoteError{report.Error, report.NoSpace}
}

// relay copies until either side fails. It returns the read error, or nil if a write failed.
func relay(to io.Writer, from io.Reader) error {
	buf := make([]byte, maxQueuedBytes)
	for {
		n, readErr := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return nil
			}
		}
		if readErr != nil {
			return readErr
		}
	}
}

// receive relays a round between the peer and the helper, which has no network of its own.
func (h *helperProcess) receive(ctx context.Context, conn io.ReadWriteCloser, progress func(Stats)) (Stats, error) {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var relays sync.WaitGroup
	readErr, delivered := make(chan error, 1), make(chan struct{})
	relays.Go(func() {
		readErr <- relay(h.data, conn)
		h.data.CloseWrite()
	})

	relays.Go(func() {
		defer close(delivered)
		_ = relay(conn, h.data) // the helper's result says why its stream ended
		h.data.CloseRead()
	})

	stats, err := h.wait(ctx, progress)
	select {
	case cause := <-readErr: // the helper saw only that its stream ended
		if err != nil && ctx.Err() == nil && cause != nil && cause != io.EOF {
			err = fmt.Errorf("%w (%v)", err, cause)
		}
	default:
	}

	select {
	case <-delivered:
	case <-time.After(closeLimit):
	}

	conn.Close()
	h.data.Close()
	relays.Wait()

	return stats, err
}

func (h *helperProcess) importTar(ctx context.Context, r io.Reader) (stats Stats, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer h.data.Close()
		stats, err = h.wait(ctx, nil)
	}()
	switch readErr := relay(h.data, r); {
	case readErr == io.EOF:
		h.data.CloseWrite()
	case readErr != nil:
		// An end of the stream would tell the helper that the archive is complete.
		cancel(fmt.Errorf("read the archive: %w", readErr))
	}
	<-done
	return stats, err
}
