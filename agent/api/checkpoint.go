package api

import (
	"context"
	"fmt"
	"net/http"

	"orch/agent/api/plan"
	"orch/fsm/appspec"
)

// Package plan documents the fields of these types.
type (
	CheckpointInfo   = plan.CheckpointInfo   // the status of a checkpoint
	CheckpointPlan   = plan.CheckpointPlan   // the volumes that a checkpoint gets
	NextCheckpoint   = plan.NextCheckpoint   // the checkpoint that a project's next migration would get
	ListedCheckpoint = plan.ListedCheckpoint // a checkpoint among the backups of a volume
	SkippedVolume    = plan.SkippedVolume    // a volume that can have no checkpoint
)

// CheckpointRequest is the body of a request for a checkpoint.
type CheckpointRequest struct {
	// Modes has the backup.checkpoint of the volumes that have a backup in the file that is being applied.
	Modes map[string]string `json:"modes,omitempty"`
	// Methods has the appspec.Backup.Method of each volume in that file, or "" for one without a backup.
	Methods map[string]string `json:"methods,omitempty"`
	// Migrates is set if the apply runs a before command or a one-time service.
	Migrates bool `json:"migrates,omitempty"`
	// Commit and Services are those of the apply. They show whether it continues an interrupted one.
	Commit   string           `json:"commit,omitempty"`
	Services []string         `json:"services,omitempty"`
	Timeout  appspec.Duration `json:"timeout,omitempty"` // for the copies
	Dry      bool             `json:"dry,omitempty"`     // only plan
}

// BeginCheckpoint begins a checkpoint of a project, unless the plan has no volumes. Checkpoint shows its progress.
func (c *Client) BeginCheckpoint(ctx context.Context, project string,
	req CheckpointRequest) (p CheckpointPlan, err error) {
	return p, c.call(ctx, http.MethodPost, projectPath(project)+"/checkpoints", req, &p)
}

// Checkpoint describes a checkpoint. One that the cluster does not know counts as expired.
func (c *Client) Checkpoint(ctx context.Context, project string, id uint64) (info CheckpointInfo, err error) {
	err = c.call(ctx, http.MethodGet, fmt.Sprintf("%s/checkpoints/%d", projectPath(project), id), nil, &info)
	return info, err
}

// NextCheckpoints returns RepositoryStatus.Projects. Unlike the rest of that status, a scoped user may read it.
func (c *Client) NextCheckpoints(ctx context.Context) (list []NextCheckpoint, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/backup/projects", nil, &list)
	return list, err
}
