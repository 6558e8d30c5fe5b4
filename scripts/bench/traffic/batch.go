package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
)

const (
	nodeCount    = 3
	setupTimeout = 5 * time.Minute
	// A request costs about 3 ms of CPU time from the client to the server, so this leaves 40% of each core idle.
	ratePerCore = 200
	// PostgreSQL starts a process for each connection, so a request of an outage counts as several.
	outageWeight = 6
	// An update starts containers during its traffic.
	updateWeight = 3
	// A page of WordPress costs about 30 ms, and two in seven of its requests are pages.
	wordPressWeight = 3
	// With more deployments at once, containers on a small machine miss their start timeout.
	maxDeployments = 4
	// Trials have the same schedule. Without an offset, all would need the CPU at the same moments.
	trialOffset = 73 * time.Millisecond
)

// batch runs trials side by side, on a new cluster for each orch and one for the peers. All trials finish each step
// before any starts the next, so that starting and removing containers disturbs no measurement.
type batch struct {
	dir    string
	images map[string]string // by server
	trials []*trial

	clusters  map[string]*testcluster.Cluster // by clusterName
	stopFuncs []func()
}

// splitTrials groups consecutive trials of one kind so that their weighted rates add up to at most maxRate.
// A trial that exceeds it runs alone.
func splitTrials(trials []*trial, maxRate float64) (groups [][]*trial) {
	rate := 0.0
	for i, t := range trials {
		if i == 0 || t.kind != trials[i-1].kind || rate+t.weightedRate() > maxRate {
			groups = append(groups, nil)
			rate = 0
		}

		last := len(groups) - 1
		groups[last] = append(groups[last], t)
		rate += t.weightedRate()
	}
	return groups
}

func (t *trial) weightedRate() float64 {
	switch {
	case t.kind == databaseOutage:
		return outageWeight * t.peakRate()
	case t.kind == rollingUpdate:
		return updateWeight * t.peakRate()
	case t.kind == wholeVisits:
		return requestsPerVisit * t.peakRate()
	case t.server == wordPress:
		return wordPressWeight * t.peakRate()
	}
	return t.peakRate()
}

// run measures the trials, and removes everything that it has started.
func (b *batch) run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, b.tearDown()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if err := b.setUp(ctx); err != nil {
		return err
	}
	err = b.forEachTrial(len(b.trials), func(t *trial) error {
		if t.before == nil {
			return nil
		}
		return t.before(ctx, t)
	})
	if err != nil {
		return err
	}

	start := time.Now()
	return b.forEachTrial(len(b.trials), func(t *trial) error {
		return t.measure(ctx, start.Add(time.Duration(t.index)*trialOffset))
	})
}

func (b *batch) setUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()

	if err := b.startClusters(ctx); err != nil {
		return err
	}
	if err := b.forEachTrial(maxDeployments, func(t *trial) error { return t.deploy(ctx, b.images[t.server]) }); err != nil {
		return err
	}
	if err := b.forEachTrial(len(b.trials), func(t *trial) error { return t.waitHealthy(ctx) }); err != nil {
		return err
	}

	// Containers outlive their nodes. So a peer gets the same containers, and nothing checks or replaces them.
	if cluster := b.clusters[peersCluster]; cluster != nil {
		for _, node := range cluster.Nodes {
			node.Kill()
		}
	}
	for _, t := range b.trials {
		if err := b.connectProxies(ctx, t); err != nil {
			return err
		}
	}

	return b.forEachTrial(len(b.trials), func(t *trial) error { return t.warmUp(ctx) })
}

func (b *batch) startClusters(ctx context.Context) error {
	b.clusters = map[string]*testcluster.Cluster{}
	for i, t := range b.trials {
		t.index = i
		name := t.proxy.clusterName()
		if b.clusters[name] == nil {
			dir, err := os.MkdirTemp(b.dir, "")
			if err != nil {
				return err
			}
			b.clusters[name] = testcluster.New(t.proxy.binaries, dir, nodeCount)
		}
		t.cluster = b.clusters[name]
	}

	var group errgroup.Group
	for _, cluster := range b.clusters {
		for _, node := range cluster.Nodes {
			node.ExtraArgs = []string{"--profile=cloud"}
		}
		group.Go(func() error { return cluster.Up(ctx, "") })
	}
	return group.Wait()
}

// connectProxies gives a trial the URL of its proxy on each node that gets its traffic.
func (b *batch) connectProxies(ctx context.Context, t *trial) (err error) {
	for _, node := range t.cluster.Nodes {
		if t.oneNodeOnly && node.ID != t.rows[0].Node {
			continue
		}

		url := node.URL("")
		if isPeer(t.proxy.name) {
			if url, err = b.startPeer(ctx, t, node); err != nil {
				return err
			}
		}
		t.urls = append(t.urls, url)
	}
	return nil
}

func (b *batch) forEachTrial(concurrency int, step func(*trial) error) error {
	var group errgroup.Group
	group.SetLimit(concurrency)
	for _, t := range b.trials {
		group.Go(func() error {
			if err := step(t); err != nil {
				return fmt.Errorf("%s on %s behind %s: %w", t.name, t.server, t.proxy.name, err)
			}
			return nil
		})
	}
	return group.Wait()
}

func (b *batch) tearDown() error {
	for _, stop := range b.stopFuncs {
		stop()
	}

	var group errgroup.Group
	for _, cluster := range b.clusters {
		group.Go(cluster.Down)
	}
	return group.Wait()
}
