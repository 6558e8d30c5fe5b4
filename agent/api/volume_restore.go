package api

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
)

// RestoreAccess is what the routes for restores need from their node.
type RestoreAccess struct {
	Now func() int64 // cluster time, ms
	// FindBackup returns the backup of a key with that ID, or the newest one for an empty ID.
	FindBackup func(ctx context.Context, key, id string) (fsm.RestoreSource, error)
	// HasForeignBackups reports whether a key has backups of another cluster or of a removed volume.
	HasForeignBackups func(ctx context.Context, key string) bool
	// ExportStandby writes this node's standby copy with that ID as a tar archive.
	ExportStandby func(ctx context.Context, key string, id uint64, w io.Writer) error
	WriteDump     func(ctx context.Context, from fsm.RestoreSource, w io.Writer) error
	// WriteFiles writes the files or directories at these CleanVolumePaths as a tar archive.
	WriteFiles func(ctx context.Context, from fsm.RestoreSource, paths []string, w io.Writer) error
}

// FromStandby in RestoreRequest.From selects the standby copy.
const FromStandby = "standby"

// RestoreRequest is the body of a restore.
type RestoreRequest struct {
	// From is FromStandby or the ID of a backup. Empty means the standby copy, or else the newest backup.
	From string `json:"from,omitempty"`
	As   string `json:"as,omitempty"`   // the name of a new volume, instead of the volume itself
	Node string `json:"node,omitempty"` // empty lets the cluster choose
	Dry  bool   `json:"dry,omitempty"`  // only check and plan
	// Confirmed, if set, makes the request fail unless it does what that plan said.
	Confirmed *RestorePlan `json:"confirmed,omitempty"`
}

var restoreRoutes = []route{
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

func (s *Server) restoreVolume(w http.ResponseWriter, r *http.Request, req RestoreRequest) {
	p, err := s.beginRestore(r.Context(), r.PathValue("key"), req, s.callerName(r))
	reply(w, p, err)
}

func (s *Server) beginRestore(ctx context.Context, key string, req RestoreRequest, by string) (RestorePlan, error) {
	v, err := s.restoreView(ctx, key, req.Node)
	if err != nil {
		return RestorePlan{}, err
	}

	from, warnings, err := s.chooseSource(ctx, v, key, req.From)
	if err != nil {
		return RestorePlan{}, err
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
	if errors.Is(err, ErrUnknown) || errors.Is(err, context.DeadlineExceeded) { // a second restore would drop the writes since the first
		err = fmt.Errorf("%w: the restore of %s may have begun, and then continues; check 'orchctl events' before you repeat it", ErrUnknown, key)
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
		writeError(w, fmt.Errorf("%w: %s is a dump, which has no single files: write it to standard output with --stdout", ErrBadRequest, from.Describe()))
	case !from.Dump && paths == nil:
		writeError(w, fmt.Errorf("%w: %s holds files, not a dump: get some with --path PATH --to DIRECTORY, or restore it with --as NEW, then run 'orchctl volume export NEW'", ErrBadRequest, from.Describe()))
	case r.URL.Query().Get("dry") == "1":
		writeJSON(w, http.StatusOK, RestorePlan{Volumes: []fsm.RestoredVolume{{Key: key, From: from}}, Now: s.backend.Restores.Now(), Warnings: warnings})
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
		paths, err = CleanVolumePaths(key, paths)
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

// RestoreVolume begins a restore, which continues in the cluster; Restores shows its outcome.
func (c *Client) RestoreVolume(ctx context.Context, name string, req RestoreRequest) (p RestorePlan, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/restore", nil), req, &p)
	return p, err
}

// CancelRestore ends the restore of a volume, which keeps its data.
func (c *Client) CancelRestore(ctx context.Context, name string) (cancelled fsm.VolumeRestore, err error) {
	err = c.volumeCall(ctx, http.MethodDelete, volumePath(name, "/restore", nil), nil, &cancelled)
	return cancelled, err
}

// Restores lists the restores in progress and the last that have ended, oldest first.
func (c *Client) Restores(ctx context.Context) (list []fsm.VolumeRestore, err error) {
	err = c.volumeCall(ctx, http.MethodGet, "/v1/restores", nil, &list)
	return list, err
}

// PlanDump says which dump DownloadDump would write. from is that of RestoreRequest.
func (c *Client) PlanDump(ctx context.Context, name, from string) (p RestorePlan, err error) {
	err = c.volumeCall(ctx, http.MethodGet, volumePath(name, "/dump", url.Values{"from": {from}, "dry": {"1"}}), nil, &p)
	return p, err
}

// DownloadDump writes the saved output of a volume's backup.dump to w. After an error, what was
// written is incomplete.
func (c *Client) DownloadDump(ctx context.Context, name, from string, w io.Writer) error {
	return c.download(ctx, volumePath(name, "/dump", url.Values{"from": {from}}), w)
}

// ExportStandby writes the node's standby copy with that ID to w as a tar archive.
func (c *Client) ExportStandby(ctx context.Context, key string, id uint64, w io.Writer) error {
	return c.download(ctx, "/v1/node/standby-archive?"+url.Values{"key": {key}, "copy": {strconv.FormatUint(id, 10)}}.Encode(), w)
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
	case readable && id == FromStandby:
		return standby, nil, nil
	case readable && id == "" && v.FollowsRestore(standby.Key, standby.Copy):
		return standby, nil, nil
	case readable && id == "":
		return standby, nil, s.checkNoForeignBackups(ctx, v, standby.Key)
	case id == FromStandby:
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
		fsm.ErrVolumeConflict, key, FromStandby)
}
