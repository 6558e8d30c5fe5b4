package testcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// CPUTime returns the CPU time of orchd's threads. The scheduler counts it in nanoseconds, whereas the
// ticks in /proc/PID/stat are too coarse for an idle process.
func (n *Node) CPUTime() (sum time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.Pid()))
	for _, thread := range threads {
		var running time.Duration
		content, _ := os.ReadFile(thread) // a thread may have ended
		fmt.Sscan(string(content), &running)
		sum += running
	}
	return sum
}

// MemoryMiB returns orchd's resident memory, and the part of it that is not mapped from files such as
// the program itself.
func (n *Node) MemoryMiB() (resident, anonymous float64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	for line := range strings.Lines(string(status)) {
		fmt.Sscanf(line, "VmRSS: %f kB", &resident)
		fmt.Sscanf(line, "RssAnon: %f kB", &anonymous)
	}
	return resident / 1024, anonymous / 1024
}

// WrittenBytes returns how much orchd has written to disks, without the file system's journal.
func (n *Node) WrittenBytes() (written uint64) {
	counters, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Pid()))
	for line := range strings.Lines(string(counters)) {
		fmt.Sscanf(line, "write_bytes: %d", &written)
	}
	return written
}

// WaitForRow waits until the node has a row with the service and number of old that matches. It polls
// often enough to measure the time until then.
func (n *Node) WaitForRow(ctx context.Context, old Row, matches func(Row) bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return PollEvery(ctx, 5*time.Millisecond, func() error {
		rows, err := n.PS(ctx)
		for _, r := range rows {
			if r.Service == old.Service && r.Number == old.Number && matches(r) {
				return nil
			}
		}
		return fmt.Errorf("%s/%d does not match yet: %v", old.Service, old.Number, err)
	})
}

// TimeRepair kills a row's container, and returns the time until the node sees a healthy replacement.
// It follows the events, because polling a hundred rows would take CPU time from the repair.
func (n *Node) TimeRepair(ctx context.Context, old Row) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	id, err := ContainerID(ctx, old)
	if err != nil {
		return 0, err
	}
	stream, err := n.followNewEvents(ctx)
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	start := time.Now()
	if _, err := Docker(ctx, "kill", id); err != nil {
		return 0, err
	}
	relaunched := false
	for events := json.NewDecoder(stream); ; {
		var e Event
		if err := events.Decode(&e); err != nil {
			return 0, fmt.Errorf("wait for the replacement of %s/%d: %w", old.Service, old.Number, err)
		}
		switch {
		case e.Service != old.Service || e.Number != old.Number:
		case e.Kind == "relaunched":
			relaunched = true
		case e.Kind == "healthy" && relaunched:
			return time.Since(start), nil
		}
	}
}

// followNewEvents returns a stream of the events from now on, as JSON.
func (n *Node) followNewEvents(ctx context.Context) (io.ReadCloser, error) {
	past, err := n.Events(ctx)
	if err != nil {
		return nil, err
	}
	var last uint64
	for _, e := range past {
		last = max(last, e.Index)
	}
	return n.Open(ctx, fmt.Sprint("/v1/events?follow=1&since=", last))
}
