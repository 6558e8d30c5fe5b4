package api

import (
	"context"
	"net/http"
	"strconv"

	"orch/fsm/appspec"
)

// PreviewDataRequest asks for a copy of the parent's data for the volumes that a preview lacks.
type PreviewDataRequest struct {
	// Services are the preview's specs. Only their volumes and nodes count.
	Services []appspec.Spec `json:"services"`
}

// PreviewDataResponse says what becomes of each volume.
type PreviewDataResponse struct {
	// Copying are the keys that get a copy. Notes explain the other volumes.
	Copying []string `json:"copying,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// After is an index from which the state has the request.
	After uint64 `json:"after"`
}

// PreviewDataProgress is the progress of a PreviewDataRequest.
type PreviewDataProgress struct {
	// Pending says what is going on, and Error what has failed. Both are empty after a success.
	Pending string `json:"pending,omitempty"`
	Error   string `json:"error,omitempty"`
	// Volumes maps the keys of the preview's volumes to their nodes, if they have one.
	Volumes map[string]string `json:"volumes,omitempty"`
}

// CopyPreviewData begins to copy the parent's data into a preview, given by its project. It returns when
// the parent's volumes have been measured, which reads all their inodes.
func (c *Client) CopyPreviewData(ctx context.Context, project string, r PreviewDataRequest) (response PreviewDataResponse, err error) {
	err = c.volumeCall(ctx, http.MethodPost, projectPath(project)+"/data", r, &response)
	return response, err
}

// PreviewDataProgress returns the progress of the request with that PreviewDataResponse.After.
func (c *Client) PreviewDataProgress(ctx context.Context, project string, after uint64) (p PreviewDataProgress, err error) {
	err = c.volumeCall(ctx, http.MethodGet, projectPath(project)+"/data?after="+strconv.FormatUint(after, 10), nil, &p)
	return p, err
}
