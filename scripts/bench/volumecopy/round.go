package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/storage/volumecopy"
)

const (
	sideArgument = "side"
	serverName   = "bench-volumes"
)

// sideRequest tells a child process which side of a round it is. Descriptor 3 is the connection.
type sideRequest struct {
	Dir, Helper string
	StateDir    string // empty for the source
	Final       bool
	Certificate []byte
	Key         ed25519.PrivateKey
}

type sideResult struct{ SentBytes, PeakKiB int64 }

type roundResult struct {
	took           time.Duration // includes starting the processes and the TLS handshake
	source, target sideResult
}

func (b *benchmark) runRound(ctx context.Context, final bool) (r roundResult, err error) {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return r, err
	}
	template := &x509.Certificate{DNSNames: []string{serverName}, NotAfter: time.Now().Add(time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		return r, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return r, err
	}
	defer listener.Close()
	start := time.Now()
	targetEnd, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return r, err
	}
	defer targetEnd.Close()
	sourceEnd, err := listener.Accept()
	if err != nil {
		return r, err
	}
	sides, ctx := errgroup.WithContext(ctx)
	sides.Go(func() error {
		return startSide(ctx, sourceEnd, sideRequest{Dir: b.path("source"), Certificate: certificate, Key: key}, &r.source)
	})
	sides.Go(func() error {
		return startSide(ctx, targetEnd, sideRequest{b.path("copy"), b.helper, b.path("state"), final, certificate, key}, &r.target)
	})
	err = sides.Wait()
	r.took = time.Since(start)
	return r, err
}

func startSide(ctx context.Context, conn net.Conn, request sideRequest, result *sideResult) error {
	socket, err := conn.(*net.TCPConn).File()
	conn.Close()
	if err != nil {
		return err
	}
	defer socket.Close()
	input, err := json.Marshal(request)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", sideArgument)
	cmd.Stdin, cmd.Stderr, cmd.ExtraFiles = bytes.NewReader(input), os.Stderr, []*os.File{socket}
	output, err := cmd.Output()
	if err != nil {
		return err
	}
	return json.Unmarshal(output, result)
}

func runSide(ctx context.Context) error {
	var request sideRequest
	if err := json.NewDecoder(os.Stdin).Decode(&request); err != nil {
		return err
	}
	certificate, err := x509.ParseCertificate(request.Certificate)
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(certificate)
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{request.Certificate}, PrivateKey: request.Key}},
		RootCAs:      trusted, ClientCAs: trusted, ClientAuth: tls.RequireAndVerifyClientCert, ServerName: serverName,
	}
	conn, err := net.FileConn(os.NewFile(3, "connection"))
	if err != nil {
		return err
	}
	copier := volumecopy.Copier{HelperSocket: request.Helper}
	var stats volumecopy.Stats
	if request.StateDir == "" {
		stats, err = copier.Send(ctx, tls.Server(conn, config), request.Dir)
	} else {
		stats, err = copier.Receive(ctx, tls.Client(conn, config), request.Dir,
			volumecopy.ReceiveOptions{StateDir: request.StateDir, Final: request.Final})
	}
	if err != nil {
		return err
	}
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return err
	}
	result := sideResult{SentBytes: stats.SentBytes}
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(peak, &result.PeakKiB); err != nil {
		return fmt.Errorf("read the peak memory: %w", err)
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}
