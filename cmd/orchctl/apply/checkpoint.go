package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// planCheckpoint asks which volumes the checkpoint of a deployment would have.
func (a *applier) planCheckpoint(d *deployment, specs []appspec.Spec) (err error) {
	ctx, cancel := a.requestContext()
	defer cancel()
	request := a.checkpointRequest(d, specs)
	request.Dry = true

	d.checkpoint, err = a.client.BeginCheckpoint(ctx, d.project, request)
	if errors.Is(err, fsm.ErrNoSuchProject) || errors.Is(err, fsm.ErrLevel) {
		return nil
	} else if err != nil {
		return fmt.Errorf("plan the checkpoint of project %s: %w", d.project, err)
	}

	for i, v := range d.checkpoint.Skipped {
		if _, hasBackup := request.Modes[v.Name]; hasBackup {
			d.checkpoint.Skipped[i].HasBackup = true // a node of 1.0.0 does not say so for a continued apply
		}
	}

	// It counts as missing until it has been taken. A new image alone needs none of a volume without a backup.
	isMissed := func(v api.SkippedVolume) bool { return v.HasBackup || d.changesData() }
	d.request.NoCheckpoint = len(d.checkpoint.Volumes) > 0 || slices.ContainsFunc(d.checkpoint.Skipped, isMissed)

	for _, v := range d.checkpoint.Skipped {
		if v.Required && !a.noCheckpoint {
			return requiredCheckpointError(fmt.Errorf("volume %s can have no checkpoint: %s", v.Name, v.Reason))
		}
	}
	return nil
}

func requiredCheckpointError(cause error) error {
	return fmt.Errorf("%w; nothing was changed because of checkpoint: required, which --no-checkpoint overrides", cause)
}

func (a *applier) checkpointRequest(d *deployment, specs []appspec.Spec) api.CheckpointRequest {
	modes, methods := map[string]string{}, map[string]string{}
	for _, spec := range specs {
		if spec.Project != d.project {
			continue
		}
		for _, v := range spec.Volumes {
			if v.Backup != nil {
				modes[v.Name], methods[v.Name] = v.Backup.Checkpoint, v.Backup.Method()
			} else if _, listed := methods[v.Name]; !listed {
				methods[v.Name] = ""
			}
		}
	}
	return api.CheckpointRequest{Modes: modes, Commit: d.request.Commit, Services: d.request.Remaining,
		Methods: methods, Migrates: d.migrates, Timeout: appspec.Duration(a.checkpointTimeout)}
}

// getsCheckpoint reports whether a deployment takes a checkpoint, or continues with one.
func (a *applier) getsCheckpoint(d *deployment) bool {
	return d.checkpoint.Continues != 0 || (len(d.checkpoint.Volumes) > 0 && !a.noCheckpoint)
}

// warnOfCheckpoint says what a checkpoint does not restore, and which of its pauses may be long.
func (a *applier) warnOfCheckpoint(w io.Writer, d *deployment) {
	if !a.getsCheckpoint(d) {
		a.warnOfUnprotectedImage(w, d)
		return
	}

	p := d.checkpoint
	missing := strings.Join(p.NotRestored(), ", ")
	if len(p.Skipped) > 0 {
		cli.PrintLine(w, "warning: the checkpoint of project %s is partial: it does not restore %s", d.project, missing)
	} else if len(p.Databases) > 0 {
		cli.PrintLine(w, "warning: the checkpoint of project %s does not restore %s", d.project, missing)
	}
	for _, volume := range p.Volumes {
		if pause, slow := p.SlowPauses[volume]; slow {
			cli.PrintLine(w, "warning: the checkpoint pauses the containers of volume %s, which last took %s; "+
				"--no-checkpoint deploys without one", volume, time.Duration(pause).Round(100*time.Millisecond))
		}
	}
}

// warnOfUnprotectedImage names the volumes that have a backup, but get no checkpoint before a new image.
func (a *applier) warnOfUnprotectedImage(w io.Writer, d *deployment) {
	if d.migrates || a.noCheckpoint {
		return // printCheckpoint says so, or the user has asked for it
	}

	for _, v := range d.checkpoint.Skipped {
		if v.HasBackup {
			cli.PrintLine(w, "warning: volume %s gets no checkpoint before a new image, which may migrate its data; %s",
				v.Name, v.Reason)
		}
	}
}

// printCheckpoint prints the plan's line about a checkpoint, if there is something to say.
func (a *applier) printCheckpoint(d *deployment) {
	var parts []string
	if volumes := strings.Join(d.checkpoint.Volumes, ", "); volumes != "" && a.noCheckpoint {
		parts = append(parts, "none for "+volumes+" (--no-checkpoint)")
	} else if volumes != "" {
		parts = append(parts, volumes+", before the first change")
		if d.checkpoint.Failure != "" {
			parts = append(parts, "it may not reach the repository: "+fsm.PlainText(d.checkpoint.Failure))
		}
	}

	for _, v := range d.checkpoint.Skipped {
		if d.migrates && !a.getsCheckpoint(d) {
			parts = append(parts, fmt.Sprintf("none for %s before the migration (%s)", v.Name, v.Reason))
		}
	}
	if len(parts) > 0 {
		cli.PrintLine(a.Stdout, "checkpoint: %s", strings.Join(parts, "; "))
	}

	a.warnOfCheckpoint(a.Stdout, d)
}

// takeCheckpoints returns once the volumes have been copied. It comes before the first change, so that a failure
// leaves every service as it is.
func (a *applier) takeCheckpoints(specs []appspec.Spec) error {
	for _, d := range a.deployments {
		if len(d.checkpoint.Volumes) == 0 || a.noCheckpoint {
			continue
		}
		if err := a.confirmLocks(); err != nil { // it would replace the checkpoint of another apply
			return err
		}

		err := a.takeCheckpoint(d, a.checkpointRequest(d, specs))
		switch {
		case a.ctx.Err() != nil:
			return errors.New("the wait was interrupted, and nothing was changed; only the checkpoint may go on")
		case cli.IsOutage(err), errors.Is(err, api.ErrUnknown): // it could be taken a moment later
			return fmt.Errorf("take the checkpoint of project %s: %w", d.project, err)
		case err != nil:
			return fmt.Errorf("the checkpoint of project %s failed: %w; no service was changed, "+
				"and --no-checkpoint deploys without one", d.project, err)
		}
	}

	return nil
}

func (a *applier) takeCheckpoint(d *deployment, request api.CheckpointRequest) error {
	ctx, cancel := a.requestContext()
	defer cancel()

	for _, volume := range d.checkpoint.Volumes { // a slow pause since the plan must not leave one out
		request.Modes[volume] = appspec.CheckpointRequired
	}

	begun, err := a.client.BeginCheckpoint(ctx, d.project, request)
	lacks := func(volume string) bool { return !slices.Contains(begun.Volumes, volume) }
	if err != nil {
		return err
	} else if slices.ContainsFunc(d.checkpoint.Volumes, lacks) {
		return errors.New("its volumes have changed")
	}

	fetch := func(c *api.Client, ctx context.Context) (api.CheckpointInfo, error) {
		return c.Checkpoint(ctx, d.project, begun.ID)
	}

	// The leader cancels it after --checkpoint-timeout. This limit is for a cluster that has none.
	limit := a.checkpointTimeout + a.Timeout
	var last api.CheckpointInfo
	err = await.Poll(a.ctx, a.Session, a.client, limit, fetch, func(c api.CheckpointInfo) (string, error) {
		switch last = c; c.Status {
		case fsm.CheckpointCanceled, fsm.CheckpointLost:
			return "", errors.New(cmp.Or(c.Reason, "its node or repository is gone"))
		case fsm.CheckpointUploading, fsm.CheckpointStored:
			d.request.Checkpoint, d.request.NoCheckpoint = begun.ID, false
			return "", nil
		}
		// A node that has yet to learn of it calls it expired.
		return strings.TrimSuffix("the checkpoint is not copied yet: "+c.Reason, ": "), nil
	})
	if errors.Is(err, await.ErrTimedOut) {
		return fmt.Errorf("it was not copied within --checkpoint-timeout %s: %s",
			appspec.FormatDuration(a.checkpointTimeout), cmp.Or(last.Reason, "see 'orchctl status'"))
	}

	return err
}
