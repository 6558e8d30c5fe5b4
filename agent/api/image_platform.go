package api

import (
	"context"
	"net/http"
)

// ImagePlatform is the response of GET /v1/images/platform.
type ImagePlatform struct {
	Platform string `json:"platform"`
}

// serveImagePlatform reports the platform that an image must be built for to be pushed.
func (s *Server) serveImagePlatform(w http.ResponseWriter, r *http.Request) {
	info, err := s.backend.ImageSource.Machine(r.Context(), nil)
	reply(w, ImagePlatform{info.Platform}, err)
}

// ImagePlatform returns the platform of the node's container engine, such as linux/arm64.
func (c *Client) ImagePlatform(ctx context.Context) (string, error) {
	var response ImagePlatform
	err := c.call(ctx, http.MethodGet, "/v1/images/platform", nil, &response)
	return response.Platform, err
}
