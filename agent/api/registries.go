package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// RegistryInfo describes a registry that the cluster has credentials for.
type RegistryInfo struct {
	Host  string    `json:"host"`
	User  string    `json:"user"`
	Since time.Time `json:"since"`
	By    string    `json:"by"`
}

// registryInfos lists the registries in a state, without their passwords.
func registryInfos(v *fsm.State) []RegistryInfo {
	out := []RegistryInfo{}
	for _, r := range v.Registries {
		out = append(out, RegistryInfo{r.Host, r.User, time.UnixMilli(r.Since).UTC(), r.By})
	}
	return out
}

func (s *Server) removeRegistry(w http.ResponseWriter, r *http.Request) {
	host := r.PathValue("host")
	if _, ok := s.view().Registry(host); !ok {
		writeError(w, fmt.Errorf("%w: not logged in to registry %q: run 'orchctl registry list' to list the registries", ErrBadRequest, host))
		return
	}
	s.proposeAndReply(w, r, fsm.RemoveRegistry{Host: host, By: s.callerName(r)})
}

func (s *Server) putRegistry(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Host     string `json:"host"`
		User     string `json:"user"`
		Password string `json:"password"`
	}

	err := readJSON(w, r, &body)
	if err == nil && (body.User == "" || body.Password == "") {
		err = fmt.Errorf("%w: a registry login requires a user and a password", ErrBadRequest)
	}

	var c fsm.PutRegistry
	if err == nil {
		c, err = s.backend.ImageResolver.Login(r.Context(), body.Host, body.User, body.Password)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c.By = s.callerName(r)
	s.proposeAndReply(w, r, c)
}

// Registries returns the registries that the cluster has credentials for.
func (c *Client) Registries(ctx context.Context) (list []RegistryInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/registries", nil, &list)
}

// PutRegistry stores the credentials that nodes use for a registry.
func (c *Client) PutRegistry(ctx context.Context, host, user, password string) error {
	return c.call(ctx, http.MethodPost, "/v1/registries", map[string]string{"host": host, "user": user, "password": password}, nil)
}

// RemoveRegistry deletes a registry's credentials.
func (c *Client) RemoveRegistry(ctx context.Context, host string) error {
	return c.call(ctx, http.MethodDelete, "/v1/registries/"+url.PathEscape(host), nil, nil)
}
