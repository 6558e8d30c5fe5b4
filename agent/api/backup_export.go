package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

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
	// Progress says what a pending export is storing, and how much is left.
	Progress string `json:"progress,omitempty"`

	Check CheckStatus `json:"check,omitzero"`
	// Checking is true until a read-back has shown whether the damage in Check still holds.
	Checking bool `json:"checking,omitempty"`
}

// RestoreEvent is one line of the response to a ClusterRestoreRequest. The last has the report.
type RestoreEvent struct {
	Progress string                `json:"progress,omitempty"`
	Report   *ClusterRestoreReport `json:"report,omitempty"`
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
