package ui

import (
	"context"
	"fmt"
	"slices"

	"orch/agent/api"
)

func (p *preview) planBackup(ctx context.Context, s state) error {
	name := p.request.Volume
	const measureSizes = false
	volumes, err := s.node.client.Volumes(ctx, measureSizes)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(volumes, func(v api.VolumeInfo) bool { return v.Matches(name) }) {
		return errorf("no_such_volume", "no such volume: %.80q; run 'orchctl volume ls' to list volumes", name)
	}

	p.Title, p.args = "Back up "+name, []string{"volume", "backup", name}
	p.effect("A new standby copy replaces the last one, and is stored in the backup repository if the cluster has one.")
	p.effect("Unless the backup is a dump, the volume's containers pause or stop while the last changes are copied.")

	p.send = func(ctx context.Context, c *api.Client) error {
		_, err := c.BackUpVolume(ctx, name)
		return err
	}

	p.accepted = fmt.Sprintf("A backup of volume %s was requested.", name)
	return nil
}
