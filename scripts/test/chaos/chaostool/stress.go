package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// stressLoad is extra load on a proxy, in addition to the regular clients.
type stressLoad struct {
	connections int
	drive       func(c net.Conn, host string) error // drives one connection until it is closed
}

var stressLoads = map[string]stressLoad{
	"requests": {200, requestInLoop},
	"idle":     {10_000, holdIdle},
	"slow":     {1_000, sendSlowBody},
}

// run applies the load to the proxy at addr for the given duration. It fails if fewer than 90% of
// the connections stayed open, because the intended load was then not reached.
func (l stressLoad) run(ctx context.Context, addr, host string, duration time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	var wg sync.WaitGroup
	var survived atomic.Int64
	pace := time.NewTicker(100 * time.Microsecond) // avoids overflowing the listen backlog
	defer pace.Stop()
	for range l.connections {
		<-pace.C
		wg.Go(func() {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return
			}
			defer context.AfterFunc(ctx, func() { c.Close() })()
			defer c.Close()
			if err := l.drive(c, host); errors.Is(err, net.ErrClosed) && ctx.Err() != nil {
				survived.Add(1)
			}
		})
	}
	wg.Wait()
	if n := survived.Load(); n < int64(l.connections)*9/10 {
		return fmt.Errorf("only %d of %d connections stayed open", n, l.connections)
	}
	return nil
}

const getRequest = "GET /api/v1/categories HTTP/1.1\r\nHost: %s\r\n\r\n"

// requestInLoop sends the next request as soon as a response arrives.
func requestInLoop(c net.Conn, host string) error {
	for in := bufio.NewReader(c); ; {
		if err := roundTrip(c, in, host); err != nil {
			return err
		}
	}
}

// holdIdle sends one request and keeps the connection open.
func holdIdle(c net.Conn, host string) error {
	in := bufio.NewReader(c)
	if err := roundTrip(c, in, host); err != nil {
		return err
	}
	_, err := in.ReadByte()
	return err
}

func roundTrip(c net.Conn, in *bufio.Reader, host string) error {
	if _, err := fmt.Fprintf(c, getRequest, host); err != nil {
		return err
	}
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// sendSlowBody sends an endless body, well above the minimum rate that a node requires.
func sendSlowBody(c net.Conn, host string) error {
	_, err := fmt.Fprintf(c, "POST /api/v1/categories HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: 900000\r\n\r\n", host)
	for pace := time.Tick(time.Second); err == nil; <-pace {
		_, err = c.Write(bytes.Repeat([]byte(" "), 1000))
	}
	return err
}
