package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

var backupExportRoutes = []route{
	{"POST /v1/backup/restore", (*Server).restoreCluster,
		admin, denied, action("backup restore", "cluster", "rehearse").unless(dryInBody)},
	{"GET /v1/backup/export", (*Server).getExport, anyRole, denied, read("backup now")},
	{"POST /v1/backup/export", (*Server).requestExport, deploy, denied, action("backup now")},
}

var errReadOnlyRepository = errors.New("nothing is stored in the repository in a rehearsal, or until 'orchctl backup restore' has ended")

// ClusterRestorer brings back what another cluster has stored in a repository.
type ClusterRestorer interface {
	// RestoreCluster returns when the restore has ended. Canceling ctx interrupts it.
	RestoreCluster(ctx context.Context, r api.ClusterRestoreRequest, by string, progress func(string)) (api.ClusterRestoreReport, error)
	// Losses lists what the loss of all machines would cost.
	Losses(v *fsm.State) []api.Loss
	// ExportProgress describes the export that the leader is storing, or returns "".
	ExportProgress(ctx context.Context) string
}

func exportStatus(v *fsm.State) *api.ExportStatus {
	if v.BackupRepository == nil || !v.BackupRepository.Export {
		return nil
	}
	status := &api.ExportStatus{ID: v.Export.ID, Pending: v.Export.Pending(), Error: v.Export.Failure.Reason}
	status.Check = backupCheckStatus(v, fsm.ExportKey)
	status.Checking = awaitsReadBack(v.Export)
	if status.ID != "" {
		status.Time = time.UnixMilli(v.Export.At).UTC()
	}
	return status
}

func awaitsReadBack(e fsm.ExportRecord) bool {
	isSuspected := e.ReadBack.Suspect != "" && e.ReadBack.Unread.Count == 0
	isReplaced := e.ReadBack.Damage.Count > 0 && e.Requested > e.ReadBack.Ended
	return isSuspected || isReplaced
}

func (s *Server) getExport(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	status := exportStatus(s.view())
	if status != nil && status.Pending && s.backend.Exports != nil {
		status.Progress = s.backend.Exports.ExportProgress(api.WithHop(r))
	}
	writeJSON(w, http.StatusOK, status)
}

func (s *Server) requestExport(w http.ResponseWriter, r *http.Request) {
	v, err := s.repositoryView(r.Context())
	switch {
	case err != nil:
	case v.BackupRepository == nil:
		err = fmt.Errorf("%w: the cluster has no backup repository: run 'orchctl backup init REPOSITORY'", api.ErrBadRequest)
	case v.RepositoryReadOnly():
		err = fmt.Errorf("%w: %w", api.ErrBadRequest, errReadOnlyRepository)
	case v.StoresExports():
		err = s.commitCommand(r.Context(), idempotent, fsm.RequestExport{By: s.callerName(r)})
	}
	reply(w, exportStatus(s.view()), err)
}

func (s *Server) restoreCluster(w http.ResponseWriter, r *http.Request) {
	streamJSON(w, func(emit func(api.RestoreEvent) error) error {
		var request api.ClusterRestoreRequest
		if err := readJSON(w, r, &request); err != nil {
			return err
		}

		v, err := s.repositoryView(r.Context())
		if err = cmp.Or(validateBackupInit(request.Access), err); err != nil {
			return err
		}
		if v.AtLevel() < fsm.ProjectLevel || s.backend.Exports == nil {
			return levelError(v, "restores of a cluster", fsm.ProjectLevel)
		}

		report, err := s.backend.Exports.RestoreCluster(r.Context(), request, s.callerName(r), func(text string) {
			_ = emit(api.RestoreEvent{Progress: text}) // a client that has disconnected cancels the request
		})
		if record := auditOf(r); record.status == http.StatusOK && (err != nil || len(report.Failures) > 0) { // it has begun
			record.end(errResponseAborted)
		}
		if err != nil {
			return err
		}

		return emit(api.RestoreEvent{Report: &report})
	})
}
