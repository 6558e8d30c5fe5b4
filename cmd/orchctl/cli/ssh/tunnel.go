package ssh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// Route says how to reach a node's API through ssh.
type Route struct {
	Target string `json:"target"` // ssh destination
	Addr   string `json:"addr"`   // the API's address as seen from there
}

// DialTimeout bounds Dial. It leaves time to type a passphrase.
const DialTimeout = 30 * time.Second

// Dial opens a TLS connection through `ssh -W`. ctx bounds only the handshake.
func (r Route) Dial(ctx context.Context, config *tls.Config) (*tls.Conn, error) {
	if err := CheckTarget(r.Target); err != nil {
		return nil, err
	}

	lifetime, stop := context.WithCancel(context.WithoutCancel(ctx))
	local, remote := net.Pipe()
	var stderr Output
	cmd := Command(lifetime, "-W", r.Addr, "--", r.Target)
	cmd.Stderr = &stderr
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	err := errors.Join(inErr, outErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		stop()
		return nil, err
	}

	go func() {
		if _, err := io.Copy(stdin, remote); err == nil { // the caller has closed the connection
			stdout.Close() // a shared ssh connection would keep it open
			stop()
		}
	}()

	exited := make(chan struct{})
	go func() {
		defer close(exited)
		defer stop()
		io.Copy(remote, stdout)
		remote.Close()
		cmd.Wait()
	}()

	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	conn := tls.Client(local, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		stop()
		local.Close()
		stdout.Close()
		<-exited
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
			if text := stderr.LastLines(); text != "" {
				err = errors.New(text)
			}
		}
		return nil, &net.OpError{Op: "dial", Net: "ssh", Err: fmt.Errorf("%s: %w", r.Target, err)}
	}

	return conn, nil
}
