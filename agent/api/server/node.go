package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

var nodeRoutes = []route{
	{"POST /v1/nodes/{id}/drain", (*Server).drainNode, admin, denied, action("node drain")},
	{"POST /v1/nodes/{id}/undrain", (*Server).undrainNode, admin, denied, action("node undrain")},
	{"DELETE /v1/nodes/{id}", (*Server).removeNode, admin, denied, action("node rm")},
	{"GET /v1/nodes", (*Server).nodes, anyRole, filtered, read("node ls")},
	{"GET /v1/node/report", (*Server).report, anyRole, filtered, read("status")},
	{"POST /v1/nodes/{id}/labels", withBody((*Server).labelNode), admin, denied, action("label")},
	nodeRoute("POST /v1/node/locate", withBody((*Server).locateNode)),
}

// NodeManager takes nodes out of service.
type NodeManager interface {
	// Leave makes this node leave the cluster.
	Leave(ctx context.Context, by string) error
	// RemoveNode removes a lost node from the cluster. With force it also removes a live one.
	RemoveNode(ctx context.Context, id string, force bool, by string) error
	// DrainNode moves all containers off a node and keeps new ones away. Until the deadline, each
	// waits for a stand-in.
	DrainNode(ctx context.Context, id string, within time.Duration, by string) error
}

func (s *Server) nodes(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, api.DisplayStatus(s.backend.Status.Status(r.Context())).Nodes)
}

// report serves this node's own state. With committed=1 the node must be the leader, and first
// applies all committed entries, which a new leader may not have done yet.
func (s *Server) report(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("committed") != "1" {
		writeJSON(w, http.StatusOK, s.backend.Status.Report())
		return
	}
	v, err := s.backend.State.LeaderView(r.Context())
	if err != nil {
		writeError(w, err)
		return
	}
	report := s.backend.Status.Report() // after the wait, because it contains the current time
	report.AppliedIndex = v.Applied
	writeJSON(w, http.StatusOK, report)
}

func (s *Server) labelNode(w http.ResponseWriter, r *http.Request, l api.Labels) {
	for k, v := range l.Set {
		if !appspec.ValidLabel(k, v) {
			writeError(w, fmt.Errorf("%w: invalid label %s=%s: key and value must be at most 63 letters and digits, with . _ / - allowed in between, for example disk=ssd",
				api.ErrBadRequest, k, v))
			return
		}
	}
	s.proposeAndReply(w, r, fsm.LabelNode{ID: r.PathValue("id"), Set: l.Set, Drop: l.Drop, By: s.callerName(r)})
}

// maxDrainDeadline is the longest that a drain may take: a day of maintenance.
const maxDrainDeadline = 24 * time.Hour

func (s *Server) drainNode(w http.ResponseWriter, r *http.Request) {
	var body api.DrainRequest
	err := readJSON(w, r, &body)
	within := time.Duration(body.DeadlineMS) * time.Millisecond
	if err == nil && (body.DeadlineMS < 1 || within > maxDrainDeadline) {
		err = fmt.Errorf("%w: invalid deadline %s: expected 1ms to %s, for example 10m", api.ErrBadRequest, appspec.FormatDuration(within), appspec.FormatDuration(maxDrainDeadline))
	}

	id := r.PathValue("id")
	abandon := fsm.DrainNode{ID: id, AbandonData: true, By: s.callerName(r)}
	if err == nil && body.AbandonData {
		err = s.backend.Upgrader.CheckSupported(r.Context(), abandon)
	}

	// A leaving node is already being drained; it only needs permission to abandon data.
	if n, _ := s.view().Node(id); err == nil && !(body.AbandonData && n.LeaveRequested()) {
		s.refreshAllImages(r.Context())
		err = s.commit(r.Context(), idempotent, func(ctx context.Context, _ bool) error {
			return s.backend.Nodes.DrainNode(ctx, id, within, s.callerName(r))
		})
	}
	if err != nil || !body.AbandonData {
		reply(w, struct{}{}, err)
		return
	}

	v := s.view()
	n, _ := v.Node(id)
	abandon.Deadline = max(n.DrainDeadline, v.Stamp+body.DeadlineMS)
	s.proposeAndReply(w, r, abandon)
}

func (s *Server) undrainNode(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	if n, _ := s.view().Node(id); n.LeaveRequested() {
		reply(w, struct{}{}, fmt.Errorf("%w: cannot undrain node %s because it is leaving the cluster: join it again after it has left",
			api.ErrBadRequest, id))
		return
	}
	s.proposeAndReply(w, r, fsm.DrainNode{ID: id, By: s.callerName(r)})
}

// forceRemoveTimeout limits a forced removal, which may have to check the quorum (1 s, twice),
// transfer leadership (3 s), remove a voter, commit, and wait for confirmation (1 s). If it is
// interrupted after removing the voter, either the leader's node reconciler adds the voter back or
// a repeated command completes the removal.
const forceRemoveTimeout = 12 * time.Second

func (s *Server) removeNode(w http.ResponseWriter, r *http.Request) {
	force, limit := r.URL.Query().Get("force") == "1", writeTimeout
	if force {
		limit = forceRemoveTimeout
	}
	s.replyRevocation(w, r, retryFor(r.Context(), limit, idempotent, func(ctx context.Context, maybeApplied bool) error {
		err := s.retryIfStale(ctx, func() error { return s.backend.Nodes.RemoveNode(ctx, r.PathValue("id"), force, s.callerName(r)) })
		switch {
		case maybeApplied && errors.Is(err, fsm.ErrNoSuchNode):
			return nil // the previous attempt succeeded
		case maybeApplied && errors.Is(err, fsm.ErrStale):
			return unknownDespite(err) // the previous attempt may have succeeded without being visible here yet
		}
		return err
	}))
}

// Locator lets nodes find each other after their addresses have changed.
type Locator interface {
	Locate(caller string, req api.LocateRequest) (api.Location, error)
}

func (s *Server) locateNode(w http.ResponseWriter, r *http.Request, req api.LocateRequest) {
	if s.backend.Locator == nil {
		writeError(w, errors.ErrUnsupported)
		return
	}
	location, err := s.backend.Locator.Locate(s.identify(r).Node, req)
	reply(w, location, err)
}
