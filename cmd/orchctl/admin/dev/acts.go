//go:build linux

package dev

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/fsm"
	"orch/fsm/appspec"
)

// deployActs deploys acts in a new cluster. In any other, it only updates an acts that the user has left running.
func (d *devCluster) deployActs(ctx context.Context, n int, acts appspec.Spec) error {
	if d.readSetting(newFile) == "" {
		reason, err := d.whyActsIsOff(ctx, n, acts.Name)
		if err != nil {
			return err
		}
		if reason != "" {
			d.skipActs(reason)
			return nil
		}
	}

	err := d.withNode(ctx, n, func(_ context.Context, c *api.Client) error {
		return apply.Quietly(ctx, *d.Session, c, acts)
	})
	if errors.Is(err, fsm.ErrRouteTaken) { // the user has deployed their own service
		d.skipActs(err.Error())
	} else if err != nil {
		return err
	}

	return os.RemoveAll(filepath.Join(d.dir, newFile))
}

func (d *devCluster) skipActs(reason string) {
	d.printNote("acts was not deployed: " + reason)
	d.withoutActs = true
}

// whyActsIsOff returns "" if the cluster runs acts.
func (d *devCluster) whyActsIsOff(ctx context.Context, n int, name string) (reason string, err error) {
	var overview api.Overview
	err = d.waitForNode(ctx, n, "the cluster has no leader", "exited", func() error {
		return d.withNode(ctx, n, func(ctx context.Context, c *api.Client) (err error) {
			overview, err = currentOverview(ctx, c)
			return err
		})
	})
	if err != nil {
		return "", err
	}

	service, exists := overview.Services[name]
	switch {
	case !exists || service.Removing:
		return "it was removed; '" + d.ctl + " apply -f " + d.spec + "' brings it back", nil
	case service.Stopped:
		return "it is stopped; '" + d.ctl + " start " + name + "' starts it", nil
	}
	return "", nil
}

// currentOverview fails unless the node has a leader. A node that has just started may otherwise have an old state.
func currentOverview(ctx context.Context, c *api.Client) (api.Overview, error) {
	status, err := c.Status(ctx)
	if err != nil {
		return api.Overview{}, err
	}
	if status.Leader == "" {
		return api.Overview{}, api.ErrNoLeader
	}

	if _, err := c.Owners(ctx); err != nil { // this request makes the node catch up with the leader
		return api.Overview{}, err
	}
	return c.Overview(ctx)
}
