package main

import (
	"context"
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/fsm"
)

// planBackupsTogether replaces what each plan says about lost backups with the effect of all plans,
// because one service can take over or end the backup of a volume that it shares with another.
func (a *app) planBackupsTogether(ctx context.Context, c *api.Client, specs []fsm.Spec, plans []applyResult) error {
	first := slices.IndexFunc(plans, func(p applyResult) bool { return !p.Idle() })
	if len(plans) < 2 || first < 0 {
		return nil
	}
	var removed []string
	for i, p := range plans {
		if plans[i].BackupLosses = nil; p.Dropped {
			removed = append(removed, p.Service)
		}
		for j, v := range p.Volumes {
			declares := func(s fsm.Spec) bool { x, _ := s.Volume(v.Name); return x.Backup != nil }
			if !declares(specs[i]) && slices.ContainsFunc(specs, declares) {
				p.Volumes[j].Backup = ""
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	losses, err := c.BackupLosses(ctx, specs, removed)
	plans[first].BackupLosses = losses
	return err
}

// warnOfLostBackups prints which backups end when services are removed.
func (a *app) warnOfLostBackups(ctx context.Context, c *api.Client, services ...string) error {
	losses, err := c.BackupLosses(ctx, nil, services)
	for _, loss := range losses {
		fmt.Fprintln(a.Stderr, "warning:", loss)
	}
	return err
}

// printBackupLosses prints the warnings below all plans, where they are seen at the prompt.
func (a *app) printBackupLosses(plans []applyResult) {
	for _, p := range plans {
		for _, loss := range p.BackupLosses {
			if a.Output != "json" {
				fmt.Fprintln(a.Stdout, "warning:", loss)
			}
		}
	}
}
