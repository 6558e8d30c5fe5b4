package server

import (
	"fmt"
	"io"
	"net/http"

	"orch/agent/api"
	"orch/fsm/appspec"
)

// Bundles may hold secrets, so only nodes can download them.
var bundleRoutes = []route{
	{"PUT /v1/bundles/{digest}", (*Server).putBundle, deploy, checkedByHandler, action("upload files")},
	{"POST /v1/bundles/{digest}", (*Server).replicateBundle, deploy, checkedByHandler, read("apply")},
	nodeRoute("POST /v1/node/bundles/{digest}", (*Server).fetchNodeBundle),
	nodeRoute("GET /v1/node/bundles/{digest}", (*Server).sendBundle),
}

// The values of replicate in [api.BundleStore.FetchBundle].
const (
	bundleToThisNode = false
	bundleToAllNodes = true
)

func (s *Server) replicateBundle(w http.ResponseWriter, r *http.Request) {
	s.fetchBundle(w, r, bundleToAllNodes)
}

func (s *Server) fetchNodeBundle(w http.ResponseWriter, r *http.Request) {
	s.fetchBundle(w, r, bundleToThisNode)
}

func bundleDigest(r *http.Request) (string, error) {
	digest := r.PathValue("digest")
	if !appspec.IsBundleDigest(digest) {
		return "", fmt.Errorf("%w: invalid digest %.80q: expected sha256: and 64 hexadecimal digits", api.ErrBadRequest, digest)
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
	var result api.BundleResponse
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
				api.ErrBadRequest, b.Target)
		}
	}
	return nil
}
