package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/scripts/chaos/observed"
)

// Where the package has a node answer its own machine.
const (
	socket  = "/run/orchd/orchd.sock"
	metrics = "http://127.0.0.1:7483/metrics"
	// glance is the time between two looks; an event brings one at once.
	glance = 200 * time.Millisecond
)

// watch looks at the node of this machine until ctx ends.
func watch(ctx context.Context, tell func(any)) error {
	api := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	page := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableCompression: true}}
	tick := time.NewTicker(glance)
	defer tick.Stop()
	e := &ear{client: &http.Client{Transport: api.Transport}, news: make(chan struct{}, 1)}
	defer e.done.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-e.news:
			tick.Reset(glance)
		}
		l := observed.Look{Polled: e.polled.Load()}
		err := figures(ctx, page, &l) // first: so the rows are no older than the index says
		if err == nil {
			e.listen(ctx, l.Applied)
			err = rows(ctx, api, &l)
		}
		if err != nil {
			l = observed.Look{Fault: err.Error()}
		}
		l.At = time.Now().UnixMicro()
		tell(l)
	}
}

// ear follows the events of a node.
type ear struct {
	client *http.Client
	news   chan struct{}
	polled atomic.Int64
	open   atomic.Bool
	done   sync.WaitGroup
}

// listen begins after an index, unless it listens already, and goes on until the node or ctx ends.
func (e *ear) listen(ctx context.Context, since uint64) {
	if e.open.Swap(true) {
		return
	}
	e.done.Go(func() {
		defer e.open.Store(false)
		resp, err := get(ctx, e.client, fmt.Sprint("http://orchd/v1/events?follow=1&since=", since))
		if err != nil {
			return
		}
		defer resp.Body.Close()
		var event struct{ Kind string }
		for in := json.NewDecoder(resp.Body); in.Decode(&event) == nil; {
			if event.Kind == "polled" {
				e.polled.Store(time.Now().UnixMicro())
			}
			select {
			case e.news <- struct{}{}:
			default:
			}
		}
	})
}

func get(ctx context.Context, client *http.Client, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err == nil && resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		err = fmt.Errorf("%s: %s", url, resp.Status)
	}
	return resp, err
}

func rows(ctx context.Context, client *http.Client, l *observed.Look) error {
	resp, err := get(ctx, client, "http://orchd/v1/ps")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(&l.Rows)
}

// figures reads the few metrics that a look has.
func figures(ctx context.Context, client *http.Client, l *observed.Look) error {
	resp, err := get(ctx, client, metrics)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	in := bufio.NewScanner(resp.Body)
	for in.Scan() {
		name, text, _ := strings.Cut(in.Text(), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			continue // a comment, or a histogram's line with labels that have a space
		}
		switch name {
		case "orch_raft_leader":
			l.Leads = value == 1
		case "orch_raft_applied_index":
			l.Applied = uint64(value)
		case "go_goroutines":
			l.Goroutines = int(value)
		case "process_open_fds":
			l.Descriptors = int(value)
		case "process_resident_memory_bytes":
			l.Memory = value
		}
	}
	return in.Err()
}
