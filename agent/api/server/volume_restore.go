package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
)

var volumeRestoreRoutes = []route{
	{"GET /v1/restores", (*Server).listRestores, anyRole, filtered, read("volume restore")},
	{"POST /v1/volumes/{key}/restore", withBody((*Server).restoreVolume),
		admin, volumeInPath, action("volume restore", "from", "as").unless(dryInBody)},
	{"DELETE /v1/volumes/{key}/restore", (*Server).cancelRestore,
		admin, volumeInPath, action("volume restore --cancel")},
	{"GET /v1/volumes/{key}/dump", (*Server).sendDump, admin, volumeInPath, action("volume dump").unless(dryInQuery)},
	{"GET /v1/volumes/{key}/files", (*Server).sendFiles,
		admin, volumeInPath, action("volume files").unless(dryInQuery)},
	nodeRoute("GET /v1/node/standby-archive", (*Server).sendStandbyArchive),
}

func (s *Server) listRestores(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, append([]fsm.VolumeRestore{}, s.view().Restores...))
}

// restoreView is volumeView for requests about restores.
func (s *Server) restoreView(ctx context.Context, key, node string) (*fsm.State, error) {
	v, err := s.volumeView(ctx, key, node)
	switch {
	case err != nil:
		return nil, err
	case v.AtLevel() < fsm.BackupLevel:
		return nil, levelError(v, "restores", fsm.BackupLevel)
	case s.backend.Restores.Now == nil:
		return nil, errNoVolumeAccess
	}
	return v, nil
}

func (s *Server) restoreVolume(w http.ResponseWriter, r *http.Request, req api.RestoreRequest) {
	p, err := s.beginRestore(r.Context(), r.PathValue("key"), req, s.callerName(r))
	reply(w, p, err)
}

func (s *Server) beginRestore(
	ctx context.Context, key string, req api.RestoreRequest, by string,
) (api.RestorePlan, error) {
	v, err := s.restoreView(ctx, key, req.Node)
	if err != nil {
		return api.RestorePlan{}, err
	}

	from, warnings, err := s.chooseSource(ctx, v, key, req.From)
	if err != nil {
		return api.RestorePlan{}, err
	}

	p, err := plan.Restore(s.view(), from, req.As, req.Node) // the repository may have been slow
	p.Now, p.Warnings = s.backend.Restores.Now(), slices.Concat([]string{}, warnings, p.Warnings)
	if err == nil {
		err = s.checkScope(ctx, func(a scope.Access) error { return a.CheckRestore(p.Volumes) })
	}
	if err != nil || req.Dry {
		return p, err
	}
	if req.Confirmed != nil && !plan.SameEffect(p, *req.Confirmed) {
		return p, fmt.Errorf("%w: volume %s, its node or its copies have changed since the plan was shown, so nothing was done: run the command again", fsm.ErrStale, key)
	}

	p.Request = rand.Text()
	begin := fsm.BeginRestore{Request: p.Request, Node: p.Node, Volumes: p.Volumes, By: by}
	err = s.commitCommand(ctx, idempotent, begin)
	if errors.Is(err, api.ErrUnknown) || errors.Is(err, context.DeadlineExceeded) { // a second restore would drop the writes since the first
		err = fmt.Errorf("%w: the restore of %s may have begun, and then continues; check 'orchctl events' before you repeat it", api.ErrUnknown, key)
	}

	return p, err
}

// cancelRestore responds with the restore that it has ended.
func (s *Server) cancelRestore(w http.ResponseWriter, r *http.Request) {
	key := r.PathValue("key")
	v, err := s.restoreView(r.Context(), key, "")
	if err != nil {
		writeError(w, err)
		return
	}
	restore, active := v.RestoreOf(key)
	if !active {
		writeError(w, fmt.Errorf("%w: volume %s is not being restored; for a restore with --as, give the new name", fsm.ErrVolumeConflict, key))
		return
	}
	abort := fsm.AbortRestore{ID: restore.ID, Reason: "it was cancelled", By: s.callerName(r)}
	reply(w, restore, s.commitCommand(r.Context(), notIdempotent, abort))
}

// sendDump streams the output of backup.dump.
func (s *Server) sendDump(w http.ResponseWriter, r *http.Request) { s.sendSource(w, r, nil) }

// sendSource streams these clean paths of a standby copy or a backup, or without any its dump. With dry=1
// it responds with the plan that names the source.
func (s *Server) sendSource(w http.ResponseWriter, r *http.Request, paths []string) {
	key := r.PathValue("key")
	v, err := s.restoreView(r.Context(), key, "")
	if err == nil && paths != nil && v.AtLevel() < fsm.ProjectLevel {
		err = levelError(v, "restores of single files", fsm.ProjectLevel)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	from, warnings, err := s.chooseSource(r.Context(), v, key, r.URL.Query().Get("from"))
	switch {
	case err != nil:
		writeError(w, err)
	case from.Dump && paths != nil:
		writeError(w, fmt.Errorf("%w: %s is a dump, which has no single files: write it to standard output with --stdout", api.ErrBadRequest, from.Describe()))
	case !from.Dump && paths == nil:
		writeError(w, fmt.Errorf("%w: %s holds files, not a dump: get some with --path PATH --to DIRECTORY, or restore it with --as NEW, then run 'orchctl volume export NEW'", api.ErrBadRequest, from.Describe()))
	case r.URL.Query().Get("dry") == "1":
		writeJSON(w, http.StatusOK, api.RestorePlan{Volumes: []fsm.RestoredVolume{{Key: key, From: from}}, Now: s.backend.Restores.Now(), Warnings: warnings})
	case from.Dump:
		s.log.Info("sending dump", "by", s.callerName(r), "volume", key, "from", from.Describe())
		s.sendStream(w, r, key, "application/octet-stream", func(w io.Writer) error { return s.backend.Restores.WriteDump(r.Context(), from, w) })
	default:
		s.log.Info("sending files", "by", s.callerName(r), "volume", key, "from", from.Describe(), "paths", paths)
		s.sendStream(w, r, key, "application/x-tar", func(w io.Writer) error { return s.backend.Restores.WriteFiles(r.Context(), from, paths, w) })
	}
}

func (s *Server) sendStandbyArchive(w http.ResponseWriter, r *http.Request) {
	key := r.URL.Query().Get("key")
	id, err := queryInt(r, "copy")
	paths := r.URL.Query()["path"]
	if err == nil {
		_, err = s.restoreView(r.Context(), key, "")
	}
	if err == nil && len(paths) > 0 {
		paths, err = api.CleanVolumePaths(key, paths)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	s.sendStream(w, r, key, "application/x-tar", func(w io.Writer) error {
		if len(paths) > 0 {
			return s.backend.Restores.WriteFiles(r.Context(), fsm.RestoreSource{Key: key, Copy: uint64(id), Node: s.backend.Volumes.Node}, paths, w)
		}
		return s.backend.Restores.ExportStandby(r.Context(), key, uint64(id), w)
	})
}

// foreignBackupsTimeout keeps an unreachable repository from delaying a restore of the standby copy.
const foreignBackupsTimeout = 10 * time.Second

// chooseSource returns the data that a RestoreRequest.From means, and what the user should know.
func (s *Server) chooseSource(ctx context.Context, v *fsm.State, key, id string) (from fsm.RestoreSource, warnings []string, err error) {
	standby, readable := v.StandbyOf(v.BackupKey(key))
	unreadable := fmt.Sprintf("volume %s has no standby copy", key)
	if standby.Copy != 0 {
		unreadable = standby.Describe() + " is missing, or that node is down"
	}

	switch {
	case readable && id == api.FromStandby:
		return standby, nil, nil
	case readable && id == "" && v.FollowsRestore(standby.Key, standby.Copy):
		return standby, nil, nil
	case readable && id == "":
		return standby, nil, s.checkNoForeignBackups(ctx, v, standby.Key)
	case id == api.FromStandby:
		err = fmt.Errorf("%w: %s", fsm.ErrVolumeConflict, unreadable)
	case id == "" && v.BackupRepository == nil:
		err = fmt.Errorf("%w: %s, and the cluster has no backup repository; if there is one from an earlier cluster, run 'orchctl backup init REPOSITORY'",
			fsm.ErrVolumeConflict, unreadable)
	default:
		from, err = s.backend.Restores.FindBackup(ctx, v.BackupKey(key), id)
	}
	if _, volume, _ := v.BackupOwner(key); err != nil && (volume.Backup == nil || len(volume.Backup.Dump) == 0) {
		if replicated := plan.CheckNotReplicated(v, key); replicated != nil {
			err = replicated
		}
	}

	if id == "" && standby.Copy != 0 {
		warnings = append(warnings, unreadable)
	}

	return from, warnings, err
}

// checkNoForeignBackups refuses to choose the standby copy of a volume that has the name of an earlier
// one. It may be a copy of the empty volume that the first apply created.
func (s *Server) checkNoForeignBackups(ctx context.Context, v *fsm.State, key string) error {
	ctx, cancel := context.WithTimeout(ctx, foreignBackupsTimeout)
	defer cancel()
	if v.BackupRepository == nil || !s.backend.Restores.HasForeignBackups(ctx, key) {
		return nil
	}
	return fmt.Errorf("%w: the repository has backups of %s from another cluster or a removed volume: run 'orchctl volume backups %[2]s' and choose one with --from ID, or choose this volume's copy with --from %s",
		fsm.ErrVolumeConflict, key, api.FromStandby)
}

// sendFiles streams some files of a standby copy or a backup.
func (s *Server) sendFiles(w http.ResponseWriter, r *http.Request) {
	paths, err := api.CleanVolumePaths(r.PathValue("key"), r.URL.Query()["path"])
	if err != nil {
		writeError(w, err)
		return
	}
	s.sendSource(w, r, paths)
}
