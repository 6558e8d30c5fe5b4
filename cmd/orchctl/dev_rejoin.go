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

// excludedNodes are the nodes that their cluster goes on without, since it was recovered while
// they were down. Each member finds out when it is back.
func (d *devCluster) excludedNodes(ctx context.Context) (out []int, err error) {
	for n := 1; n <= d.nodes; n++ {
		if !d.isMember(n) {
			continue
		}
		err := d.waitForNode(ctx, n, fmt.Sprintf("node n%d does not find its cluster", n), "has ended", func() error {
			return d.withNode(ctx, n, func(ctx context.Context, c *api.Client) error {
				behind := c.Ready(ctx)
				if behind == nil {
					return nil
				}
				s, err := c.Status(ctx)
				if err != nil || !slices.ContainsFunc(s.Impaired, func(i api.Impairment) bool { return i.What == "excluded" }) {
					return behind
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

// resetExcludedNode has a node that was left behind set its data aside: it does by itself once the
// cluster, which node first is in, has removed it for good.
func (d *devCluster) resetExcludedNode(ctx context.Context, n, first int, image string) error {
	d.printNote(fmt.Sprintf("The cluster went on without node n%d, which joins it anew; what it had of the old one is set aside in %s.", n, d.dataDir(n)))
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
			return fmt.Errorf("node n%d does not leave the old cluster: see %s", n, d.logPath(n))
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
