package main

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	filesPerVisit = 3
	// requestsPerVisit counts the page, its files and the POST.
	requestsPerVisit = filesPerVisit + 2
	// A visit is good if all its requests succeed, and each of its steps ends within stepLimit.
	stepLimit = 3 * time.Second
)

// visitsCase sends 1.5 times the visits that the workers can serve. Its rates count visits, not requests.
func visitsCase() benchCase {
	return benchCase{
		name: "overload-visits", kind: wholeVisits, servers: []string{"gunicorn"}, replicas: 2, workers: 2,
		work: 200 * time.Millisecond, haproxy: []string{"default-server maxconn 1", "timeout queue 500ms"},
		// The last phase keeps up the load while the last scored visits finish.
		phases: []phase{{unscored, 15, overloadOnset}, {scored, 15, 30 * time.Second}, {unscored, 15, 2 * stepLimit}},
	}
}

// visit takes two steps, as a browser does: it loads a page and then the page's files side by side, and it
// submits a form. It ends at the first failure, and returns the time of its slowest step.
func (t *trial) visit(ctx context.Context, node int) (slowestStep time.Duration, err error) {
	start := time.Now()
	if err := t.loadPageWithFiles(ctx, node); err != nil {
		return time.Since(start), err
	}
	loaded := time.Now()

	err = t.send(ctx, t.client, request{node: node, work: t.work}.withForm())
	return max(loaded.Sub(start), time.Since(loaded)), err
}

func (t *trial) loadPageWithFiles(ctx context.Context, node int) error {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()

	if err := t.send(ctx, t.client, request{node: node, work: t.work}); err != nil {
		return err
	}

	var files errgroup.Group
	for range filesPerVisit {
		files.Go(func() error { return t.send(ctx, t.client, request{node: node, file: true}) })
	}
	return files.Wait()
}

// visitScore describes the visits that began in the scored phase.
type visitScore struct {
	begun, completed, good int

	median time.Duration // of the slowest steps of the completed visits
}

func scoreVisits(samples []sample, w window) visitScore {
	var result visitScore
	var steps []time.Duration
	for _, s := range samples {
		if !w.contains(s.at) {
			continue
		}

		result.begun++
		if !s.served {
			continue
		}

		steps = append(steps, s.slowestStep)
		if s.slowestStep <= stepLimit {
			result.good++
		}
	}

	result.completed = len(steps)
	result.median = percentile(steps, 50)
	return result
}
