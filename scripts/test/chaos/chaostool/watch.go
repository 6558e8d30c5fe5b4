package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/scripts/test/chaos/observed"
)

// The local endpoints of a node that was installed from the package.
const (
	apiSocket  = "/run/orchd/orchd.sock"
	metricsURL = "http://127.0.0.1:7483/metrics"
	// sampleInterval is the time between samples. An event triggers a sample immediately.
	sampleInterval = 200 * time.Millisecond
)

// watchNode samples this machine's node until ctx is done.
func watchNode(ctx context.Context, emit func(any)) error {
	api := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: dialAPI}}
	metricsClient := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableCompression: true}}
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	e := &eventWatcher{client: &http.Client{Transport: api.Transport}, notify: make(chan struct{}, 1)}
	defer e.done.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-e.notify:
			tick.Reset(sampleInterval)
		}
		sample := observed.Sample{Polled: e.polled.Load()}
		err := readMetrics(ctx, metricsClient, &sample) // first, so that the rows are at least as new as the index
		if err == nil {
			e.start(ctx, sample.Applied)
			err = readRows(ctx, api, &sample)
		}
		if err != nil {
			sample = observed.Sample{Fault: err.Error()}
		}
		sample.At = time.Now().UnixMicro()
		emit(sample)
	}
}

// eventWatcher follows a node's events.
type eventWatcher struct {
	client  *http.Client
	notify  chan struct{}
	polled  atomic.Int64
	running atomic.Bool
	done    sync.WaitGroup
}

// start follows the events after index since, until the node exits or ctx is done. It does nothing
// if the watcher is already running.
func (e *eventWatcher) start(ctx context.Context, since uint64) {
	if e.running.Swap(true) {
		return
	}
	e.done.Go(func() {
		defer e.running.Store(false)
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
			case e.notify <- struct{}{}:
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

func readRows(ctx context.Context, client *http.Client, sample *observed.Sample) error {
	resp, err := get(ctx, client, "http://orchd/v1/ps")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(&sample.Rows)
}

// readMetrics fills in the fields of a sample that come from metrics.
func readMetrics(ctx context.Context, client *http.Client, sample *observed.Sample) error {
	resp, err := get(ctx, client, metricsURL)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	in := bufio.NewScanner(resp.Body)
	for in.Scan() {
		name, text, _ := strings.Cut(in.Text(), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			continue // a comment, or a histogram line with a space in its labels
		}
		switch name {
		case "orch_raft_leader":
			sample.IsLeader = value == 1
		case "orch_raft_applied_index":
			sample.Applied = uint64(value)
		case "go_goroutines":
			sample.Goroutines = int(value)
		case "process_open_fds":
			sample.Descriptors = int(value)
		case "process_resident_memory_bytes":
			sample.Memory = value
		}
	}
	return in.Err()
}
