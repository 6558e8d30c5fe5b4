package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"orch/fsm/appspec"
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

// The values of replicate in [BundleStore.FetchBundle].
const (
	bundleToThisNode = false
	bundleToAllNodes = true
)

// BundleResponse reports whether a node or the cluster has a bundle.
type BundleResponse struct {
	Found bool `json:"found"`
}

// Bundles may hold secrets, so only nodes can download them.
var bundleRoutes = []route{
	{"PUT /v1/bundles/{digest}", (*Server).putBundle, deploy, checkedByHandler, action("upload files")},
	{"POST /v1/bundles/{digest}", (*Server).replicateBundle, deploy, checkedByHandler, read("apply")},
	nodeRoute("POST /v1/node/bundles/{digest}", (*Server).fetchNodeBundle),
	nodeRoute("GET /v1/node/bundles/{digest}", (*Server).sendBundle),
}

func (s *Server) replicateBundle(w http.ResponseWriter, r *http.Request) {
	s.fetchBundle(w, r, bundleToAllNodes)
}

func (s *Server) fetchNodeBundle(w http.ResponseWriter, r *http.Request) {
	s.fetchBundle(w, r, bundleToThisNode)
}

func bundleDigest(r *http.Request) (string, error) {
	digest := r.PathValue("digest")
	if !appspec.IsBundleDigest(digest) {
		return "", fmt.Errorf("%w: invalid digest %.80q: expected sha256: and 64 hexadecimal digits", ErrBadRequest, digest)
	}
	return digest, nil
}

func (s *Server) putBundle(w http.ResponseWriter, r *http.Request) {
	digest, err := bundleDigest(r)
	if err == nil {
		body, done := uploadBody(w, r)
		defer done()
		err = s.backend.Bundles.PutBundle(digest, body)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	if s.scope != nil {
		s.uploads.add(bundleUpload{s.callerName(r), digest})
	}
	s.fetchBundle(w, r, bundleToAllNodes)
}

func (s *Server) fetchBundle(w http.ResponseWriter, r *http.Request, replicate bool) {
	var result BundleResponse
	digest, err := bundleDigest(r)
	if err == nil && s.mayMountBundle(r, digest) {
		result.Found, err = s.backend.Bundles.FetchBundle(r.Context(), digest, replicate)
	}
	reply(w, result, err)
}

func (s *Server) sendBundle(w http.ResponseWriter, r *http.Request) {
	var archive io.ReadCloser
	digest, err := bundleDigest(r)
	if err == nil {
		archive, err = s.backend.Bundles.OpenBundle(digest)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	defer archive.Close()
	w.Header().Set("Content-Type", "application/x-tar")
	io.Copy(w, archive) // the receiver checks the digest
}

// checkBundles refuses a spec whose containers could not start because a bundle is missing.
func (s *Server) checkBundles(r *http.Request, spec appspec.Spec) error {
	if s.view().AtLevel() < appspec.ComposeLevel {
		return nil // the proposal is refused for its level
	}
	for _, b := range spec.Bundles {
		found, err := s.backend.Bundles.FetchBundle(r.Context(), b.Digest, bundleToThisNode)
		if err != nil {
			return err
		}
		if !found || !s.mayMountBundle(r, b.Digest) {
			return fmt.Errorf("%w: no reachable node has the content for %s: apply the Compose file that mounts it, which uploads it",
				ErrBadRequest, b.Target)
		}
	}
	return nil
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
