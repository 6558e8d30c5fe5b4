package api

import (
	"context"
	"net/http"
	"net/url"

	"orch/fsm/appspec"
)

// RehearsalRequest sets how long a rehearsal or an opened backup stays.
type RehearsalRequest struct {
	TTL appspec.Duration `json:"ttl"`
}

// PutRehearsal creates a rehearsal of a project without services, or sets how long it stays. RemovePreview removes it.
func (c *Client) PutRehearsal(ctx context.Context, parent, name string, ttl appspec.Duration) (p PreviewInfo,
	err error) {
	path := projectPath(parent) + "/rehearsals/" + url.PathEscape(name)
	err = c.call(ctx, http.MethodPost, path, RehearsalRequest{ttl}, &p)
	return p, err
}

// PreviewsAndRehearsals is Previews with the rehearsals.
func (c *Client) PreviewsAndRehearsals(ctx context.Context) (list []PreviewInfo, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/previews?rehearsals=1", nil, &list)
	return list, err
}

// RehearsedService is the response to RehearseService.
type RehearsedService struct {
	// Service is its name in the rehearsal. It is empty if the deployment would not run the service.
	Service   string   `json:"service,omitempty"`
	DependsOn []string `json:"depends_on,omitempty"`
}

// RehearseService adds a service to a rehearsal, given by its project, as Apply would deploy it. It is stopped.
func (c *Client) RehearseService(ctx context.Context, project string, s appspec.Spec,
	o ApplyOptions) (r RehearsedService, err error) {
	_, err = c.sendSpec(ctx, projectPath(project)+"/rehearsed-services", s, o, &r)
	return r, err
}
