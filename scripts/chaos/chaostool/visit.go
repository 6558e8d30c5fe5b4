package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"orch/scripts/chaos/observed"
)

const pause = 100 * time.Millisecond

// errLost ends requests to a machine that the client is told to leave alone.
var errLost = errors.New(observed.Gone)

// visit makes requests under a name through each address of the newest order.
func visit(ctx context.Context, host string, orders <-chan string, tell func(any)) error {
	var all sync.WaitGroup
	defer all.Wait()
	ends := map[string]context.CancelCauseFunc{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case order := <-orders:
			now := map[string]bool{}
			for _, addr := range strings.Fields(order) {
				now[addr] = true
				if ends[addr] == nil {
					ctx, end := context.WithCancelCause(ctx)
					ends[addr] = end
					for range observed.Clients {
						all.Go(func() { knock(ctx, host, addr, tell) })
					}
				}
			}
			for addr, end := range ends {
				if !now[addr] {
					end(errLost)
					delete(ends, addr)
				}
			}
		}
	}
}

// knock makes one request after the other on a connection of its own.
func knock(ctx context.Context, host, addr string, tell func(any)) {
	client := &http.Client{Timeout: observed.Patience, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		r := ask(ctx, client, host, addr)
		if ctx.Err() != nil {
			if !r.Failed() || !errors.Is(context.Cause(ctx), errLost) {
				return
			}
			r.Fault = observed.Gone
		}
		tell(r)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func ask(ctx context.Context, client *http.Client, host, addr string) (r observed.Request) {
	began := time.Now()
	r = observed.Request{At: began.UnixMicro(), To: addr}
	defer func() { r.Took = time.Since(began).Microseconds() }()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/api/v1/categories", nil)
	if err != nil {
		r.Fault = err.Error()
		return r
	}
	req.Host = host
	resp, err := client.Do(req)
	if err != nil {
		r.Fault = cause(err)
		return r
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	r.Code, r.Container, r.Turn = resp.StatusCode, resp.Header.Get("X-Orch-Container"), resp.Header.Get("X-Orch-Turn")
	switch {
	case err != nil:
		r.Fault = cause(err)
	case resp.StatusCode >= 300:
		r.Fault = fmt.Sprintf("%s: %.200s", resp.Status, text)
	}
	return r
}

// cause is the end of an error, which says the same for every connection.
func cause(err error) string {
	text := err.Error()
	return text[strings.LastIndex(text, ": ")+1:]
}
