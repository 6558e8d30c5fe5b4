//go:build linux

package dev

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
			excluded, err := d.isExcluded(ctx, n)
			if excluded {
				out = append(out, n)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// isExcluded returns an error until node n is ready, or knows that it was excluded.
func (d *devCluster) isExcluded(ctx context.Context, n int) (excluded bool, err error) {
	err = d.withNode(ctx, n, func(ctx context.Context, c *api.Client) error {
		readyErr := c.Ready(ctx)
		if readyErr == nil {
			return nil
		}
		s, err := c.Status(ctx)
		if err != nil || !slices.ContainsFunc(s.Impaired, func(i api.Impairment) bool { return i.What == "excluded" }) {
			return readyErr
		}
		excluded = true
		return nil
	})
	return excluded, err
}

// restartIfRemoved starts node n once more if it was removed while it was down. Such a node finds
// that out after its start, sets its data aside and exits.
func (d *devCluster) restartIfRemoved(ctx context.Context, n int, image string) error {
	err := retryFor(ctx, d.Timeout, func() (err error) {
		if d.isRunning(n) {
			_, err = d.isExcluded(ctx, n)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("node n%d cannot find its cluster: %w: see %s", n, err, d.logPath(n))
	}
	if d.isRunning(n) || d.isMember(n) { // the next step reports an exit for another reason
		return nil
	}
	d.printNote(fmt.Sprintf("Node n%d was removed from the cluster, and now rejoins as a new node. Its old data is set aside in %s.", n, d.dataDir(n)))
	return d.startNode(n, image)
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

	err = retryFor(ctx, d.Timeout, func() error {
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
