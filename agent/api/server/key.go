package server

import (
	"context"
	"crypto"
	"net/http"

	"orch/agent/api"
	"orch/fsm/appspec"
)

var keyRoutes = []route{
	{"GET /v1/trust", (*Server).getTrust, anyRole, denied, read("trust")},
	{"POST /v1/ca/rotate", (*Server).rotateCA, admin, denied, action("ca rotate")},
	{"POST /v1/gossip/rotate", (*Server).rotateGossip, admin, denied, action("gossip rotate")},
}

// KeyManager rotates the cluster's keys and seals secrets.
type KeyManager interface {
	// RotateCA starts a CA rotation, which the leader completes. key is the calling user's, who needs
	// a certificate from the new CA; it is nil on the Unix socket.
	RotateCA(ctx context.Context, by string, key crypto.PublicKey) (api.Rotated, error)
	// RotateGossip starts a gossip key rotation, which the leader completes.
	RotateGossip(ctx context.Context, by string) error
	// Seal encrypts the secret values of a spec, and verifies those that are already sealed.
	Seal(s appspec.Spec) (appspec.Spec, error)
}

func (s *Server) getTrust(w http.ResponseWriter, r *http.Request) {
	t, err := s.backend.Users.Trust(r.Context())
	reply(w, t, err)
}

func (s *Server) rotateCA(w http.ResponseWriter, r *http.Request) {
	var key crypto.PublicKey
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		key = r.TLS.PeerCertificates[0].PublicKey
	}
	var done api.Rotated
	err := s.commitWithFreshState(r.Context(), func(ctx context.Context) (err error) {
		done, err = s.backend.Keys.RotateCA(ctx, s.callerName(r), key)
		return err
	})
	reply(w, done, err)
}

func (s *Server) rotateGossip(w http.ResponseWriter, r *http.Request) {
	rotate := func(ctx context.Context) error { return s.backend.Keys.RotateGossip(ctx, s.callerName(r)) }
	reply(w, struct{}{}, s.commitWithFreshState(r.Context(), rotate))
}
