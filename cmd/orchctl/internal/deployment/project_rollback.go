package deployment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/apply"
	"orch/cmd/orchctl/internal/await"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// dataRollbackWait is the default of --wait for a rollback with data.
const dataRollbackWait = 30 * time.Minute

// projectRollback is one run of 'rollback' without a service.
type projectRollback struct {
	invocation
	api.ProjectRollbackRequest
	cmd               *cobra.Command
	client            *api.Client
	yes, withData     bool
	wait, lockTimeout time.Duration
}

func (r projectRollback) run(ctx context.Context, c *api.Client) error {
	r.client = c
	for i, name := range r.Volumes {
		volume, err := r.Project.Volume(ctx, c, name)
		if err != nil {
			return err
		} else if !r.withData {
			return fmt.Errorf("--volume %s needs --with-data", name)
		}
		r.Volumes[i] = volume.Name
	}
	// A refusal or a repeat does not wait for the lock, which a killed command may have left behind.
	p, err := r.request(true)
	if err == nil && !(p.Idle && r.withData) {
		p, err = r.confirmAndCommit()
	}
	if err != nil {
		return err
	} else if r.withData {
		return r.followDataRollback(p)
	}
	result := "rolling back project %s to deployment %d" + HistoryAdvice("-p %[1]s", r.wait)
	if p.Idle {
		result = "project %s already has the revisions of deployment %d"
	}
	if err := r.PrintState(p.Idle, p, result, p.Project, p.To); err != nil || r.wait == 0 {
		return err
	}
	return await.ProjectRollback(r.cmd.Context(), r.Session, r.client, p, r.wait)
}

func (r *projectRollback) request(dry bool) (api.ProjectRollbackPlan, error) {
	ctx, cancel := context.WithTimeout(r.cmd.Context(), r.Timeout)
	defer cancel()
	if r.Dry = dry; r.withData {
		return r.client.RollBackData(ctx, r.Project.Name, r.ProjectRollbackRequest)
	}
	return r.client.RollBackProject(ctx, r.Project.Name, r.ProjectRollbackRequest)
}

// confirmAndCommit plans again under the project's lock. The commit fails if another deployment came in between.
func (r projectRollback) confirmAndCommit() (p api.ProjectRollbackPlan, err error) {
	confirm, unlock, err := apply.Lock(r.cmd, r.Session, r.client, r.Project.Name, r.lockTimeout)
	defer func() { err = unlock(err) }()
	if err == nil {
		p, err = r.request(true)
	}
	if err != nil || p.Idle {
		return p, err
	}
	screen := cli.Session{Stdout: r.Stderr} // scripts read the result from stdout
	_ = screen.Print(nil, func(w io.Writer) { printProjectRollback(w, p) })
	if err := confirm(r.cmd, r.yes, "Roll back?"); err != nil {
		return p, err
	}
	if err := r.waitUntilStored(p.Checkpoint); errors.Is(err, await.ErrTimedOut) {
		return p, fmt.Errorf("nothing was done, because checkpoint %s was not stored within --wait %s: "+
			"see 'orchctl backup status'", p.Checkpoint.Name, fsm.FormatDuration(r.wait))
	} else if err != nil {
		return p, fmt.Errorf("nothing was done: %w", err)
	}
	r.To, r.Base = p.To, p.Base
	if p, err = r.request(false); err != nil && (!errors.As(err, new(*api.Error)) || errors.Is(err, api.ErrUnknown)) {
		err = fmt.Errorf("%w; the rollback may have begun: repeat the command with --to %d", err, r.To)
	}
	return p, err
}

func printProjectRollback(w io.Writer, p api.ProjectRollbackPlan) {
	if p.Cancels {
		cli.Fprintf(w, "project %s: the unfinished rollback ends, and services start on the same data\n", p.Project)
		return
	}
	cli.Fprintf(w, "project %s returns to deployment %d\n", p.Project, p.To)
	if p.Outcome == fsm.Failed {
		fmt.Fprintf(w, "warning: deployment %d had failed, so its services may not work\n", p.To)
	}
	for _, service := range p.Services {
		apply.RollbackTable(w, service)
	}
	forEach := func(format string, names ...string) {
		for _, name := range names {
			cli.Fprintf(w, format, name)
		}
	}
	forEach("service %s stops, because it was added since\n", p.Stop...)
	forEach("service %s starts again\n", p.Start...)
	forEach("warning: service %s: its image may have changed the format of the files in its volume\n",
		p.Upgraded...)
	if p.DataWarning != "" {
		cli.Fprintf(w, "warning: %s\n", p.DataWarning)
	}
	if c := p.Checkpoint; c != nil {
		for _, name := range p.Volumes {
			cli.Fprintf(w, "volume %s returns to checkpoint %s from %s ago\n",
				name, c.Name, api.FormatAge(time.Duration(c.Age)))
		}
		fmt.Fprintln(w, "The project stops, and the writes since then are set aside in a checkpoint for 30 days.")
	}
}

func (r projectRollback) waitUntilStored(checkpoint *api.CheckpointInfo) error {
	if checkpoint == nil || checkpoint.Status == fsm.CheckpointStored {
		return nil
	}
	fetch := func(c *api.Client, ctx context.Context) (api.CheckpointInfo, error) {
		return c.Checkpoint(ctx, r.Project.Name, checkpoint.ID)
	}
	return await.Poll(r.cmd.Context(), r.Session, r.client, r.wait, fetch, func(c api.CheckpointInfo) (string, error) {
		if c.Status != fsm.CheckpointUploading {
			return "", nil // the cluster refuses one that is not stored
		}
		return strings.TrimSuffix("checkpoint "+c.Name+" is being uploaded: "+c.Reason, ": "), nil
	})
}

// followDataRollback waits for a rollback with data, and ends with the command that undoes it.
func (r projectRollback) followDataRollback(p api.ProjectRollbackPlan) error {
	d, unchanged, err := r.waitForDeployment(p)
	result := fmt.Sprintf("project %s has the code and data of deployment %d", p.Project, p.To)
	if unchanged {
		result = fmt.Sprintf("project %s has already been rolled back to deployment %d with its data", p.Project, p.To)
	}
	if d.Reason != "" && d.To != p.To { // the command is the undo of a rollback that has replaced no data
		result = fmt.Sprintf("the rollback of project %s has ended, and its data are unchanged", p.Project)
	} else if d.Reason != "" && err == nil {
		return fmt.Errorf("the rollback was given up: %s", d.Reason)
	}
	for _, name := range slices.Concat(p.Running, p.Start) {
		if err != nil || unchanged && d.Outcome == fsm.Good || slices.Contains(d.Dropped, name) {
			continue
		}
		if _, err = await.Started(r.cmd.Context(), r.Session, r.client, name, r.wait); err != nil {
			err = fmt.Errorf("%s, but service %s has no healthy container: %w", result, name, err)
		}
	}
	var undo string
	if d.Undo != "" {
		undo = fmt.Sprintf("\n'%s' undoes this rollback", d.Undo)
	}
	if err != nil {
		return fmt.Errorf("%w%s", err, undo)
	}
	return r.PrintState(unchanged, d, "%s%s", result, undo)
}

// waitForDeployment waits until a rollback with data has ended. unchanged is set if it had before the command.
func (r projectRollback) waitForDeployment(p api.ProjectRollbackPlan) (d api.DeploymentInfo, unchanged bool,
	err error) {
	number, unchanged := p.Base, p.Idle
	if !p.Idle && !p.Cancels {
		number++
	}
	fetch := func(c *api.Client, ctx context.Context) ([]api.DeploymentInfo, error) {
		list, err := c.Deployments(ctx, p.Project)
		if errors.Is(err, fsm.ErrLevel) || errors.Is(err, fsm.ErrNoSuchProject) || errors.Is(err, api.ErrNoLeader) {
			return nil, nil // a node that has restarted is still reading its log
		}
		return list, err
	}
	check := func(list []api.DeploymentInfo) (string, error) {
		if len(list) == 0 || list[0].Number < number {
			return fmt.Sprintf("this node does not have deployment %d yet", number), nil
		} else if list[0].Number > number {
			d.Undo = "" // it would also undo that one
			return "", fmt.Errorf("deployment %d has replaced the rollback: see 'orchctl history -p %s'",
				list[0].Number, p.Project)
		}
		d, unchanged = list[0], unchanged && list[0].Progress == ""
		return d.Progress, nil
	}
	err = await.Poll(r.cmd.Context(), r.Session, r.client, r.wait, fetch, check)
	return d, unchanged, err
}
