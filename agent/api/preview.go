package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"orch/fsm/appspec"
)

// PreviewChange changes the settings for a project's previews. A nil field keeps its value.
type PreviewChange struct {
	Domain         *string   `json:"domain,omitempty"`
	Data           *bool     `json:"data,omitempty"`
	SharedDatabase *bool     `json:"shared_database,omitempty"`
	Allow          *[]string `json:"allow,omitempty"`
	// BasicAuth maps user names to bcrypt hashes. The node seals them.
	BasicAuth  *map[string]string `json:"basic_auth,omitempty"`
	Max        *int               `json:"max,omitempty"`
	SleepAfter *appspec.Duration  `json:"sleep_after,omitempty"`
}

// PreviewRequest creates a preview, or extends its life.
type PreviewRequest struct {
	// TTL is its life from now on; 0 means fsm.DefaultPreviewTTL.
	TTL appspec.Duration `json:"ttl,omitzero"`
	// WithData only checks that the parent allows a copy of its volumes.
	WithData bool `json:"with_data,omitempty"`
	// DryRun returns what the preview would be, and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
}

// PreviewInfo describes a preview.
type PreviewInfo struct {
	Name    string `json:"name"`
	Parent  string `json:"parent"`
	Project string `json:"project"`
	// State is StateRemoving, StateSleeping, or the worst state of its services. Cause may explain it.
	State State  `json:"state"`
	Cause string `json:"cause,omitempty"`
	// Domain is what fsm.Preview.Host needs.
	Domain string `json:"domain"`
	// URL is that of the main web service, whether or not one has been applied. It begins with
	// https if the cluster has ACME or a certificate for it.
	URL string `json:"url"`
	// URLs has the web services that it has now, by their names in the file.
	URLs     map[string]string `json:"urls,omitempty"`
	WithData bool              `json:"with_data,omitempty"`
	LastUsed time.Time         `json:"last_used,omitzero"`
	Expires  time.Time         `json:"expires"`
	// New is set in the response to the request that created it, or would have.
	New bool `json:"new,omitempty"`
	// TasksWithoutEntrypoint is set by PutPreview. It has the parent's services whose before and jobs run without an
	// entrypoint, by their names in the file. A user who is scoped to previews cannot read the parent's specs.
	TasksWithoutEntrypoint []string `json:"tasks_without_entrypoint,omitempty"`
}

func previewPath(parent, name string) string {
	return projectPath(parent) + "/previews/" + url.PathEscape(name)
}

// Previews lists the previews by parent and name.
func (c *Client) Previews(ctx context.Context) (list []PreviewInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/previews", nil, &list)
}

// PutPreview creates a preview without services, or extends its life and wakes it.
func (c *Client) PutPreview(ctx context.Context, parent, name string, r PreviewRequest) (p PreviewInfo, err error) {
	return p, c.call(ctx, http.MethodPost, previewPath(parent, name), r, &p)
}

// RemovePreview begins to remove a preview. It is gone when Previews no longer lists it.
func (c *Client) RemovePreview(ctx context.Context, parent, name string) error {
	return c.call(ctx, http.MethodDelete, previewPath(parent, name), nil, nil)
}
