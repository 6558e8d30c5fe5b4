package main

import (
	"context"
	"errors"
	"time"

	"orch/scripts/testkit/testcluster"
)

const (
	lightServices = 10
	lightWarmUp   = 3 * time.Second
	lightWindow   = 20 * time.Second
)

// clusterCost is what a cluster has used so far.
type clusterCost struct {
	at       time.Time
	commands uint64
	written  uint64        // bytes, by the first node
	cpu      time.Duration // of all nodes
}

func readCost(ctx context.Context, c *testcluster.Cluster) (clusterCost, error) {
	status, err := c.Nodes[0].Status(ctx)
	cost := clusterCost{at: time.Now(), commands: status.CommitIndex, written: c.Nodes[0].WrittenBytes()}
	for _, n := range c.Nodes {
		cost.cpu += n.CPUTime()
	}
	return cost, err
}

// measureLightTraffic has the default settings, with which 1.0.0 keeps connections and later releases do not.
func measureLightTraffic(ctx context.Context, versions []*version, r *results) error {
	return measureTraffic(ctx, versions, r, "light traffic")
}

// measureKeptConnections shows any change that the cost of new connections would hide.
func measureKeptConnections(ctx context.Context, versions []*version, r *results) error {
	return measureTraffic(ctx, versions, r, "light traffic on kept connections", "keep_alive: true")
}

// measureTraffic sends a few requests a second to each of ten services. The versions take turns.
func measureTraffic(ctx context.Context, versions []*version, r *results, name string, settings ...string) error {
	traffic := testcluster.NewLightTraffic(lightServices)
	services := workload{
		spec: traffic.Spec(settings...), containers: 2 * lightServices, flags: []string{"--profile=cloud"},
	}
	send := func(c *testcluster.Cluster, d time.Duration) (clusterCost, error) {
		sending, cancel := context.WithTimeout(ctx, d)
		defer cancel()

		traffic.Run(sending, c.Nodes)
		return readCost(ctx, c)
	}

	return withClusters(ctx, versions, services, func(clusters []*testcluster.Cluster) error {
		for range 3 {
			for i, c := range clusters {
				before, err := send(c, lightWarmUp)
				if err != nil {
					return err
				}

				after, err := send(c, lightWindow)
				if err := errors.Join(err, traffic.Err()); err != nil {
					return err
				}

				r.addCost(name, versions[i], before, after)
			}
		}
		return nil
	})
}

func (r *results) addCost(name string, v *version, before, after clusterCost) {
	elapsed := after.at.Sub(before.at)
	days := elapsed.Hours() / 24

	r.add(name+", commands a second", v, float64(after.commands-before.commands)/elapsed.Seconds())
	r.add(name+", GB a day written by one node", v, float64(after.written-before.written)/1e9/days)
	r.add(name+", % of a core for three nodes", v, 100*(after.cpu-before.cpu).Seconds()/elapsed.Seconds())
}
