package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"orch/scripts/bench/load/arrivals"
)

const (
	clientTimeout      = 10 * time.Second
	maxIdleConnections = 64 // to each node
	postBody           = "item=1&count=2"
)

// request is a request for /page, for a static file, or for /orders if it needs the database.
type request struct {
	node   int
	method string
	work   time.Duration
	body   io.Reader
	size   int64  // of the body
	agent  string // instead of Go's

	file          bool
	needsDatabase bool
}

// withForm turns the request into a POST.
func (r request) withForm() request {
	r.method = http.MethodPost
	r.body, r.size = strings.NewReader(postBody), int64(len(postBody))
	return r
}

func (r request) target() string {
	switch {
	case r.file:
		return "/static/style.css"
	case r.needsDatabase:
		return fmt.Sprint("/orders?", r.work.Milliseconds())
	}
	return fmt.Sprint("/page?", r.work.Milliseconds())
}

// sample is a scheduled request or visit, and its outcome.
type sample struct {
	at   time.Duration // since the start of the traffic
	node int
	slow bool // it asks for slowWork

	post          bool
	file          bool
	needsDatabase bool

	lag    time.Duration // by which the client was late
	took   time.Duration // since at, so that a late client hides no waiting
	served bool

	slowestStep time.Duration // of a visit, with its lag
}

// schedule returns the requests of a case. They depend only on the seed, so every proxy gets the same.
func schedule(c benchCase, seed uint64) []sample {
	random := rand.New(rand.NewPCG(seed, 0))
	mix := rand.New(rand.NewPCG(seed, 1))
	files := rand.New(rand.NewPCG(seed, 2))

	var samples []sample
	var start time.Duration
	for _, p := range c.phases {
		if p.rate == 0 {
			start += p.length
			continue
		}

		times := arrivals.New(arrivals.Config{Seed: random.Uint64(), Rate: p.rate})
		for at := times.Next(); at < p.length; at = times.Next() {
			slow := random.Float64() < c.slowShare
			samples = append(samples, sample{
				at: start + at, node: random.IntN(nodeCount), slow: slow,
				post: mix.Float64() < c.postShare, needsDatabase: mix.Float64() < c.databaseShare,
				file: files.Float64() < c.fileShare,
			})
		}
		start += p.length
	}
	return samples
}

// sendTraffic sends each request on schedule, whether or not earlier requests have ended, and records its outcome.
func (t *trial) sendTraffic(ctx context.Context, start time.Time) error {
	var requests sync.WaitGroup
	for i := range t.samples {
		s := &t.samples[i]
		if !arrivals.SleepUntil(ctx, start, s.at) {
			break
		}

		requests.Go(func() {
			s.lag = time.Since(start) - s.at
			s.served = t.sendSample(ctx, s) == nil
			s.took = time.Since(start) - s.at
		})
	}

	requests.Wait()
	return ctx.Err()
}

func (t *trial) sendSample(ctx context.Context, s *sample) error {
	if t.kind == wholeVisits {
		slowestStep, err := t.visit(ctx, s.node)
		s.slowestStep = s.lag + slowestStep
		return err
	}

	r := request{node: s.node, work: t.work, file: s.file, needsDatabase: s.needsDatabase}
	if s.slow {
		r.work = slowWork
	}
	if s.post {
		r = r.withForm()
	}
	return t.send(ctx, t.client, r)
}

// send returns nil if the request gets a complete response with status 200.
func (t *trial) send(ctx context.Context, client *http.Client, r request) error {
	url := t.nodeURL(r.node) + r.target()
	req, err := http.NewRequestWithContext(ctx, r.method, url, nil)
	if err != nil {
		return err
	}
	req.Host = t.host()
	if r.agent != "" {
		req.Header.Set("User-Agent", r.agent)
	}
	if r.body != nil {
		req.Body, req.ContentLength = io.NopCloser(io.LimitReader(r.body, r.size)), r.size
	}

	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}
