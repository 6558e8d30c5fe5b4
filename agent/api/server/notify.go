package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

var notifyRoutes = []route{
	{"GET /v1/notify", withNotifier((*Server).listNotifyTargets), admin, denied, read("notify ls")},
	{"POST /v1/notify", withNotifier(withBody((*Server).addNotifyTarget)),
		admin, denied, action("notify add", "name")},
	{"DELETE /v1/notify/{name}", withNotifier((*Server).removeNotifyTarget), admin, denied, action("notify rm")},
	{"POST /v1/notify/{name}/test", withNotifier((*Server).testNotifyTarget), admin, denied, action("notify test")},
	nodeRoute("GET /v1/node/problems", withNotifier((*Server).nodeProblems)),
}

// Notifier is a node's part in notifications.
type Notifier interface {
	// PrepareTarget validates a request, and returns its sealed command and the plain signing secret.
	PrepareTarget(*fsm.State, api.NotifyRequest) (c fsm.AddNotifyTarget, signingSecret string, err error)
	TestTarget(context.Context, fsm.NotifyTarget) api.NotifyTestResult
	NodeProblems() api.NodeProblems
}

func withNotifier(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		if s.backend.Notifier == nil {
			http.NotFound(w, r)
			return
		}
		next(s, w, r)
	}
}

func (s *Server) nodeProblems(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, s.backend.Notifier.NodeProblems())
}

func (s *Server) listNotifyTargets(w http.ResponseWriter, _ *http.Request) {
	n, list := s.view().Notifications, []api.NotifyTargetInfo{}
	for _, t := range n.Targets {
		info := api.NotifyTargetInfo{Name: t.Name, Format: t.Format, Waiting: len(n.Undelivered(t)), Dropped: t.Dropped}
		info.DeliveredAt = api.TimeOf(t.DeliveredAt)
		if t.Failure.Count > 0 {
			info.Error, info.FailingSince = t.Failure.Reason, time.UnixMilli(t.Failure.Since).UTC()
		}
		list = append(list, info)
	}
	writeJSON(w, http.StatusOK, list)
}

func (s *Server) addNotifyTarget(w http.ResponseWriter, r *http.Request, request api.NotifyRequest) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	c, secret, err := s.backend.Notifier.PrepareTarget(s.view(), request)
	c.By = s.callerName(r)
	if err == nil {
		err = s.commitCommand(r.Context(), idempotent, c)
	}
	reply(w, api.AddedNotifyTarget{Name: c.Name, Format: c.Format, SigningSecret: secret}, err)
}

// requestedNotifyTarget writes an error if there is no such target. It does not quote the name,
// because users may give the URL instead.
func (s *Server) requestedNotifyTarget(w http.ResponseWriter, r *http.Request) (fsm.NotifyTarget, bool) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return fsm.NotifyTarget{}, false
	}

	t, ok := s.view().Notifications.Target(r.PathValue("name"))
	if !ok {
		writeError(w, fmt.Errorf("%w: no notification target has this name: 'orchctl notify ls' lists the names", api.ErrBadRequest))
	}
	return t, ok
}

func (s *Server) removeNotifyTarget(w http.ResponseWriter, r *http.Request) {
	if t, ok := s.requestedNotifyTarget(w, r); ok {
		s.proposeAndReply(w, r, fsm.RemoveNotifyTarget{Name: t.Name, By: s.callerName(r)})
	}
}

// testNotifyTarget also ends the backoff of a target that works again.
func (s *Server) testNotifyTarget(w http.ResponseWriter, r *http.Request) {
	t, ok := s.requestedNotifyTarget(w, r)
	if !ok {
		return
	}
	result := s.backend.Notifier.TestTarget(r.Context(), t)
	if result.Error == "" && t.Failure.Count > 0 {
		c := fsm.ReportDelivery{Name: t.Name, Created: t.Created, By: s.callerName(r)}
		if err := s.commitCommand(r.Context(), idempotent, c); err != nil {
			s.log.Warn("failed to record that a notification target works again", "target", t.Name, "reason", err)
		}
	}
	writeJSON(w, http.StatusOK, result)
}
