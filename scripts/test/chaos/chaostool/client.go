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

	"orch/scripts/test/chaos/observed"
)

const requestInterval = 100 * time.Millisecond

// errMachineLost cancels the requests to a machine that was removed from the address list.
var errMachineLost = errors.New(observed.FaultMachineLost)

// runClients sends requests for host to each address in the latest command.
func runClients(ctx context.Context, host string, commands <-chan string, emit func(any)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	cancels := map[string]context.CancelCauseFunc{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case command := <-commands:
			listed := map[string]bool{}
			for addr := range strings.FieldsSeq(command) {
				listed[addr] = true
				if cancels[addr] == nil {
					ctx, cancel := context.WithCancelCause(ctx)
					cancels[addr] = cancel
					for range observed.ClientsPerMachine {
						wg.Go(func() { runClient(ctx, host, addr, emit) })
					}
				}
			}
			for addr, cancel := range cancels {
				if !listed[addr] {
					cancel(errMachineLost)
					delete(cancels, addr)
				}
			}
		}
	}
}

// runClient sends requests one after another on its own connection.
func runClient(ctx context.Context, host, addr string, emit func(any)) {
	client := &http.Client{Timeout: observed.RequestTimeout, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for {
		r := sendRequest(ctx, client, host, addr)
		if ctx.Err() != nil {
			if !r.Failed() || !errors.Is(context.Cause(ctx), errMachineLost) {
				return
			}
			r.Fault = observed.FaultMachineLost
		}
		emit(r)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func sendRequest(ctx context.Context, client *http.Client, host, addr string) (r observed.Request) {
	start := time.Now()
	r = observed.Request{At: start.UnixMicro(), To: addr}
	defer func() { r.Took = time.Since(start).Microseconds() }()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/api/v1/categories", nil)
	if err != nil {
		r.Fault = err.Error()
		return r
	}
	req.Host = host
	resp, err := client.Do(req)
	if err != nil {
		r.Fault = errorSuffix(err)
		return r
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	r.Code, r.Container, r.Turn = resp.StatusCode, resp.Header.Get("X-Orch-Container"), resp.Header.Get("X-Orch-Turn")
	switch {
	case err != nil:
		r.Fault = errorSuffix(err)
	case resp.StatusCode >= 300:
		r.Fault = fmt.Sprintf("%s: %.200s", resp.Status, text)
	}
	return r
}

// errorSuffix returns the last part of an error message, which is the same for all connections.
func errorSuffix(err error) string {
	text := err.Error()
	return text[strings.LastIndex(text, ": ")+1:]
}
