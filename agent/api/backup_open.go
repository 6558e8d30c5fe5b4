package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"orch/agent/api/plan"
	"orch/fsm/appspec"
)

// MaxOpenedBackupTTL is the longest time for which KeepOpenedBackup keeps a copy.
const MaxOpenedBackupTTL = 24 * time.Hour

// OpenBackupRequest says which data of a project are opened, and which services start on them.
type OpenBackupRequest struct {
	// Services are names in the cluster. Without any, those that mount a restored volume start.
	Services []string `json:"services,omitempty"`
	// From is the ID of a backup or the name of a checkpoint. Otherwise each volume gets its newest up to At, or now.
	From string    `json:"from,omitempty"`
	At   time.Time `json:"at,omitzero"`
}

// OpenedBackup is a closed copy of a project on its earlier data.
type OpenedBackup struct {
	Name     string          `json:"name"`
	Parent   string          `json:"parent"`
	Project  string          `json:"project"`
	Node     string          `json:"node"`
	Expires  time.Time       `json:"expires"`
	Volumes  []OpenedVolume  `json:"volumes"`
	Services []OpenedService `json:"services"`
	Notes    []string        `json:"notes,omitempty"`
	// After is what PreviewDataProgress takes.
	After uint64 `json:"after,omitempty"`
}

// RestoreCommands returns the commands that give the same data as new volumes.
func (b OpenedBackup) RestoreCommands() []string {
	return plan.Opening{Volumes: b.Volumes}.RestoreCommands()
}

func openedBackupPath(parent, name string) string {
	return projectPath(parent) + "/opened-backups/" + url.PathEscape(name)
}

// OpenBackup creates a closed copy of a project with stopped services, and begins to restore its volumes. The copy
// expires within minutes, unless KeepOpenedBackup renews it. RemovePreview removes it.
func (c *Client) OpenBackup(ctx context.Context, parent, name string, r OpenBackupRequest) (b OpenedBackup, err error) {
	err = c.volumeCall(ctx, http.MethodPost, openedBackupPath(parent, name), r, &b)
	return b, err
}

// KeepOpenedBackup sets how long an opened backup stays from now on.
func (c *Client) KeepOpenedBackup(ctx context.Context, parent, name string,
	ttl appspec.Duration) (p PreviewInfo, err error) {
	err = c.call(ctx, http.MethodPost, openedBackupPath(parent, name)+"/keep", RehearsalRequest{ttl}, &p)
	return p, err
}

// Package plan documents the fields of these types.
type (
	StoredSnapshot = plan.StoredSnapshot // a backup or a checkpoint of one volume
	OpenedVolume   = plan.OpenedVolume   // a volume of the copy, and the time of its data
	OpenedService  = plan.OpenedService  // a service of the copy, and its revision
)
