package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
)

// scopedTo returns a server for one request of a scoped user. Its state and status have only the user's
// projects, and it proposes only the commands that the scope allows.
func (s *Server) scopedTo(caller Identity) *Server {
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
	caller Identity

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

func (s scopedStatus) Status(ctx context.Context) Status {
	all, a := s.StatusReporter.Status(ctx), s.state.access()
	out := Status{
		ClusterID: all.ClusterID, Leader: all.Leader, Term: all.Term, CommitIndex: all.CommitIndex, Quorum: all.Quorum,
		TurnMode: all.TurnMode, WireGuard: all.WireGuard, Upgrade: all.Upgrade, Votes: all.Votes, Nodes: slices.Clone(all.Nodes),
		Services: slices.DeleteFunc(slices.Clone(all.Services), func(sv ServiceStatus) bool { return !a.HasService(sv.Name) }),
		Pending: slices.DeleteFunc(slices.Clone(all.Pending), func(p Pending) bool {
			return !a.ConcernsAction(p.Cause)
		}),
		Impaired: slices.DeleteFunc(slices.Clone(all.Impaired), func(i Impairment) bool {
			return !a.Concerns(impairmentSubject(i)) &&
				(i.What != RollbackImpairment || a.CheckProject(i.Subject) != nil)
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

// impairmentSubject returns the service or volume with which Subject begins, if it is of such a kind.
func impairmentSubject(i Impairment) (c fsm.Cause) {
	switch name, _, hasStage := strings.Cut(i.Subject, "/"); {
	case slices.Contains([]string{"service", ServiceDownImpairment, "dependency", "job"}, i.What):
		c.Service = name
	case i.What == "volume", i.What == "backup" && hasStage: // without one, it is about the whole cluster
		c.Volume = name
	}
	return c
}

func (s scopedStatus) Report() Report {
	r := s.StatusReporter.Report()
	return Report{Node: r.Node, AppliedIndex: r.AppliedIndex, Version: r.Version, Now: r.Now, Leader: r.Leader, Level: r.Level, InFlight: []Load{}}
}

// currentBackupsOnly hides the backups of other clusters and of removed volumes. The repository knows
// them only by the volume's name, which another project may have had.
func currentBackupsOnly(backups BackupAccess, restores RestoreAccess) (*BackupAccess, *RestoreAccess) {
	inventory, find := backups.Inventory, restores.FindBackup
	backups.Inventory = func(ctx context.Context, key string) ([]BackupInfo, string, error) {
		list, warning, err := inventory(ctx, key)
		return slices.DeleteFunc(list, func(b BackupInfo) bool { return !b.Current }), warning, err
	}

	restores.FindBackup = func(ctx context.Context, key, id string) (fsm.RestoreSource, error) {
		from, err := find(ctx, key, id)
		if err != nil {
			return from, err
		}

		list, _, err := backups.Inventory(ctx, key)
		if err == nil && !slices.ContainsFunc(list, func(b BackupInfo) bool { return strings.HasPrefix(from.Backup, b.ID) }) {
			return fsm.RestoreSource{}, fmt.Errorf("%w: that backup is of an earlier volume called %s, which needs an unscoped user: choose one from 'orchctl volume backups %[2]s' with --from",
				ErrForbidden, key)
		}
		return from, err
	}

	return &backups, &restores
}
