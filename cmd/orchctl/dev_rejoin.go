//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"orch/agent/api"
	"orch/fsm"
)

// excludedNodes returns the nodes that were excluded because the cluster was recovered while they
// were down. A node finds this out when it restarts.
func (d *devCluster) excludedNodes(ctx context.Context) (out []int, err error) {
	for n := 1; n <= d.nodes; n++ {
		if !d.isMember(n) {
			continue
		}
		err := d.waitForNode(ctx, n, fmt.Sprintf("node n%d cannot find its cluster", n), "exited", func() error {
			return d.withNode(ctx, n, func(ctx context.Context, c *api.Client) error {
				readyErr := c.Ready(ctx)
				if readyErr == nil {
					return nil
				}
				s, err := c.Status(ctx)
				if err != nil || !slices.ContainsFunc(s.Impaired, func(i api.Impairment) bool { return i.What == "excluded" }) {
					return readyErr
				}
				out = append(out, n)
				return nil
			})
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// resetExcludedNode makes the excluded node n set its data aside. The node does so automatically
// once it has been removed from the cluster. The removal is sent to the member with the number
// first.
func (d *devCluster) resetExcludedNode(ctx context.Context, n, first int, image string) error {
	d.printNote(fmt.Sprintf("The cluster was recovered without node n%d, which now rejoins as a new node. Its old data is set aside in %s.",
		n, d.dataDir(n)))
	err := d.withNode(ctx, first, func(ctx context.Context, c *api.Client) error {
		_, err := c.RemoveNode(ctx, "n"+strconv.Itoa(n), false)
		return err
	})
	if err != nil && !errors.Is(err, fsm.ErrNoSuchNode) {
		return err
	}
	if err := d.stopNode(ctx, n); err != nil {
		return err
	}
	if err := d.startNode(n, image); err != nil {
		return err
	}
	err = retryFor(ctx, d.timeout, func() error {
		if d.isRunning(n) {
			return fmt.Errorf("node n%d did not leave the old cluster: see %s", n, d.logPath(n))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := d.startNode(n, image); err != nil {
		return err
	}
	return d.waitForAPI(ctx, n)
}
