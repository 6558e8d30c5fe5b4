package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
)

// scopeRule says when a scoped user may call a route. The handler then runs on the server of scopedTo,
// which hides and protects the other projects.
type scopeRule int

const (
	noScopeRule      scopeRule = iota // for a route that users do not call; scoped users are denied
	denied                            // the route concerns the whole cluster
	filtered                          // the handler responds only with what the scoped server shows it
	checkedByHandler                  // the subject is in the body; see scope_checks.go
	serviceInPath
	serviceInQuery
	volumeInPath
	projectInPath
	parentInPath // the project whose previews the route concerns
	lockInPath
)

// check returns why a scoped user may not make a request, or nil.
func (rule scopeRule) check(a scope.Access, r *http.Request) error {
	switch rule {
	case filtered, checkedByHandler:
		return nil
	case serviceInPath:
		return a.CheckService(r.PathValue("name"))
	case serviceInQuery:
		return a.CheckService(r.URL.Query().Get("service"))
	case volumeInPath:
		return a.CheckVolume(r.PathValue("key"))
	case projectInPath:
		return a.CheckProject(r.PathValue("name"))
	case parentInPath:
		return a.CheckPreviewsOf(r.PathValue("name"))
	case lockInPath:
		return a.CheckLock(r.PathValue("name"))
	}
	return api.ErrForbidden
}

// serveScoped serves a route to a scoped user whose role allows it.
func (s *Server) serveScoped(w http.ResponseWriter, r *http.Request, route route, caller api.Identity) {
	scoped := s.scopedTo(caller)
	err := scoped.checkScope(r.Context(), func(a scope.Access) error { return route.scope.check(a, r) })
	if err != nil {
		writeError(w, err)
		return
	}
	scoped.serveGuarded(w, r, route)
}

func scopeDenial(caller api.Identity) error {
	return fmt.Errorf("%w: %s is scoped to %s, and this concerns the whole cluster: ask an unscoped user", api.ErrForbidden, caller.Name, caller.Projects)
}

// scopedTo returns a server for one request of a scoped user. Its state and status have only the user's
// projects, and it proposes only the commands that the scope allows.
func (s *Server) scopedTo(caller api.Identity) *Server {
	scoped := *s
	state := &scopedState{StateReader: s.backend.State, caller: caller}
	scoped.scope = state
	b := &scoped.backend
	b.State = state
	b.Proposer = scopedProposer{b.Proposer, state}
	b.Status = scopedStatus{b.Status, state}
	b.Backups, b.Restores = currentBackupsOnly(*b.Backups, *b.Restores)
	return &scoped
}

// checkScope returns nil for an unscoped caller. It catches up before it refuses, because the user's
// previous command may have gone to another node.
func (s *Server) checkScope(ctx context.Context, check func(scope.Access) error) error {
	if s.scope == nil || check(s.scope.access()) == nil {
		return nil
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	return check(s.scope.access())
}

type scopedState struct {
	StateReader
	caller api.Identity

	mu     sync.Mutex
	full   *fsm.State // the version that latest was made of
	latest scope.Access
}

func (s *scopedState) access() scope.Access {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.StateReader.View(); v != s.full {
		s.full, s.latest = v, s.accessIn(v)
	}
	return s.latest
}

// accessIn leaves out the projects that the user has lost since the request began. A stream can outlive
// a project, whose name may then be given to another.
func (s *scopedState) accessIn(v *fsm.State) scope.Access {
	user, _ := v.Trust.User(s.caller.Name)
	kept := slices.DeleteFunc(s.caller.Projects.Projects(), func(project string) bool { return !user.Projects.Has(project) })
	return scope.New(v, fsm.NewUserScope(kept...))
}

func (s *scopedState) View() *fsm.State { return s.access().View }

func (s *scopedState) LeaderView(ctx context.Context) (*fsm.State, error) {
	v, err := s.StateReader.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	return s.accessIn(v).View, nil
}

type scopedProposer struct {
	Proposer
	state *scopedState
}

func (p scopedProposer) Propose(ctx context.Context, c fsm.Command) (any, error) {
	if err := p.state.access().CheckCommand(c); err != nil {
		return nil, err
	}
	return p.Proposer.Propose(ctx, c)
}

type scopedStatus struct {
	StatusReporter
	state *scopedState
}

func (s scopedStatus) Status(ctx context.Context) api.Status {
	all, a := s.StatusReporter.Status(ctx), s.state.access()
	out := api.Status{
		ClusterID: all.ClusterID, Leader: all.Leader, Term: all.Term, CommitIndex: all.CommitIndex, Quorum: all.Quorum,
		TurnMode: all.TurnMode, WireGuard: all.WireGuard, Upgrade: all.Upgrade, Votes: all.Votes, Nodes: slices.Clone(all.Nodes),
		Services: slices.DeleteFunc(slices.Clone(all.Services), func(sv api.ServiceStatus) bool { return !a.HasService(sv.Name) }),
		Pending: slices.DeleteFunc(slices.Clone(all.Pending), func(p api.Pending) bool {
			return !a.ConcernsAction(p.Cause)
		}),
		Impaired: slices.DeleteFunc(slices.Clone(all.Impaired), func(i api.Impairment) bool {
			return !a.Concerns(impairmentSubject(i)) &&
				(i.What != api.RollbackImpairment || a.CheckProject(i.Subject) != nil)
		}),
	}

	// A note on backups lists the volumes of all projects, so the scope gets its own in its place.
	backups := plan.BackupNotes(s.state.StateReader.View().WithoutPreviews(), a.OwnsVolume)
	out.CodedNotes = append(slices.DeleteFunc(slices.Clone(all.CodedNotes), func(n fsm.CodedNote) bool {
		replaced := slices.ContainsFunc(backups, func(own fsm.CodedNote) bool { return own.Code == n.Code })
		return replaced || !a.Concerns(n.Subjects...)
	}), backups...)
	out.Notes = fsm.NoteMessages(out.CodedNotes)

	for i := range out.Nodes {
		out.Nodes[i].Data, out.Nodes[i].Blocked, out.Nodes[i].Remaining = "", "", "" // they name volumes and containers
	}

	return out
}

func (s scopedStatus) Report() api.Report {
	r := s.StatusReporter.Report()
	return api.Report{Node: r.Node, AppliedIndex: r.AppliedIndex, Version: r.Version, Now: r.Now, Leader: r.Leader, Level: r.Level, InFlight: []api.Load{}}
}

// currentBackupsOnly hides the backups of other clusters and of removed volumes. The repository knows
// them only by the volume's name, which another project may have had.
func currentBackupsOnly(backups api.BackupAccess, restores api.RestoreAccess) (*api.BackupAccess, *api.RestoreAccess) {
	inventory, find := backups.Inventory, restores.FindBackup
	backups.Inventory = func(ctx context.Context, key string) ([]api.BackupInfo, string, error) {
		list, warning, err := inventory(ctx, key)
		return slices.DeleteFunc(list, func(b api.BackupInfo) bool { return !b.Current }), warning, err
	}

	restores.FindBackup = func(ctx context.Context, key, id string) (fsm.RestoreSource, error) {
		from, err := find(ctx, key, id)
		if err != nil {
			return from, err
		}

		list, _, err := backups.Inventory(ctx, key)
		if err == nil && !slices.ContainsFunc(list, func(b api.BackupInfo) bool { return strings.HasPrefix(from.Backup, b.ID) }) {
			return fsm.RestoreSource{}, fmt.Errorf("%w: that backup is of an earlier volume called %s, which needs an unscoped user: choose one from 'orchctl volume backups %[2]s' with --from",
				api.ErrForbidden, key)
		}
		return from, err
	}

	return &backups, &restores
}

// wholeView returns the state with the projects that the caller's scope hides.
func (s *Server) wholeView() *fsm.State {
	if s.scope != nil {
		return s.scope.StateReader.View()
	}
	return s.view()
}

// ownProjects returns the projects that the caller may see in wholeView. The caller's own view also has the
// parents of their previews.
func (s *Server) ownProjects() []fsm.Project {
	if s.scope != nil {
		return s.scope.access().Projects()
	}
	return s.view().Projects
}
