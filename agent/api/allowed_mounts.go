package api

import (
	"context"
	"net/http"
)

// AllowedMounts has the host paths that each node allows with --allow-mount, by node ID.
type AllowedMounts map[string][]string

// MountLister reports which host paths containers may mount.
type MountLister interface {
	// AllowedMounts returns this node's paths, and unless local is set those of the nodes that
	// respond.
	AllowedMounts(ctx context.Context, local bool) AllowedMounts
}

var mountRoutes = []route{
	{"GET /v1/allowed-mounts", (*Server).allowedMounts, deployOrNode, denied, read("apply")},
}

func (s *Server) allowedMounts(w http.ResponseWriter, r *http.Request) {
	local, err := queryInt(r, "local")
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, s.backend.Mounts.AllowedMounts(r.Context(), local == 1))
}

// AllowedMounts returns the host paths that the nodes allow; with local, only those of this node.
func (c *Client) AllowedMounts(ctx context.Context, local bool) (AllowedMounts, error) {
	var allowed AllowedMounts
	err := c.call(ctx, http.MethodGet, "/v1/allowed-mounts?local="+queryFlag(local), nil, &allowed)
	return allowed, err
}
