package logs

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"orch/agent/api"
	"orch/agent/ops/logs/archive"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Engine reads the output of containers.
type Engine interface {
	Logs(ctx context.Context, id string, o engine.Output, w io.Writer) error
}

// Config is what a History needs.
type Config struct {
	Self    string
	Dir     string
	Keep    time.Duration
	MinSize int64
	MaxSize int64
	Engine  Engine
	Timed   bool // the engine records the time of each line
	View    func() *fsm.State
	// Unseal decrypts the secrets that a masked search must not find.
	Unseal func(appspec.Spec) (appspec.Spec, error)
	// Containers lists this node's containers.
	Containers func(context.Context) ([]engine.Container, error)
	// Saved writes what the runner has saved of a finished container or, with number 0, of the last
	// before command.
	Saved func(ctx context.Context, service string, number int, o engine.Output, w io.Writer) error
	// DeleteSaved deletes that and the crash logs of a removed service.
	DeleteSaved func(service string)
	// Expendable, if set, selects the files that give way first.
	Expendable func(archive.File) bool
	// Peer returns the client of another node.
	Peer func(id string) (*api.Client, error)
	// Requests has the recorded requests, which a search may select instead.
	Requests *RequestLog
	Logger   *slog.Logger
}

// History keeps the output of this node's removed containers, and searches that of all containers on
// all nodes.
type History struct {
	cfg     Config
	Archive *archive.Archive
}

// NewHistory returns a History whose Archive has yet to be run.
func NewHistory(cfg Config) *History {
	return &History{cfg, archive.Open(archive.Config{
		Dir: cfg.Dir, Keep: cfg.Keep, MinSize: cfg.MinSize, MaxSize: cfg.MaxSize, Timed: cfg.Timed,
		Dropped: cfg.DeleteSaved, Expendable: cfg.Expendable, Logger: cfg.Logger,
		OwnersChanged: func() uint64 { return cfg.View().Changed },
		Owner:         func(sv archive.Service) (archive.Service, bool, bool) { return currentOwner(cfg.View(), sv) },
	})}
}

// Keep saves the output of a container that is about to be removed. It skips one-off containers, whose
// output belongs to the user who ran them.
func (h *History) Keep(ctx context.Context, c engine.Container) {
	if kept, ok := describeContainer(h.cfg.View(), c); ok {
		h.Archive.Keep(ctx, kept, func(ctx context.Context, w io.Writer) error {
			return h.cfg.Engine.Logs(ctx, c.ID, engine.Output{Times: true}, w)
		})
	}
}

// shortID is the length of a container's ID in file names, as in Docker's lists.
const shortID = 12

// describeContainer reads a container's labels. It reports false if nobody may read its output later.
func describeContainer(v *fsm.State, c engine.Container) (archive.Container, bool) {
	number := func(label string) uint64 {
		n, _ := strconv.ParseUint(c.Labels[label], 10, 63)
		return n
	}

	sv := archive.Service{
		Name: c.Labels[runner.LabelService], Added: int64(number(runner.LabelServiceAdded)),
		Project: c.Labels[runner.LabelProject], ProjectCreated: number(runner.LabelProjectCreated),
	}
	if _, labeled := c.Labels[runner.LabelServiceAdded]; !labeled { // an earlier release started it
		current, _ := v.Service(sv.Name)
		hasRow := slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool { return row.Created == number(runner.LabelCreated) })
		if hasRow || c.Created.Add(time.Minute).UnixMilli() >= current.Added { // otherwise the name has been given to another service
			sv.Added = current.Added
		}
	}

	sv, _, drop := currentOwner(v, sv)
	kept := archive.Container{
		Service: sv, ID: c.ID[:min(len(c.ID), shortID)], Replica: runner.ReplicaOf(c), Revision: number(runner.LabelRevision), Created: c.Created,
	}

	// The names become those of files.
	valid := api.LogSearch{Sources: []string{sv.Name + "/" + kept.Replica}}.Validate() == nil
	return kept, valid && !drop
}

// currentOwner implements archive.Config.Owner.
func currentOwner(v *fsm.State, sv archive.Service) (_ archive.Service, exists, drop bool) {
	if sv.Name == api.NoService {
		return sv, true, false // it has no project, so no scoped user can read its requests
	}
	if current, ok := v.Service(sv.Name); ok && current.Added == sv.Added {
		project, _ := v.Project(current.Spec.Project)
		sv.Project, sv.ProjectCreated = current.Spec.Project, project.Created
		return sv, true, false
	}
	// A node that has just started may not have replayed the log as far as it once had.
	if sv.Project == "" || v.AtLevel() < fsm.ProjectLevel || v.Applied < sv.ProjectCreated || v.Stamp < sv.Added {
		return sv, false, false
	}
	project, ok := v.Project(sv.Project)
	upgradedSince := sv.ProjectCreated == 0 && project.Upgraded != 0
	isSameProject := ok && (project.Created == sv.ProjectCreated || upgradedSince)
	return sv, false, !isSameProject
}
