package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"orch/fsm"
)

var errReadOnlyRepository = errors.New("nothing is stored in the repository in a rehearsal, or until 'orchctl backup restore' has ended")

// ClusterRestorer brings back what another cluster has stored in a repository.
type ClusterRestorer interface {
	// RestoreCluster returns when the restore has ended. Canceling ctx interrupts it.
	RestoreCluster(ctx context.Context, r ClusterRestoreRequest, by string, progress func(string)) (ClusterRestoreReport, error)
	// Losses lists what the loss of all machines would cost.
	Losses(v *fsm.State) []Loss
}

// ClusterRestoreRequest is the body of a restore of a whole cluster.
type ClusterRestoreRequest struct {
	// Access has the repository, its password and its credentials.
	Access BackupInitRequest `json:"access"`
	// Cluster is the beginning of an ID. It may be empty if the repository has one other cluster.
	Cluster string `json:"cluster,omitempty"`
	// At, if set, ignores what is newer.
	At       time.Time `json:"at,omitzero"`
	Project  string    `json:"project,omitempty"`
	Rehearse bool      `json:"rehearse,omitempty"`
	Dry      bool      `json:"dry,omitempty"` // only plan
}

// ClusterRestoreReport says what a restore will do, or has done.
type ClusterRestoreReport struct {
	Cluster string `json:"cluster"`
	// Exported is the time of the export, and zero without one. At selects the same data again.
	Exported time.Time `json:"exported,omitzero"`
	At       time.Time `json:"at"`
	// Unchanged is true if there is nothing to do.
	Unchanged bool              `json:"unchanged,omitempty"`
	Projects  []RestoredProject `json:"projects"`
	Settings  []string          `json:"settings"`
	Warnings  []string          `json:"warnings"`
	// Started are the services that it has started, and Stopped those that wait for one of the next steps.
	Started []string `json:"started,omitempty"`
	Stopped []string `json:"stopped,omitempty"`
	// Lost describes the projects, services and volumes that cannot return.
	Lost []string `json:"lost,omitempty"`
	// Verified are the volumes whose backup.verify has passed in a rehearsal.
	Verified []string `json:"verified,omitempty"`
	// Failures are the parts of the plan that were not carried out.
	Failures []string `json:"failures,omitempty"`
	// Ended is true if this request has let the cluster write to the repository.
	Ended bool `json:"ended,omitempty"`
	// Next is what is left to do.
	Next []NextStep `json:"next"`
}

// RestoredProject is one project's part of a restore. The empty name stands for services without one.
type RestoredProject struct {
	Name     string   `json:"name"`
	Services []string `json:"services,omitempty"`
	Volumes  []string `json:"volumes,omitempty"`
	// Data is the time of the oldest backup among its volumes and dumps.
	Data time.Time `json:"data,omitzero"`
	// Kept describes what exists, and so is left alone. Problems describes what does not return by itself.
	Kept     []string `json:"kept,omitempty"`
	Problems []string `json:"problems,omitempty"`
}

// NextStep is something that a user has to do after a restore.
type NextStep struct {
	What     string   `json:"what"`
	Commands []string `json:"commands,omitempty"`
}

// Loss is one part of what the loss of all machines would cost.
type Loss struct {
	Project string `json:"project,omitempty"`
	What    string `json:"what"`
	Lost    string `json:"lost"`
}

// ExportStatus describes the newest export.
type ExportStatus struct {
	ID   string    `json:"id,omitempty"`
	Time time.Time `json:"time,omitzero"`
	// Pending is true while a requested export has not ended. Error is why the last attempt failed.
	Pending bool   `json:"pending,omitempty"`
	Error   string `json:"error,omitempty"`

	Check CheckStatus `json:"check,omitzero"`
	// Checking is true until a read-back has shown whether the damage in Check still holds.
	Checking bool `json:"checking,omitempty"`
}

func exportStatus(v *fsm.State) *ExportStatus {
	if v.BackupRepository == nil || !v.BackupRepository.Export {
		return nil
	}
	status := &ExportStatus{ID: v.Export.ID, Pending: v.Export.Pending(), Error: v.Export.Failure.Reason}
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

	writeJSON(w, http.StatusOK, exportStatus(s.view()))
}

func (s *Server) requestExport(w http.ResponseWriter, r *http.Request) {
	v, err := s.repositoryView(r.Context())
	switch {
	case err != nil:
	case v.BackupRepository == nil:
		err = fmt.Errorf("%w: the cluster has no backup repository: run 'orchctl backup init REPOSITORY'", ErrBadRequest)
	case v.RepositoryReadOnly():
		err = fmt.Errorf("%w: %w", ErrBadRequest, errReadOnlyRepository)
	case v.StoresExports():
		err = s.commitCommand(r.Context(), idempotent, fsm.RequestExport{By: s.callerName(r)})
	}
	reply(w, exportStatus(s.view()), err)
}

// RestoreEvent is one line of the response to a ClusterRestoreRequest. The last has the report.
type RestoreEvent struct {
	Progress string                `json:"progress,omitempty"`
	Report   *ClusterRestoreReport `json:"report,omitempty"`
}

func (s *Server) restoreCluster(w http.ResponseWriter, r *http.Request) {
	streamJSON(w, func(emit func(RestoreEvent) error) error {
		var request ClusterRestoreRequest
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
			_ = emit(RestoreEvent{Progress: text}) // a client that has disconnected cancels the request
		})
		if record := auditOf(r); record.status == http.StatusOK && (err != nil || len(report.Failures) > 0) { // it has begun
			record.end(errResponseAborted)
		}
		if err != nil {
			return err
		}

		return emit(RestoreEvent{Report: &report})
	})
}

// RestoreCluster restores another cluster from a repository, and calls progress for each step. It is safe
// to interrupt and to repeat.
func (c *Client) RestoreCluster(ctx context.Context, request ClusterRestoreRequest, progress func(string)) (report ClusterRestoreReport, err error) {
	body, err := json.Marshal(request)
	if err != nil {
		return report, err
	}
	err = requestJSONStream(ctx, c, http.MethodPost, "/v1/backup/restore", body, func(e RestoreEvent) error {
		if e.Report != nil {
			report = *e.Report
		} else {
			progress(e.Progress)
		}
		return nil
	})
	if err == nil && report.Cluster == "" {
		err = fmt.Errorf("%w: the response of %s ended early", ErrUnreachable, c.name)
	}
	return report, err
}

// RequestExport asks for an export now. It returns nil if the repository gets no exports.
func (c *Client) RequestExport(ctx context.Context) (status *ExportStatus, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/backup/export", nil, &status)
	return status, err
}

// Export describes the newest export, or is nil if the repository gets none.
func (c *Client) Export(ctx context.Context) (status *ExportStatus, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/backup/export", nil, &status)
	return status, err
}
