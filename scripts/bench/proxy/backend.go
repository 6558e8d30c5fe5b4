package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// The backends do as little as possible, so that the benchmark measures the proxies. They only look
// for the end of the header, the path and the body length.

// bodySizes maps paths to response sizes. All other paths get smallBody.
var bodySizes = map[string]int{"/64k": 64 << 10, "/8m": 8 << 20}

const smallBody = "a container's response, 44 bytes in length.\n"

// runBackend serves on each of addrs until ctx is done.
func runBackend(ctx context.Context, addrs []string) error {
	responses := map[string][]byte{"": buildResponse([]byte(smallBody))}
	for path, n := range bodySizes {
		responses[path] = buildResponse(bytes.Repeat([]byte("x"), n))
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, addr := range addrs {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { l.Close() })
		g.Go(func() error {
			for {
				c, err := l.Accept()
				if err != nil {
					return nil
				}
				go serveConn(ctx, c, responses)
			}
		})
	}
	return g.Wait()
}

func buildResponse(body []byte) []byte {
	header := fmt.Sprintf("HTTP/1.1 200 OK\r\nServer: bench\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n", len(body))
	return append([]byte(header), body...)
}

// serveConn serves one connection.
func serveConn(ctx context.Context, c net.Conn, responses map[string][]byte) {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	defer c.Close()
	in := make([]byte, 64<<10)
	have := 0
	for {
		n, err := c.Read(in[have:])
		if err != nil {
			return
		}
		have += n
		end := bytes.Index(in[:have], []byte("\r\n\r\n"))
		if end < 0 {
			continue
		}
		path, length := parseHeader(in[:end+2])
		if rest := length - (have - end - 4); rest > 0 {
			if _, err := io.CopyN(io.Discard, c, int64(rest)); err != nil {
				return
			}
		}
		have = 0
		response, ok := responses[path]
		if !ok {
			response = responses[""]
		}
		if _, err := c.Write(response); err != nil {
			return
		}
	}
}

// parseHeader returns the path and body length of a request.
func parseHeader(b []byte) (path string, length int) {
	_, line, _ := bytes.Cut(b, []byte(" "))
	target, rest, _ := bytes.Cut(line, []byte(" "))
	const field = "\r\ncontent-length: "
	if target[0] == '/' && len(target) > 1 && target[1] == 'u' {
		if i := strings.Index(strings.ToLower(string(rest)), field); i >= 0 {
			value, _, _ := strings.Cut(string(rest[i+len(field):]), "\r\n")
			length, _ = strconv.Atoi(value) // the proxy has validated it
		}
	}
	return string(target), length
}

// idleConns is the number of connections that holdIdleConns opens.
const idleConns = 10_000

// holdIdleConns opens idle connections and holds them until ctx is done.
func holdIdleConns(ctx context.Context, addr string) error {
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	var buf [4 << 10]byte
	for range idleConns {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return fmt.Errorf("dial failed after %d connections: %w", len(conns), err)
		}
		conns = append(conns, c)
		// Send one request on each, because a connection that was never used is cheaper for the
		// proxy.
		if _, err := io.WriteString(c, "GET /idle HTTP/1.1\r\nHost: bench\r\n\r\n"); err != nil {
			return err
		}
		if n, err := c.Read(buf[:]); err != nil || !bytes.HasPrefix(buf[:n], []byte("HTTP/1.1 200")) {
			return errors.Join(fmt.Errorf("connection %d: %q", len(conns), buf[:n]), err)
		}
	}
	fmt.Println("parked")
	<-ctx.Done()
	return nil
}

// The slow workload opens slowConns connections and sends one byte on each per slowByteInterval,
// which is slow enough to cost an attacker nothing.
const (
	slowConns        = 1000
	slowByteInterval = 500 * time.Millisecond
)

// holdSlowConns sends endless request headers one byte at a time until ctx is done. It reopens
// connections that the proxy closes.
func holdSlowConns(ctx context.Context, addr string) error {
	conns := make([]net.Conn, slowConns)
	defer func() {
		for _, c := range conns {
			if c != nil {
				c.Close()
			}
		}
	}()
	open := func(i int) (err error) {
		if conns[i], err = net.Dial("tcp", addr); err == nil {
			_, err = io.WriteString(conns[i], "GET /slow HTTP/1.1\r\nHost: bench\r\nX: ")
		}
		return err
	}
	for i := range conns {
		if err := open(i); err != nil {
			return err
		}
	}
	fmt.Println("slow")
	tick := time.NewTicker(slowByteInterval / 100)
	defer tick.Stop()
	for i := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		for range slowConns / 100 {
			i = (i + 1) % slowConns
			if _, err := conns[i].Write([]byte("x")); err != nil {
				conns[i].Close()
				if err := open(i); err != nil {
					return err
				}
			}
		}
	}
}
