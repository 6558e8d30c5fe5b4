package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
)

// BundleStore keeps the content of the bundles that specs refer to.
type BundleStore interface {
	// PutBundle stores an archive on this node.
	PutBundle(digest string, archive io.Reader) error
	// OpenBundle returns this node's archive.
	OpenBundle(digest string) (io.ReadCloser, error)
	// FetchBundle makes this node get a bundle from the others, and reports whether any has it. With
	// replicate, every reachable node gets it, and it fails unless they are a majority.
	FetchBundle(ctx context.Context, digest string, replicate bool) (found bool, err error)
}

// BundleResponse reports whether a node or the cluster has a bundle.
type BundleResponse struct {
	Found bool `json:"found"`
}

// PutBundle uploads a bundle. It returns when a majority of the nodes has it.
func (c *Client) PutBundle(ctx context.Context, digest string, archive io.Reader) error {
	return c.upload(ctx, http.MethodPut, "/v1/bundles/"+url.PathEscape(digest), archive, nil)
}

// ReplicateBundle reports whether the cluster has a bundle. If so, a majority of the nodes has it
// on return.
func (c *Client) ReplicateBundle(ctx context.Context, digest string) (bool, error) {
	var result BundleResponse
	err := c.call(ctx, http.MethodPost, "/v1/bundles/"+url.PathEscape(digest), nil, &result)
	return result.Found, err
}

// FetchBundle makes the node get a bundle from the others, and reports whether it has it.
func (c *Client) FetchBundle(ctx context.Context, digest string) (bool, error) {
	var result BundleResponse
	err := c.call(ctx, http.MethodPost, "/v1/node/bundles/"+url.PathEscape(digest), nil, &result)
	return result.Found, err
}

// OpenBundle returns the node's archive of a bundle.
func (c *Client) OpenBundle(ctx context.Context, digest string) (io.ReadCloser, error) {
	return c.open(ctx, http.MethodGet, "/v1/node/bundles/"+url.PathEscape(digest), nil)
}
