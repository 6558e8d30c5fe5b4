package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm/appspec"
)

var clusterRoutes = []route{
	// The caller has only a join token, which the handler checks.
	{"POST /v1/admit", (*Server).admit, anonymous, noScopeRule, action("admit node", "node.id")},
	{"GET /v1/token", (*Server).getToken, admin, denied, action("token show")},
	{"POST /v1/token", (*Server).newToken, admin, denied, action("token rotate")},
	{"POST /v1/init", (*Server).initCluster, admin, denied, action("init")},
	{"POST /v1/join", (*Server).join, admin, denied, action("join")},
	{"POST /v1/leave", (*Server).leave, admin, denied, action("leave")},
	{"POST /v1/transfer", (*Server).transfer, adminOrNode, denied, action("transfer", "to")},
	nodeRoute("DELETE /v1/node/votes/{id}", (*Server).takeVote),
}

// Joiner makes this node a member of a new or existing cluster.
type Joiner interface {
	Init(ctx context.Context, by string) (api.Admission, error)
	Join(ctx context.Context, addr, token string) (api.Admission, error)
}

// Admitter admits new nodes and manages the join token.
type Admitter interface {
	// BeginAttempt counts a join attempt from an address, and refuses it after too many failures. The
	// caller must report the result to done; a nil error does not count against the address.
	BeginAttempt(from string) (done func(error), err error)
	// Admit admits a node whose connection presented key.
	Admit(ctx context.Context, r api.AdmitRequest, key string) (api.Admitted, error)
	JoinToken(ctx context.Context) (api.JoinToken, error)
	// NewJoinToken replaces the join token.
	NewJoinToken(ctx context.Context, o api.TokenRequest, by string) (api.JoinToken, error)
}

// QuorumManager changes the Raft leader and voters.
type QuorumManager interface {
	// Transfer transfers leadership. by is empty if another node forwarded the request.
	Transfer(ctx context.Context, to, by string) error
	// RemoveVoter removes a rejoining node from the Raft configuration. It fails on a follower.
	RemoveVoter(ctx context.Context, id string) error
}

const (
	// joinTimeout bounds init, which waits for its first commit, and a join without wait_ms.
	joinTimeout = 20 * time.Second
	maxJoinWait = time.Hour
)

func (s *Server) initCluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), joinTimeout)
	defer cancel()
	a, err := s.backend.Joiner.Init(ctx, s.callerName(r))
	reply(w, a, err)
}

func (s *Server) join(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Addr  string `json:"addr"`
		Token string `json:"token"`
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	waitMS, err := queryInt(r, "wait_ms")
	if err != nil {
		writeError(w, err)
		return
	}

	wait := time.Duration(min(int64(waitMS), maxJoinWait.Milliseconds())) * time.Millisecond
	ctx, cancel := context.WithTimeout(r.Context(), cmp.Or(wait, joinTimeout))
	defer cancel()
	a, err := s.backend.Joiner.Join(ctx, body.Addr, body.Token)
	reply(w, a, err)
}

// maxAdmitBody limits an unauthenticated request body, in bytes. A node record and a certificate
// request take less than a thousand.
const maxAdmitBody = 16 << 10

// rateLimitDelay delays the response to a rate-limited address, which limits each connection to 20
// requests per second. A node keeps at most 512 connections.
const rateLimitDelay = 50 * time.Millisecond

func (s *Server) admit(w http.ResponseWriter, r *http.Request) {
	done, err := s.backend.Admitter.BeginAttempt(r.RemoteAddr) // before reading the body
	if err != nil {
		select { // slow down floods
		case <-time.After(rateLimitDelay):
		case <-r.Context().Done():
		}
		writeError(w, err)
		return
	}
	defer func() { done(err) }()

	var q api.AdmitRequest
	r.Body = http.MaxBytesReader(w, r.Body, maxAdmitBody)

	if err = readJSON(w, r, &q); err != nil {
		writeError(w, err)
		return
	}
	if q.Level, err = queryInt(r, "level"); err != nil {
		writeError(w, err)
		return
	}

	q.Level = max(1, q.Level)
	var a api.Admitted
	err = retry(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		a, err = s.backend.Admitter.Admit(ctx, q, s.identify(r).Key)
		return err
	})
	reply(w, a, err)
}

func (s *Server) getToken(w http.ResponseWriter, r *http.Request) {
	t, err := s.backend.Admitter.JoinToken(r.Context())
	reply(w, t, err)
}

// Limits of join tokens.
const (
	maxTokenTTL  = 30 * 24 * time.Hour
	maxTokenUses = 1000
)

func (s *Server) newToken(w http.ResponseWriter, r *http.Request) {
	var o api.TokenRequest
	err := readJSON(w, r, &o)

	ttl := time.Duration(o.TTLMS) * time.Millisecond
	switch {
	case err != nil:
	case ttl < time.Second || ttl > maxTokenTTL:
		err = fmt.Errorf("%w: invalid ttl %s: expected 1s to %s, for example 1h", api.ErrBadRequest, appspec.FormatDuration(ttl), appspec.FormatDuration(maxTokenTTL))
	case o.Uses < 1 || o.Uses > maxTokenUses:
		err = fmt.Errorf("%w: invalid number of uses %d: expected 1 to %d", api.ErrBadRequest, o.Uses, maxTokenUses)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	var t api.JoinToken
	err = s.commit(r.Context(), idempotent, func(ctx context.Context, _ bool) (err error) {
		t, err = s.backend.Admitter.NewJoinToken(ctx, o, s.callerName(r))
		return err
	})
	reply(w, t, err)
}

func (s *Server) leave(w http.ResponseWriter, r *http.Request) {
	s.refreshAllImages(r.Context())
	reply(w, struct{}{}, s.commitWithFreshState(r.Context(), func(ctx context.Context) error { return s.backend.Nodes.Leave(ctx, s.callerName(r)) }))
}

func (s *Server) transfer(w http.ResponseWriter, r *http.Request) {
	var body struct {
		To string `json:"to"`
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	ctx := api.WithHop(r)
	if api.HopCount(ctx) > 1 { // the forwarding node does the retrying
		reply(w, struct{}{}, s.backend.Quorum.Transfer(ctx, body.To, ""))
		return
	}
	reply(w, struct{}{}, retry(ctx, notIdempotent, func(ctx context.Context, _ bool) error {
		return s.backend.Quorum.Transfer(ctx, body.To, s.callerName(r))
	}))
}

func (s *Server) takeVote(w http.ResponseWriter, r *http.Request) {
	reply(w, struct{}{}, s.backend.Quorum.RemoveVoter(r.Context(), r.PathValue("id")))
}
