package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var backupOpenRoutes = []route{
	{"POST /v1/projects/{name}/opened-backups/{preview}", withHistory(withBody((*Server).openBackup)),
		admin, projectInPath, action("backup open", "services", "from", "at")},
	{"POST /v1/projects/{name}/opened-backups/{preview}/keep", withHistory(withBody((*Server).keepOpenedBackup)),
		admin, projectInPath, action("backup open --keep").unlessRepeated()},
}

const (
	// openingTTL is how long a new copy stays unless its client renews it.
	openingTTL = 2 * time.Minute
	// downloadQueryTimeout keeps a lost node from holding up the report of the progress.
	downloadQueryTimeout = time.Second
)

func (s *Server) openBackup(w http.ResponseWriter, r *http.Request, req api.OpenBackupRequest) {
	put := fsm.PutPreview{Parent: r.PathValue("name"), Name: r.PathValue("preview"), By: s.callerName(r),
		Rehearsal: true, OpenedBackup: true}
	p, err := s.planOpening(r.Context(), put, req)
	if err == nil {
		err = s.placeOpening(r.Context(), &p)
	}
	if err == nil {
		put.Expires = s.now() + openingTTL.Milliseconds()
		err = s.commitOpening(r.Context(), put, p)
	}
	reply(w, api.OpenedBackup{Name: put.Name, Parent: put.Parent, Project: p.Restore.Project, Node: p.Restore.Node,
		Expires: api.TimeOf(put.Expires), Volumes: p.Volumes, Services: p.Services, Notes: p.Notes,
		After: s.view().Applied}, err)
}

// checkOpening has the refusals that need no repository.
func checkOpening(v *fsm.State, put fsm.PutPreview, req api.OpenBackupRequest) error {
	switch {
	case v.AtLevel() < fsm.IntegrityLevel:
		return levelError(v, "opened backups", fsm.IntegrityLevel)
	case req.From != "" && !req.At.IsZero():
		return api.BadRequestf("from and at both choose the data: give one of them")
	case v.BackupRepository == nil:
		return api.BadRequestf("the cluster has no backup repository: run 'orchctl backup init REPOSITORY', " +
			"or read a standby copy with 'orchctl volume restore VOLUME --as NEW'")
	case v.IsOpenedBackup(fsm.PreviewProject(put.Parent, put.Name)):
		return fmt.Errorf("%w: %s is already open: choose another name", fsm.ErrExists, put.Name)
	}
	_, err := plan.Try(v, put)
	return err
}

func (s *Server) planOpening(ctx context.Context, put fsm.PutPreview, req api.OpenBackupRequest) (plan.Opening, error) {
	if err := checkOpening(s.wholeView(), put, req); err != nil {
		return plan.Opening{}, err
	}
	if s.backend.Backups.Snapshots == nil {
		return plan.Opening{}, errNoVolumeAccess
	}

	snapshots, warning, err := s.backend.Backups.Snapshots(ctx)
	if err != nil {
		return plan.Opening{}, err
	}

	o := plan.OpenOptions{Parent: put.Parent, Name: put.Name, Services: distinct(req.Services), From: req.From,
		At: req.At, Snapshots: snapshots}
	if s.scope != nil {
		o.CheckRevision = s.scope.access().CheckRollback
	}

	p, err := plan.OpenBackup(s.wholeView(), o)
	if err != nil {
		return p, err
	}

	if warning != "" {
		p.Notes = append(p.Notes, warning)
	}

	if err := s.checkClosable(); err != nil {
		return p, fmt.Errorf("%w; to get the data without a closed copy, run '%s'", err,
			strings.Join(p.RestoreCommands(), "' and '"))
	}

	return p, nil
}

// placeOpening chooses the node with the most room, among those with the architecture of the parent's volumes.
// The nodes of these may be down.
func (s *Server) placeOpening(ctx context.Context, p *plan.Opening) error {
	v := s.wholeView()
	candidates, err := p.Nodes(v)
	if err != nil {
		return fmt.Errorf("%w; name fewer services", err)
	}

	alive := map[string][]string{}
	for _, n := range v.Nodes {
		if n.Status == fsm.NodeAlive {
			alive[n.ID] = nil
		}
	}

	spaces, errs := s.measureSpace(ctx, alive)
	nodes := slices.DeleteFunc(slices.Clone(candidates), func(node string) bool {
		return errs[node] != nil || slices.ContainsFunc(p.Volumes, func(volume api.OpenedVolume) bool {
			original, _ := v.Volume(volume.Name)
			arch := spaces[original.Node].Arch
			return arch != "" && arch != spaces[node].Arch
		})
	})
	if len(nodes) == 0 {
		return cmp.Or(errs[candidates[0]], errOtherArchitecture)
	}

	p.Restore.Node = nodeWithMostRoom(v, nodes, spaces)
	p.Restore.Room = spaces[p.Restore.Node].Room
	return nil
}

// commitOpening tries all commands first, so that a refusal creates nothing. A later failure removes the copy.
func (s *Server) commitOpening(ctx context.Context, put fsm.PutPreview, p plan.Opening) (err error) {
	commands := []fsm.Command{put}
	for _, original := range slices.Sorted(maps.Keys(p.Puts)) {
		c := p.Puts[original]
		c.By = put.By
		if c.Spec, err = s.resealCopy(c.Spec, original); err != nil {
			return err
		}
		commands = append(commands, c)
	}

	p.Restore.By = put.By
	commands = append(commands, p.Restore)

	v := s.wholeView()
	for _, c := range commands {
		if v, err = plan.Try(v, c); err != nil {
			return err
		}
	}

	if err := s.commitCommand(ctx, idempotent, put); err != nil {
		return err
	}

	for _, c := range commands[1:] {
		if err := s.commitCommand(ctx, idempotent, c); err != nil {
			remove := fsm.RemovePreview{Parent: put.Parent, Name: put.Name, By: put.By}
			_ = s.commitCommand(ctx, idempotent, remove) // otherwise it expires
			return err
		}
	}

	return nil
}

func (s *Server) keepOpenedBackup(w http.ResponseWriter, r *http.Request, body api.RehearsalRequest) {
	project, ttl := fsm.PreviewProject(r.PathValue("name"), r.PathValue("preview")), time.Duration(body.TTL)
	switch {
	case ttl < time.Second || ttl > api.MaxOpenedBackupTTL:
		writeError(w, api.BadRequestf("ttl: expected 1s to 24h, got %s", appspec.FormatDuration(ttl)))
	case !s.view().IsOpenedBackup(project):
		writeError(w, fmt.Errorf("%w: %.80q is not an opened backup, or has expired", fsm.ErrNoSuchProject, project))
	case ttl > openingTTL: // more than a renewal
		auditOf(r).entry.Detail = "ttl=" + appspec.FormatDuration(ttl)
		auditOf(r).begin()
		s.replyToPutPreview(w, r, api.PreviewRequest{TTL: body.TTL},
			fsm.PutPreview{Rehearsal: true, OpenedBackup: true})
	default:
		s.renewRehearsal(w, r, body.TTL, fsm.PutPreview{Rehearsal: true, OpenedBackup: true})
	}
}

// openingProgress is previewDataProgress for an opened backup.
func openingProgress(v *fsm.State, project string) api.PreviewDataProgress {
	p := api.PreviewDataProgress{Volumes: map[string]string{}}
	for _, r := range v.Volumes {
		switch restore, _ := v.LastRestore(r.Key); {
		case r.Project != project:
		case r.Node != "":
			p.Volumes[r.Key] = r.Node
		case restore.Active():
			p.Pending = fmt.Sprintf("restoring %s: %s", units.BytesSize(float64(restore.Bytes)), restore.Progress())
		default:
			p.Error = cmp.Or(restore.Reason, "volume "+r.Key+" was not restored")
		}
	}
	return p
}

// describeDownload returns what the node of an opened backup adds to openingProgress, or "".
func (s *Server) describeDownload(ctx context.Context, v *fsm.State, project string) string {
	i := slices.IndexFunc(v.Restores, func(r fsm.VolumeRestore) bool { return r.OpenedBackup == project })
	if i < 0 || v.Restores[i].Phase != fsm.RestoreStaging {
		return ""
	}
	restore := v.Restores[i]
	ctx, cancel := context.WithTimeout(ctx, downloadQueryTimeout)
	defer cancel()
	space, _ := s.diskOf(restore.Node).space(ctx, nil) // a renewal reports a lost node
	switch download := space.Downloads[restore.ID]; {
	case download.Stalled:
		return ", which has stalled: check 'orchctl backup status'"
	case download.Bytes > 0:
		return ", up to " + units.BytesSize(float64(min(download.Bytes, restore.Bytes))) + " so far"
	}
	return ""
}

// lostNodeOf returns a node that is down, and has or receives the data of an opened backup, or "".
func lostNodeOf(v *fsm.State, p fsm.Project) string {
	if !p.Preview.OpenedBackup {
		return ""
	}
	for _, r := range v.Volumes {
		if r.Project != p.Name {
			continue
		}
		restore, _ := v.RestoreOf(r.Key)
		r.Node = cmp.Or(r.Node, restore.Node)
		if _, lost := v.OwnerLoss(r); lost {
			return r.Node
		}
	}
	return ""
}

// An opened backup has data that were deleted. So reading its data or logs, and changing what it runs, need the
// role that opening it does. Other users of the project see that it exists, and those who may deploy can remove it.

// projectLookup returns the project of a request's subject, and whether the state has that subject.
type projectLookup func(*fsm.State) (project string, found bool)

func byProject(name string) projectLookup {
	return func(v *fsm.State) (string, bool) {
		_, found := v.Project(name)
		return name, found || name == ""
	}
}

// byService also takes SERVICE/NUMBER.
func byService(source string) projectLookup {
	name, _, _ := strings.Cut(source, "/")
	return func(v *fsm.State) (string, bool) {
		sv, found := v.Service(name)
		return sv.Spec.Project, found || name == ""
	}
}

func byServices(sources []string) (lookups []projectLookup) {
	for _, source := range sources {
		lookups = append(lookups, byService(source))
	}
	return lookups
}

func byVolume(key string) projectLookup {
	return func(v *fsm.State) (string, bool) { return v.VolumeOwner(fsm.VolumeRecord{Key: key}.Name()) }
}

// checkOpenedBackups refuses a user who is no admin if a subject is part of an opened backup. A node has checked the
// user whose request it forwards.
func (s *Server) checkOpenedBackups(r *http.Request, subjects ...projectLookup) error {
	caller := s.identify(r)
	if caller.Role == "" || caller.Role.Includes(fsm.RoleAdmin) {
		return nil
	}
	caughtUp := false
	for _, lookUp := range subjects {
		if _, found := lookUp(s.view()); !found && !caughtUp { // the handler may get a newer state
			if err := s.catchUp(r.Context()); err != nil {
				return err
			}
			caughtUp = true
		}
		v := s.view()
		if project, _ := lookUp(v); v.IsOpenedBackup(project) {
			return fmt.Errorf("%w: project %s is an opened backup: %s", api.ErrForbidden, project,
				denialMessage(caller, admin, r))
		}
	}
	return nil
}

// guardedSubjects returns what an action names in its path. A handler checks the subjects in a body itself.
func (rt route) guardedSubjects(r *http.Request) []projectLookup {
	if rt.audit.isRead {
		return nil
	}
	switch rt.scope {
	case serviceInPath:
		return []projectLookup{byService(r.PathValue("name"))}
	case volumeInPath:
		return []projectLookup{byVolume(r.PathValue("key"))}
	case projectInPath:
		return []projectLookup{byProject(r.PathValue("name"))}
	}
	return nil
}

// serveGuarded serves a route that the caller's role and scope allow.
func (s *Server) serveGuarded(w http.ResponseWriter, r *http.Request, route route) {
	if err := s.checkOpenedBackups(r, route.guardedSubjects(r)...); err != nil {
		writeError(w, err)
		return
	}
	route.handler(s, w, r)
}

// guardingLogs protects the output of an opened backup, which may quote its data.
func guardingLogs(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		subjects := append(byServices(query["source"]), byService(query.Get("service")), byProject(query.Get("project")))
		if err := s.checkOpenedBackups(r, subjects...); err != nil {
			writeError(w, err)
			return
		}
		next(s, w, r)
	}
}
