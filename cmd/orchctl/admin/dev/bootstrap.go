//go:build linux

package dev

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
)

// formCluster joins all nodes into one cluster and returns its first member. New nodes join
// concurrently, with a token that is limited to their number and never appears on a command line.
// Each becomes a voter after it has kept up for 2 s.
func (d *devCluster) formCluster(ctx context.Context, image string) (first int, err error) {
	for n := 1; n <= d.nodes; n++ {
		if err := d.waitForAPI(ctx, n); err != nil {
			return 0, err
		}
	}

	excluded, err := d.excludedNodes(ctx)
	if err != nil {
		return 0, err
	}

	var unjoined []int
	for n := 1; n <= d.nodes; n++ {
		if !d.isMember(n) {
			unjoined = append(unjoined, n)
		} else if first == 0 && !slices.Contains(excluded, n) {
			first = n
		}
	}

	if first == 0 {
		if len(excluded) > 0 {
			return 0, fmt.Errorf("every node in %s was excluded by a cluster recovery: run '%s', then '%s' to start over",
				d.dir, d.downCommand, d.upCommand)
		}
		if err := d.withNode(ctx, 1, func(ctx context.Context, c *api.Client) error { _, err := c.Init(ctx); return err }); err != nil {
			return 0, err
		}
		first, unjoined = 1, unjoined[1:]
	}

	for _, n := range excluded {
		if err := d.resetExcludedNode(ctx, n, first, image); err != nil {
			return 0, err
		}
		unjoined = append(unjoined, n)
	}
	if len(unjoined) == 0 {
		return first, nil
	}

	var token api.JoinToken
	err = d.withNode(ctx, first, func(ctx context.Context, c *api.Client) (err error) {
		token, err = c.NewJoinToken(ctx, 5*time.Minute, len(unjoined))
		return err
	})
	if err != nil {
		return 0, err
	}

	var joining errgroup.Group
	for _, n := range unjoined {
		joining.Go(func() error {
			err := d.withNode(ctx, n, func(ctx context.Context, c *api.Client) error {
				_, err := c.Join(ctx, d.ip(first)+":7480", token.Token)
				return err
			})
			if err != nil {
				err = fmt.Errorf("node n%d failed to join: %w; run '%s' to retry", n, err, d.upCommand)
			}
			return err
		})
	}

	return first, joining.Wait()
}
