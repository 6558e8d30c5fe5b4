package e2e

import (
	"encoding/json"
	"errors"
	"maps"
	"os/exec"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// namingTime is how soon a node that half works is named, and so how long a test watches for a false alarm.
const namingTime = time.Minute

// expectNoImpairedNode checks that no status names a node as half working, and that none was ever marked.
func (c *cluster) expectNoImpairedNode() {
	c.t.Helper()
	for _, n := range c.others() {
		var status api.Status
		c.must(json.Unmarshal([]byte(c.on(n).ctl("status", "-o", "json")), &status))
		for _, i := range status.Impaired {
			if i.What == "network" || i.What == "engine" {
				c.t.Fatalf("the status of %s has %+v, want no impaired node", n.ID, i)
			}
		}
	}

	events, err := c.via.Events(c.ctx)
	c.must(err)
	for _, e := range events {
		if e.Kind == "node-impaired" {
			c.t.Fatalf("%s was marked as impaired: %s", e.Node, e.Reason)
		}
	}
}

// watchForFalseAlarms checks for namingTime that no node is named, and that no container is replaced.
func (c *cluster) watchForFalseAlarms(containers int) {
	c.t.Helper()
	before := c.placements(containers)

	end := time.Now().Add(namingTime)
	c.must(testcluster.Poll(c.ctx, 3*time.Second, func() error {
		c.expectNoImpairedNode()
		if time.Now().Before(end) {
			return errors.New("a node may still be named")
		}
		return nil
	}))

	if after := c.placements(containers); !maps.Equal(after, before) {
		c.t.Errorf("nodes of the containers = %v, want %v as before", after, before)
	}
}

// placements waits for count healthy containers of one service, and returns their nodes by number.
func (c *cluster) placements(count int) map[int]string {
	c.t.Helper()
	rows, err := c.via.WaitHealthy(stepContext(c.t, c.ctx, time.Minute), count)
	c.must(err)

	nodes := map[int]string{}
	for _, row := range rows {
		nodes[row.Number] = row.Node
	}
	return nodes
}

// A busy machine may cause an election or a failed check, so one quiet period is enough. It covers three of the
// nodes' exchanges with each other.
func TestIdleClusterWritesNothingToItsLog(t *testing.T) {
	const quietTime = 35 * time.Second
	runParallelIdle(t)
	c, ctx := startCluster(t, 3, actsSpec(3, 3))
	addWebhook(t, ctx, c.via)
	c.placements(3)

	var index uint64
	var changedAt time.Time
	c.waitTime = 4 * time.Minute
	c.pollInterval = time.Second
	c.await("the log stops growing", func() error {
		status, err := c.via.Status(ctx)
		if err != nil {
			return err
		}

		if status.CommitIndex != index {
			t.Log("the log is at index", status.CommitIndex)
			index, changedAt = status.CommitIndex, time.Now()
		}
		if time.Since(changedAt) < quietTime {
			return errors.New("it has grown lately")
		}
		return nil
	})
	c.expectNoImpairedNode()
}

// The seventh release does not know the exchange between nodes, so its state says nothing about it.
func TestNoFalseAlarmBesideSeventhRelease(t *testing.T) {
	configure := useRelease(t, seventhRelease)
	runParallelIdle(t)
	c, ctx := startClusterWith(t, 3, actsSpec(3, 3), configure)
	hook := addWebhook(t, ctx, c.via)
	c.placements(3)

	c.upgradeStopped()
	c.watchForFalseAlarms(3)

	c.awaitSuccess("upgrade finished", "upgrade", "--finish")
	c.watchForFalseAlarms(3)
	expectNoImpairmentMessage(t, hook)
}

func TestNoFalseAlarmBesideLastRelease(t *testing.T) {
	configure := useRelease(t, lastRelease)
	runParallelIdle(t)
	c, ctx := startClusterWith(t, 3, actsSpec(3, 3), configure)
	hook := addWebhook(t, ctx, c.via)

	// First an old node leads one new node, and then a new node leads one old node.
	for i, leader := range []*testcluster.Node{c.Nodes[2], c.Nodes[0]} {
		c.upgradeNode(c.Nodes[i])
		c.awaitSuccess("", "transfer", leader.ID)
		c.watchForFalseAlarms(3)
	}

	c.upgradeNode(c.Nodes[2])
	c.awaitSuccess("upgrade finished", "upgrade", "--finish")
	c.watchForFalseAlarms(3)
	expectNoImpairmentMessage(t, hook)
}

func expectNoImpairmentMessage(t *testing.T, hook *webhook) {
	t.Helper()
	hook.mu.Lock()
	defer hook.mu.Unlock()
	for _, message := range hook.messages {
		if strings.Contains(message, " network@") || strings.Contains(message, " engine@") {
			t.Errorf("the webhook got %q, want nothing about a node that half works", message)
		}
	}
}

// The tunnel has a smaller MTU than the network, and changes the path to the containers.
func TestNoFalseAlarmWithWireGuard(t *testing.T) {
	if _, err := exec.LookPath("wireguard-go"); err != nil {
		testutil.Missing(t, "%v", err)
	}
	runParallelIdle(t)
	c := startNATCluster(t)

	c.ctl("wireguard", "on")
	c.waitForEncryptedRequests()
	c.watchForFalseAlarms(3)
}
