package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
)

const pollInterval = time.Second

// trial is one case on one server behind one proxy: a line of the table. It has its own containers.
type trial struct {
	benchCase
	server string
	proxy  *contender
	client *http.Client

	index   int // in its batch
	cluster *testcluster.Cluster
	rows    []testcluster.Row // before the traffic
	urls    []string          // of the proxy on each node
	version int               // of the service; an update raises it

	deniedAgents []string

	start     time.Time // of the traffic
	outage    window    // of the database
	samples   []sample
	changes   containerChanges
	unhealthy int // of the first containers, at any time
	counts    []containerCount
	notes     []string
}

func newTrial(c benchCase, server string, proxy *contender, seed uint64) *trial {
	client := &http.Client{Timeout: clientTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: maxIdleConnections}}
	return &trial{benchCase: c, server: server, proxy: proxy, client: client, samples: schedule(c, seed)}
}

// service returns a name that is unique in the batch. With the name of the case, it could be too long for orch.
func (t *trial) service() string { return fmt.Sprint(t.server, "-", t.index) }

func (t *trial) host() string { return t.service() + ".test" }

func (t *trial) nodeURL(node int) string { return t.urls[node%len(t.urls)] }

func (t *trial) addNote(format string, args ...any) {
	t.notes = append(t.notes, fmt.Sprintf(format, args...))
}

// deploy applies the trial's Compose project.
func (t *trial) deploy(ctx context.Context, image string) error {
	if err := t.writeProject(image); err != nil {
		return err
	}
	return t.apply(ctx)
}

func (t *trial) apply(ctx context.Context) error {
	_, err := t.cluster.Nodes[0].Ctl(ctx, "apply", "--yes", "--wait", setupTimeout.String(),
		"-f", t.projectPath("compose.yaml"), "-f", t.projectPath("compose.override.yaml"))
	return err
}

func (t *trial) currentRows(ctx context.Context, service string) ([]testcluster.Row, error) {
	rows, err := t.cluster.Nodes[0].PS(ctx)
	return slices.DeleteFunc(rows, func(r testcluster.Row) bool { return r.Service != service }), err
}

// waitHealthy waits until the service has exactly its replicas, all healthy, and records them.
func (t *trial) waitHealthy(ctx context.Context) error {
	isUnhealthy := func(r testcluster.Row) bool { return !r.Status || r.Phase != "running" }
	return testcluster.Poll(ctx, pollInterval, func() (err error) {
		if t.rows, err = t.currentRows(ctx, t.service()); err != nil {
			return err
		}
		if len(t.rows) != t.replicas || slices.ContainsFunc(t.rows, isUnhealthy) {
			return fmt.Errorf("expected %d healthy containers, got %+v", t.replicas, t.rows)
		}
		return nil
	})
}

// warmUp waits until each node has served as many requests in a row as there are containers.
func (t *trial) warmUp(ctx context.Context) error {
	return testcluster.Poll(ctx, pollInterval, func() error {
		for i := range nodeCount * t.replicas {
			if err := t.send(ctx, t.client, request{node: i, needsDatabase: t.server == django}); err != nil {
				return err
			}
		}
		return nil
	})
}

// measure sends the traffic, runs the case's action, and watches the containers meanwhile.
func (t *trial) measure(ctx context.Context, start time.Time) error {
	defer t.client.CloseIdleConnections()
	t.start = start

	group, ctx := errgroup.WithContext(ctx)
	trafficEnded := make(chan struct{})
	group.Go(func() error {
		defer close(trafficEnded)
		return t.sendTraffic(ctx, start)
	})

	if t.during != nil {
		group.Go(func() error { return t.during(ctx, t) })
	}
	if !isPeer(t.proxy.name) {
		group.Go(func() error { return t.watchContainers(ctx, trafficEnded) })
	}
	return group.Wait()
}

// watchContainers counts the changes of the containers until stop is closed. Only the last query must succeed.
func (t *trial) watchContainers(ctx context.Context, stop <-chan struct{}) error {
	history := [][]testcluster.Row{t.rows}
	t.counts = []containerCount{{0, len(t.rows)}}
	for {
		rows, err := t.currentRows(ctx, t.service())
		if err == nil {
			history = append(history, rows)
			t.counts = append(t.counts, containerCount{time.Since(t.start), len(rows)})
		}

		select {
		case <-time.After(pollInterval):
		case <-stop:
			t.changes = countChanges(history)
			t.unhealthy = countUnhealthy(history)
			return err
		}
	}
}
