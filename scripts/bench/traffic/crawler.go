package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"orch/agent/api"
	"orch/scripts/bench/load/arrivals"
)

const (
	crawlerName  = "ExampleBot"
	crawlerAgent = "Mozilla/5.0 (compatible; " + crawlerName + "/1.2; +https://bot.example/)"
	crawlerRate  = 25 // requests per second

	// The operator reacts at denyTime. The servers then need time for the requests that they have accepted.
	denyTime    = 30 * time.Second
	backlogTime = 45 * time.Second
)

// crawlerCase adds a crawler to visits that need 40% of the workers. Together they need 165%.
func crawlerCase() benchCase {
	c := visitsCase()
	c.name = "crawler"
	c.skipped = []string{lastRelease, nginx, haproxy}
	c.phases = []phase{{unscored, 4, denyTime + backlogTime}, {scored, 4, time.Minute}, {unscored, 4, 2 * stepLimit}}
	c.during = crawlUntilTheEnd
	return c
}

// crawlUntilTheEnd runs the crawler, which is denied meanwhile and goes on regardless.
func crawlUntilTheEnd(ctx context.Context, t *trial) error {
	var crawler sync.WaitGroup
	defer crawler.Wait()
	crawler.Go(func() { t.crawl(ctx, t.samples[len(t.samples)-1].at) })

	arrivals.SleepUntil(ctx, t.start, denyTime)
	if err := t.noteTopClient(ctx); err != nil {
		return err
	}

	t.deniedAgents = []string{crawlerName}
	if err := t.writeOverride(); err != nil {
		return err
	}
	if err := t.apply(ctx); err != nil {
		return err
	}

	t.addNote("denied in %s", formatDuration(time.Since(t.start)-denyTime, "-"))
	return nil
}

// crawl sends each request from another network of the loopback range.
func (t *trial) crawl(ctx context.Context, length time.Duration) {
	var requests sync.WaitGroup
	defer requests.Wait()

	const interval = time.Second / crawlerRate
	for i := range int(length / interval) {
		if !arrivals.SleepUntil(ctx, t.start, time.Duration(i)*interval) {
			return
		}

		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, byte(128+i>>8), byte(i), 1)}}
		client := &http.Client{
			Timeout: clientTimeout, Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true},
		}
		requests.Go(func() { _ = t.send(ctx, client, request{node: i, work: t.work, agent: crawlerAgent}) })
	}
}

// noteTopClient says which agent 'orchctl clients' names first.
func (t *trial) noteTopClient(ctx context.Context) error {
	out, err := t.cluster.Nodes[0].Ctl(ctx, "clients", t.service(), "-o", "json")
	if err != nil {
		return err
	}

	var report api.ClientReport
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Agents.Top) == 0 {
		return fmt.Errorf("orchctl clients: expected a report with agents, got %s", out)
	}

	first := report.Agents.Top[0]
	name := first.Name
	if name == crawlerAgent {
		name = "the crawler"
	}
	t.addNote("clients names %s first, with %.0f%% of the requests and %.0f%% of the time",
		name, 100*first.RequestShare, 100*first.TimeShare)
	return nil
}

// describeDenial compares the visits before the denial with those after it.
func (t *trial) describeDenial() string {
	const before = 10 * time.Second
	visits := scoreVisits(t.samples, window{denyTime - before, denyTime})

	lastBad := denyTime
	for _, s := range t.samples {
		if !s.served || s.slowestStep > stepLimit {
			lastBad = max(lastBad, s.at)
		}
	}

	return fmt.Sprintf("%d of %d visits were good in the %s before; the last bad one began %s after",
		visits.good, visits.begun, before, formatDuration(lastBad-denyTime, "-"))
}
