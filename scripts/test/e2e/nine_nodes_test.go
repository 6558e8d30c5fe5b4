package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// nineNodes is the largest cluster that is tested: 30 services of two containers, under light traffic.
type nineNodes struct {
	*cluster
	traffic testcluster.LightTraffic
}

// No request through a surviving node fails, and each is counted once.
func TestNineNodesUnderLightTraffic(t *testing.T) {
	runAlone(t, needsAllCores)

	traffic := testcluster.NewLightTraffic(30)
	started, _ := startCluster(t, 9, "", "--profile=cloud")
	c := nineNodes{started, traffic}
	c.waitTime, c.pollInterval = 2*time.Minute, time.Second
	c.deploy()
	c.checkCommandRate()
	c.awaitCounts() // a killed node loses the counts that it has not reported yet

	leader, err := c.Leader(c.ctx)
	c.must(err)
	c.underTraffic("a killed leader", c.others(leader), func() {
		leader.Kill()
		_, err := c.Leader(c.ctx)
		c.must(err)
		c.must(leader.Start(c.ctx))
		c.awaitContainers()
	})

	lost := c.nodesWithoutCommonService()
	c.underTraffic("two lost nodes", c.others(lost...), func() {
		lost[0].Kill()
		lost[1].Kill()
		c.must(errors.Join(lost[0].Purge(), lost[1].Purge())) // a lost machine takes its containers with it
		c.awaitContainers()
	})

	var members []testcluster.Member
	for _, n := range c.others() {
		members = append(members, n.Member())
	}
	_, err = testcluster.CompareStates(c.ctx, members...)
	c.must(err)
}

// deploy adds a few services at a time, because all nodes share one container engine.
func (c nineNodes) deploy() {
	for services := 3; services <= len(c.traffic); services += 3 {
		c.applyFile("acts", c.traffic[:services].Spec())
		_, err := c.via.WaitHealthy(stepContext(c.t, c.ctx, c.waitTime), 2*services)
		c.must(err)
	}
	c.awaitContainers()
}

// underTraffic sends requests through nodes while step runs, and then checks their results and counts.
func (c nineNodes) underTraffic(name string, nodes []*testcluster.Node, step func()) {
	c.t.Helper()
	c.via = nodes[0]
	start := time.Now()

	var sending sync.WaitGroup
	ctx, stop := context.WithCancel(c.ctx)
	defer stop()

	sending.Go(func() { c.traffic.Run(ctx, nodes) })
	step()
	stop()
	sending.Wait()

	c.t.Logf("%s: %s", name, time.Since(start).Round(time.Second))
	c.must(c.traffic.Err())
	c.awaitCounts()
}

func (c nineNodes) awaitCounts() {
	c.t.Helper()
	c.await("every request is counted once", func() error {
		status, err := c.via.Status(c.ctx)
		for i, s := range status.Services {
			if want := uint64(c.traffic[i].OK.Load()); s.RequestsInWindow != want {
				return fmt.Errorf("%s has %d requests, want %d", s.Name, s.RequestsInWindow, want)
			}
		}
		return err
	})
}

// checkCommandRate waits for ten seconds that are free of first leases and of the end of the deployment.
func (c nineNodes) checkCommandRate() {
	commitIndex := func() uint64 {
		status, err := c.via.Status(c.ctx)
		c.must(err)
		return status.CommitIndex
	}

	c.await("a node proposes about one command a second", func() error {
		start, before := time.Now(), commitIndex()
		ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
		defer cancel()

		c.traffic.Run(ctx, c.Nodes)
		rate := float64(commitIndex()-before) / time.Since(start).Seconds()

		c.t.Logf("%.1f commands a second", rate)
		if rate > 1.5*float64(len(c.Nodes)) {
			return fmt.Errorf("%d nodes propose %.1f commands a second", len(c.Nodes), rate)
		}
		return nil
	})
	c.must(c.traffic.Err())
}

// awaitContainers waits until every running node sees all containers healthy on running nodes.
func (c nineNodes) awaitContainers() {
	for _, n := range c.others() {
		c.await(n.ID+" sees two healthy containers of each service", func() error {
			rows, err := n.PS(c.ctx)
			if err != nil {
				return err
			}

			unwell := slices.DeleteFunc(slices.Clone(rows), func(r testcluster.Row) bool {
				return r.Status && r.Phase == "running" && c.node(r.Node).Running()
			})
			if len(rows) != 2*len(c.traffic) || len(unwell) > 0 {
				return fmt.Errorf("%d containers, of which these do not serve: %+v", len(rows), unwell)
			}
			return nil
		})
	}
}

// nodesWithoutCommonService returns two nodes with containers, whose loss leaves a container of each service.
func (c nineNodes) nodesWithoutCommonService() []*testcluster.Node {
	rows, err := c.via.PS(c.ctx)
	c.must(err)

	for _, a := range rows {
		for _, b := range rows {
			surviving := map[string]bool{}
			for _, r := range rows {
				if r.Node != a.Node && r.Node != b.Node {
					surviving[r.Service] = true
				}
			}

			if a.Node != b.Node && len(surviving) == len(c.traffic) {
				return []*testcluster.Node{c.node(a.Node), c.node(b.Node)}
			}
		}
	}

	c.t.Fatalf("any two nodes have all containers of a service: %+v", rows)
	return nil
}
