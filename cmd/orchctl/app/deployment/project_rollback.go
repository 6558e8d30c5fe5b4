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
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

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
	if err := r.resolveVolumes(ctx); err != nil {
		return err
	}

	// A refusal or a repeat does not wait for the lock, which a killed command may have left behind.
	p, err := r.plan()
	if err != nil {
		return err
	}

	nothingToCommit := r.withData && p.Idle
	if nothingToCommit {
		return r.followDataRollback(p)
	}

	if p, err = r.confirmAndCommit(); err != nil {
		return err
	}
	if r.withData {
		return r.followDataRollback(p)
	}

	return r.followCodeRollback(p)
}

// resolveVolumes replaces the names in --volume with those in the cluster.
func (r *projectRollback) resolveVolumes(ctx context.Context) error {
	for i, name := range r.Volumes {
		volume, err := r.Project.Volume(ctx, r.client, name)
		if err != nil {
			return err
		}
		if !r.withData {
			return fmt.Errorf("--volume %s needs --with-data", name)
		}
		r.Volumes[i] = volume.Name
	}
	return nil
}

// plan returns what the rollback would do, and changes nothing.
func (r projectRollback) plan() (api.ProjectRollbackPlan, error) {
	request := r.ProjectRollbackRequest
	request.Dry = true
	p, err := r.send(request)
	if err != nil {
		return p, err
	}

	ctx, cancel := context.WithTimeout(r.cmd.Context(), r.Timeout)
	defer cancel()
	return p, apply.CheckProtections(ctx, r.client, p.Services...)
}

// commit begins the rollback of a plan.
func (r projectRollback) commit(confirmed api.ProjectRollbackPlan) (api.ProjectRollbackPlan, error) {
	request := r.ProjectRollbackRequest
	request.To = confirmed.To
	request.Base = confirmed.Base
	p, err := r.send(request)
	isRefused := errors.As(err, new(*api.Error)) && !errors.Is(err, api.ErrUnknown)
	if err == nil || isRefused {
		return p, err
	}
	return p, fmt.Errorf("%w; the rollback may have begun: repeat the command with --to %d", err, request.To)
}

func (r projectRollback) send(request api.ProjectRollbackRequest) (api.ProjectRollbackPlan, error) {
	ctx, cancel := context.WithTimeout(r.cmd.Context(), r.Timeout)
	defer cancel()
	if r.withData {
		return r.client.RollBackData(ctx, r.Project.Name, request)
	}
	return r.client.RollBackProject(ctx, r.Project.Name, request)
}

// lock takes none while an apply is rolling out, because the user may be rolling back to end just that. A rollback
// with data always takes the lock.
func (r projectRollback) lock() (apply.ProjectLock, error) {
	ctx, cancel := context.WithTimeout(r.cmd.Context(), r.Timeout)
	defer cancel()

	list, _ := r.client.Deployments(ctx, r.Project.Name) // the lock reports a node that fails
	isRollingOut := len(list) > 0 && list[0].Command == fsm.CommandApply && list[0].Outcome == fsm.Rolling
	if isRollingOut && !r.withData {
		unlock := func(err error) error { return err }
		return apply.ProjectLock{Client: r.client, Confirm: r.Confirm, Unlock: unlock}, nil
	}

	return apply.Lock(r.cmd, r.Session, r.client, r.Project.Name, r.lockTimeout)
}

// confirmAndCommit plans again under the project's lock. The commit fails if another deployment came in between.
func (r *projectRollback) confirmAndCommit() (p api.ProjectRollbackPlan, err error) {
	lock, err := r.lock()
	defer func() { err = lock.Unlock(err) }()

	if err != nil {
		return p, err
	}

	r.client = lock.Client
	p, err = r.plan()
	for _, warning := range p.Warnings {
		cli.PrintLine(r.Stderr, "warning: %s", warning)
	}
	if err != nil || p.Idle {
		return p, err
	}

	screen := cli.Session{Stdout: r.Stderr} // scripts read the result from stdout
	_ = screen.Print(nil, func(w io.Writer) { printProjectRollback(w, p) })
	if err := lock.Confirm(r.cmd, r.yes, "Roll back?"); err != nil {
		return p, err
	}

	if err := r.waitUntilStored(p.Checkpoint); errors.Is(err, await.ErrTimedOut) {
		return p, fmt.Errorf("nothing was done, because checkpoint %s was not stored within --wait %s: "+
			"see 'orchctl backup status'", p.Checkpoint.Name, appspec.FormatDuration(r.wait))
	} else if cli.IsInterrupted(r.cmd.Context()) {
		return p, errors.New("interrupted; the rollback has not begun, and nothing was done")
	} else if err != nil {
		return p, fmt.Errorf("nothing was done: %w", err)
	}

	return r.commit(p)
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

// followCodeRollback reports a rollback without data, and waits for its rollouts.
func (r projectRollback) followCodeRollback(p api.ProjectRollbackPlan) error {
	result := "rolling back project %s to deployment %d" + HistoryAdvice("-p %[1]s", r.wait)
	if p.Idle {
		result = "project %s already has the revisions of deployment %d"
	}
	if err := r.PrintState(p.Idle, p, result, p.Project, p.To); err != nil || r.wait == 0 {
		return err
	}

	began := time.Now()
	if err := await.ProjectRollback(r.cmd.Context(), r.Session, r.client, p, r.wait); err != nil || p.Idle {
		return err
	}
	if err := r.checkNotFailed(NumberToFollow(p)); err != nil {
		return err
	}

	var changed []string
	for _, s := range p.Services {
		changed = append(changed, s.Service)
	}
	err := await.HealthChecks(r.cmd.Context(), r.Session, r.client, changed, began, r.wait)
	if err != nil || r.Output == "json" {
		return err
	}
	return r.PrintResult(nil, "project %s is rolled back to deployment %d", p.Project, p.To)
}

// checkNotFailed asks the history, because a rollout that failed early has been replaced by one that succeeds.
func (r projectRollback) checkNotFailed(number uint64) error {
	fetch := func(c *api.Client, ctx context.Context) ([]api.DeploymentInfo, error) {
		return c.Deployments(ctx, r.Project.Name)
	}
	hasFailed := func(d api.DeploymentInfo) bool { return d.Number == number && d.Outcome == fsm.Failed }
	check := func(list []api.DeploymentInfo) (pending string, err error) {
		if slices.ContainsFunc(list, hasFailed) {
			return "", fmt.Errorf("the rollback has failed: see deployment %d in 'orchctl history -p %s'",
				number, r.Project.Name)
		}
		return "", nil
	}
	return await.Poll(r.cmd.Context(), r.Session, r.client, r.wait, fetch, check)
}

// followDataRollback waits for a rollback with data, and ends with the command that undoes it.
func (r projectRollback) followDataRollback(p api.ProjectRollbackPlan) error {
	d, unchanged, err := r.waitForDeployment(p)
	if err != nil {
		return fmt.Errorf("%w%s", err, undoAdvice(d))
	}

	var result string
	switch {
	case d.EndedEarly() && d.To == p.To:
		return fmt.Errorf("the rollback was given up: %s", d.Reason)
	case d.EndedEarly(): // the command is the undo of a rollback that has replaced no data
		result = fmt.Sprintf("the rollback of project %s has ended, and its data are unchanged", p.Project)
	case unchanged:
		result = fmt.Sprintf("project %s has already been rolled back to deployment %d with its data", p.Project, p.To)
	default:
		result = restoredResult(p)
	}

	advice := undoAdvice(d)
	if d.Open != "" && !d.EndedEarly() {
		advice = fmt.Sprintf("\n'%s' gives you a copy of the data that were set aside%s", d.Open, advice)
	}

	succeededEarlier := unchanged && d.Outcome == fsm.Good
	if !succeededEarlier {
		if err := r.waitForServices(p, d); err != nil {
			return fmt.Errorf("%s, but %w%s", result, err, advice)
		}
	}

	if d.ExportPending {
		if err := r.waitForExport(d.Number); err != nil {
			return fmt.Errorf("%s, but the export with its specs is not stored: %w\n"+
				"a recovery from the repository would lack the rollback; see 'orchctl backup status', "+
				"and repeat this command, which then only waits for the export%s", result, err, advice)
		}
		d.ExportPending, d.ExportError = false, ""
	}

	if err := r.PrintState(unchanged, d, "%s%s", result, advice); err != nil || succeededEarlier {
		return err
	}
	return await.HealthChecks(r.cmd.Context(), r.Session, r.client, slices.Concat(p.Running, p.Start), time.Now(), r.wait)
}

// waitForExport waits until the repository has the specs of a rollback with data, or an attempt has failed.
func (r projectRollback) waitForExport(number uint64) error {
	// The request ends the wait after an earlier failure. A scoped user may not make it, and sees that failure.
	requested := false
	fetch := func(c *api.Client, ctx context.Context) ([]api.DeploymentInfo, error) {
		if !requested {
			_, err := c.RequestExport(ctx)
			if err == nil {
				_, err = c.Export(ctx) // it returns once the node has applied the request
			}
			requested = err == nil || errors.Is(err, api.ErrForbidden)
		}
		return r.fetchDeployments(c, ctx)
	}

	check := func(list []api.DeploymentInfo) (pending string, err error) {
		i := slices.IndexFunc(list, func(d api.DeploymentInfo) bool { return d.Number == number })
		switch {
		case i < 0 || list[i].InProgress():
			return fmt.Sprintf("this node does not have the end of deployment %d yet", number), nil
		case !list[i].ExportPending:
			return "", nil
		case list[i].ExportError != "" && requested:
			return "", errors.New(list[i].ExportError)
		}
		return "the leader is storing the export, so that a recovery has the rollback", nil
	}

	return await.Poll(r.cmd.Context(), r.Session, r.client, r.wait, fetch, check)
}

func (r projectRollback) fetchDeployments(c *api.Client, ctx context.Context) ([]api.DeploymentInfo, error) {
	list, err := c.Deployments(ctx, r.Project.Name)
	if errors.Is(err, fsm.ErrLevel) || errors.Is(err, fsm.ErrNoSuchProject) || errors.Is(err, api.ErrNoLeader) {
		return nil, nil // a node that has restarted is still reading its log
	}
	return list, err
}

// restoredResult says what a finished rollback with data has brought back.
func restoredResult(p api.ProjectRollbackPlan) string {
	result := fmt.Sprintf("project %s has the code and data of deployment %d", p.Project, p.To)
	if gaps := Gaps(p); gaps != "" {
		result += ", except for " + gaps
	}
	return result
}

// Gaps lists what a rollback with data does not bring back, or returns "".
func Gaps(p api.ProjectRollbackPlan) string {
	var gaps []string
	kept := fsm.CheckpointCoverage{Missing: slices.Concat(p.MissingVolumes, p.ExcludedVolumes), Databases: p.Databases}
	if !kept.IsWhole() {
		gaps = append(gaps, kept.Lacks())
	}
	if removed := slices.Concat(p.Absent, p.Readded); len(removed) > 0 {
		gaps = append(gaps, "service "+strings.Join(removed, ", "))
	}
	return strings.Join(gaps, " and ")
}

// undoAdvice returns a further line with the command that undoes a rollback, or "" if there is none.
func undoAdvice(d api.DeploymentInfo) string {
	if d.Undo == "" {
		return ""
	}
	return fmt.Sprintf("\n'%s' undoes this rollback", d.Undo)
}

// waitForServices waits until each service that a rollback with data starts has a healthy container, or has completed.
func (r projectRollback) waitForServices(p api.ProjectRollbackPlan, d api.DeploymentInfo) error {
	names := slices.DeleteFunc(slices.Concat(p.Running, p.Start), func(name string) bool {
		return slices.Contains(d.Dropped, name)
	})

	failures := await.Starts{}.Steady(r.cmd.Context(), r.Session, r.client, names, r.wait)
	for _, name := range names {
		if err := failures[name]; err != nil {
			return fmt.Errorf("service %s has no healthy container: %w", name, err)
		}
	}
	return nil
}

// waitForDeployment waits until a rollback with data has ended. unchanged is set if it had before the command.
func (r projectRollback) waitForDeployment(p api.ProjectRollbackPlan) (d api.DeploymentInfo, unchanged bool,
	err error) {
	number := NumberToFollow(p)
	unchanged = p.Idle
	check := func(list []api.DeploymentInfo) (pending string, err error) {
		if len(list) == 0 || list[0].Number < number {
			return fmt.Sprintf("this node does not have deployment %d yet", number), nil
		}

		latest := list[0]
		if latest.Number > number {
			d.Undo = "" // it would also undo that one
			return "", fmt.Errorf("deployment %d has replaced the rollback: see 'orchctl history -p %s'",
				latest.Number, p.Project)
		}

		d = latest
		if d.InProgress() {
			unchanged = false
			return d.Progress, nil
		}
		return "", nil
	}

	err = await.Poll(r.cmd.Context(), r.Session, r.client, r.wait, r.fetchDeployments, check)
	return d, unchanged, err
}
