// Package exec runs commands in containers: those of users, and those of health checks. A command
// waits while its container is paused for a copy.
package exec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Service runs users' commands in containers.
type Service struct {
	Self     string
	Identity *datadir.IdentityStore
	Views    *cluster.Views
	Peers    *cluster.Peers
	Engine   Engine
	Runner   *runner.Runner
	Previews api.PreviewWaker
	Propose  func(context.Context, fsm.Command) (any, error)

	OneOffs OneOffCounter
}

// Engine runs commands in containers.
type Engine interface {
	Exec(ctx context.Context, id string, command []string) (engine.ExecResult, error)
	Attach(ctx context.Context, id string, s engine.Session) (int, error)
	RunOnce(ctx context.Context, s engine.Spec) (int, error)
}

// Exec runs a command in a container, or in a one-off container with the same spec. It forwards the
// request to the container's node, which has the image and the data.
func (e *Service) Exec(ctx context.Context, req api.ExecRequest, streams api.ExecStreams) (int, error) {
	if err := req.Check(); err != nil {
		return 0, err
	}

	if e.Previews != nil {
		streams.ReportWait("the preview of " + req.Service + " is starting")
		end, err := e.Previews.Wake(ctx, req.Service)
		if err != nil {
			return 0, err
		}
		defer end()
	}

	v := e.Views.Committed()
	sv, _ := v.Service(req.Service)
	if err := checkNoSecondWriter(v, sv, req); err != nil {
		return 0, err
	}

	row, err := execTarget(v, req)
	isIdle := sv.Stopped || len(v.Rows(sv.Name)) == 0
	if req.Own && isIdle && errors.Is(err, fsm.ErrNoSuchRow) {
		row, err = stoppedRow(v, sv, req.Number, e.Self)
	}
	if err == nil && req.Revision != 0 {
		row.Build, err = buildToRun(v, sv, row, req.Revision)
	}
	if err != nil {
		return 0, err
	}

	if row.Node != e.Self {
		if req.Local {
			return 0, fmt.Errorf("%w: %s/%d has just moved from %s to %s", fsm.ErrStale, row.Service, row.Number, e.Self, row.Node)
		}
		c, err := e.Peers.Client(row.Node)
		if err != nil {
			return 0, err
		}
		req.Number, req.Local = row.Number, true
		return forward(ctx, c, req, streams)
	}

	resized := make(chan engine.Size)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() {
		for {
			select {
			case size := <-streams.Resized:
				select {
				case resized <- engine.Size(size):
				case <-ctx.Done():
				}
			case <-ctx.Done():
				return
			}
		}
	}()

	session := engine.Session{
		Command: req.Command, Terminal: req.Terminal, Size: engine.Size(req.Size), Resized: resized, In: streams.In, Out: streams.Out,
		Err: streams.Err, User: req.User, Env: req.Env, WorkingDir: req.WorkingDir,
		OnStart: func() { streams.ReportWait("") },
	}

	if !req.Own {
		return e.attach(ctx, row, session, streams.ReportWait)
	}
	return e.runOneOff(ctx, v, row, req, session, streams.ReportWait)
}

// attach runs a command in a running container on this node.
func (e *Service) attach(ctx context.Context, row fsm.Container, session engine.Session,
	reportWait func(string)) (int, error) {
	name := runner.Name(e.Identity.ClusterID(), row)
	reportWait(fmt.Sprintf("%s/%d is paused while its volumes are copied", row.Service, row.Number))
	if err := e.Runner.AwaitThaw(ctx, name); err != nil {
		return 0, err
	}

	reportWait(e.Self + " is starting the command")
	return e.Engine.Attach(ctx, name, session)
}

// runOneOff runs a command in a new container on this node.
func (e *Service) runOneOff(ctx context.Context, v *fsm.State, row fsm.Container, req api.ExecRequest,
	session engine.Session, reportWait func(string)) (int, error) {
	reportWait(e.Self + " is preparing the image and the volumes")
	sv, _ := v.Service(row.Service)
	if err := e.claimNewVolumes(ctx, v, sv.SpecOf(row), row.Number); err != nil {
		return 0, err
	}

	e.OneOffs.count(sv.SpecOf(row))
	defer e.OneOffs.count(sv.SpecOf(row))

	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	go func() { // its later writes would be neither saved nor restored
		_ = e.Views.WaitFor(running, func(v *fsm.State) bool { return v.CheckNoDataRollback(sv.Spec.Project) != nil })
		stop(errRolledBack)
	}()

	command := runner.OneOffCommand{Words: req.Command, KeepsEntrypoint: keepsEntrypoint(v, sv.RevisionOf(row), req)}
	command.DiscardsFiles = req.DiscardFiles
	command.Warn = func(text string) { printWarning(session, text) }
	code, err := e.Runner.RunOneOff(running, row, command, func(spec runner.Spec) (int, error) {
		reportWait(e.Self + " is creating the container")
		spec.Attach = &session
		return e.Engine.RunOnce(running, spec)
	})

	if context.Cause(running) == errRolledBack {
		err = errRolledBack
	}

	return code, err
}

// printWarning writes lines to the user's standard error. A terminal is in raw mode.
func printWarning(session engine.Session, text string) {
	text += "\n"
	if session.Terminal {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	fmt.Fprint(session.Err, text)
}

// keepsEntrypoint reports whether a one-off command goes through the service's entrypoint, as under Compose.
func keepsEntrypoint(v *fsm.State, revision fsm.Revision, req api.ExecRequest) bool {
	return revision.Marks.Compose && !req.NoEntrypoint && v.AtLevel() >= fsm.SafeDefaultsLevel
}

// claimTimeout limits the wait for the cluster to give new volumes to this node.
const claimTimeout = 30 * time.Second

// claimNewVolumes gives this node the volumes that no container has used yet, as the placement of a row would.
func (e *Service) claimNewVolumes(ctx context.Context, v *fsm.State, spec appspec.Spec, number int) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()

	for _, record := range v.VolumesOf(spec, number) {
		if !v.Claimable(record) {
			continue
		}

		// With Seen, the command moves no volume that another node has got in the meantime.
		if _, err := e.Propose(ctx, fsm.MoveVolume{Key: record.Key, Seen: record.Index, To: e.Self}); err != nil {
			return fmt.Errorf("create volume %s: %w", record.Key, err)
		}
		err := e.Views.WaitFor(ctx, func(v *fsm.State) bool {
			now, _ := v.Volume(record.Key)
			return now.Node != ""
		})
		if err != nil {
			return fmt.Errorf("create volume %s: %w", record.Key, err)
		}
	}
	return nil
}

var errRolledBack = fmt.Errorf("%w: the command was stopped, because its project is being rolled back with its data",
	fsm.ErrProjectConflict)

// execTarget returns the requested row, or the first healthy one. A one-off container may also be
// modelled on a row that is not running.
func execTarget(v *fsm.State, req api.ExecRequest) (fsm.Container, error) {
	if _, ok := v.Service(req.Service); !ok {
		return fsm.Container{}, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, req.Service)
	}
	for _, serving := range []bool{true, false} {
		for _, row := range v.Rows(req.Service) {
			usable := row.Observed == fsm.Running || (req.Own && !serving)
			isDefault := req.Number == 0 && (row.Status || !serving)
			if usable && (row.Number == req.Number || isDefault) {
				return row, nil
			}
		}
	}
	if req.Number == 0 {
		return fsm.Container{}, fmt.Errorf("%w: %s has no running container", fsm.ErrNoSuchRow, req.Service)
	}
	return fsm.Container{}, fmt.Errorf("%w: %s/%d is not running", fsm.ErrNoSuchRow, req.Service, req.Number)
}

// buildToRun returns the build of a revision that may run beside a row. The row's placement and
// leases cover only the volumes that it mounts, so the revision may use no others.
func buildToRun(v *fsm.State, sv fsm.Service, row fsm.Container, revision uint64) (uint64, error) {
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == revision })
	if i < 0 || sv.Revisions[i].Spec.Project != sv.Spec.Project {
		return 0, fmt.Errorf("%w: service %s has had no revision %d in its present project: see 'orchctl history %[2]s'",
			fsm.ErrOutOfRange, sv.Name, revision)
	}
	for _, volume := range sv.Revisions[i].Spec.Volumes {
		now, mounted := sv.SpecOf(row).Volume(volume.Name)
		needsMoreAccess := now.ReadOnly && !volume.ReadOnly
		if !mounted || v.ScopeOf(now) != v.ScopeOf(volume) || needsMoreAccess {
			return 0, fmt.Errorf("%w: revision %d mounts volume %s, which %s/%d does not mount "+
				"with that scope and access: choose another revision, or roll back to this one",
				fsm.ErrVolumeConflict, revision, volume.Name, sv.Name, row.Number)
		}
	}
	return sv.Revisions[i].Build, nil
}

// stoppedRow returns the row that a service without containers would have, as the template for a one-off
// container. It chooses a node that has the volumes, and otherwise prefers self.
func stoppedRow(v *fsm.State, sv fsm.Service, number int, self string) (fsm.Container, error) {
	row := fsm.Container{Service: sv.Name, Number: max(number, 1), Build: sv.Newest().Build}
	var owners, withData []string
	var hasNewVolume bool
	for _, volume := range sv.Spec.Volumes {
		key := volume.Key(row.Number)
		record, recorded := v.Volume(key)
		switch {
		case !recorded && volume.Scope != appspec.ScopeReplica:
			withData = append(withData, v.DataLocations(key)...)
		case v.Claimable(record):
			hasNewVolume = true
		case record.Node == "":
			return row, fmt.Errorf("%w: %s is on no node yet: start %s once, or see 'orchctl volume ls'",
				fsm.ErrVolumeConflict, key, sv.Name)
		default:
			owners = append(owners, record.Node)
		}
	}

	candidates := append(slices.Concat(owners, withData), self)
	for _, n := range v.Nodes {
		candidates = append(candidates, n.ID)
	}

	for _, id := range candidates {
		n, member := v.Node(id)
		hasVolumes := !slices.ContainsFunc(owners, func(owner string) bool { return !v.SameLocation(owner, id) })
		isUp := member && n.Status != fsm.NodeDead && n.Status != fsm.NodeLeft
		refusesVolume := hasNewVolume && (n.Leaving() || n.Rebooting)
		fits := len(owners) > 0 || n.Matches(sv.Spec)
		if isUp && hasVolumes && fits && !refusesVolume {
			row.Node = id
			return row, nil
		}
	}

	return row, fmt.Errorf("%w: no node that is up has the volumes and labels of %s: see 'orchctl volume ls'", fsm.ErrNodeDown, sv.Name)
}
