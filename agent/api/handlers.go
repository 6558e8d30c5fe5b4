package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"orch/fsm"
)

// HealthHandler serves the unauthenticated health endpoints: /-/healthy reports that orchd is
// running, and /-/ready that this node should receive requests.
func HealthHandler(node interface{ Ready() error }) http.Handler {
	m := http.NewServeMux()
	m.HandleFunc("GET /-/healthy", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, struct{}{}) })
	m.HandleFunc("GET /-/ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.Ready(); err != nil {
			writeJSON(w, http.StatusServiceUnavailable, map[string]*Error{"error": {"not_ready", err.Error()}})
			return
		}
		writeJSON(w, http.StatusOK, struct{}{})
	})
	return m
}

var statusRoutes = []route{
	{"GET /v1/overview", (*Server).overview, anyRole, filtered, read("overview")},
	{"GET /v1/ps", (*Server).ps, anyRole, filtered, read("ps")},
	{"GET /v1/status", (*Server).status, anyRole, filtered, read("status")},
	{"GET /v1/nodes", (*Server).nodes, anyRole, filtered, read("node ls")},
	{"GET /v1/node/report", (*Server).report, anyRole, filtered, read("status")},
	{"GET /v1/events", (*Server).events, anyRole, filtered, read("events")},
}

func (s *Server) status(w http.ResponseWriter, r *http.Request) {
	status := DisplayStatus(s.backend.Status.Status(r.Context()))
	status = filterOf(r, s.view()).status(status)
	expiring := s.bundleNotes(r)
	status.CodedNotes = append(fsm.NewNotes("bundle-expires", nil, expiring...), status.CodedNotes...)
	status.Notes = append(expiring, status.Notes...)
	writeJSON(w, http.StatusOK, status)
}

func (s *Server) nodes(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, DisplayStatus(s.backend.Status.Status(r.Context())).Nodes)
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

// events writes one JSON object per line. With follow=1 it continues until the client disconnects.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	since, err := queryInt(r, "since")
	if err != nil {
		writeError(w, err)
		return
	}

	changed, unsubscribe := s.backend.State.Subscribe()
	defer unsubscribe()

	w.Header().Set("Content-Type", "application/x-ndjson")
	last := uint64(since)
	enc := json.NewEncoder(w)
	flush := http.NewResponseController(w)
	for {
		next := last
		v := s.view()
		filter := filterOf(r, v)
		for _, e := range v.Events {
			if e.Index <= last || filter.hidesEvent(e) {
				continue
			}
			next = e.Index
			if err := enc.Encode(toEvent(v, e)); err != nil {
				return
			}
		}

		last = next
		if err := flush.Flush(); err != nil || r.URL.Query().Get("follow") != "1" {
			return
		}

		select {
		case <-r.Context().Done():
			return
		case <-changed:
		}
	}
}

var logRoutes = []route{
	{"GET /v1/logs", guardingLogs((*Server).logs), anyRole, serviceInQuery, read("logs")},
	{"GET /v1/last-words", guardingLogs((*Server).crashLogs), anyRole, serviceInQuery, read("logs --previous")},
	{"GET /v1/logs/search", guardingLogs((*Server).searchLogs), anyRole, checkedByHandler, read("logs")},
	{"GET /v1/requests", (*Server).searchRequests, anyRole, checkedByHandler, read("requests")},
	nodeRoute("GET /v1/node/logs", (*Server).searchNodeLogs),
}

// logs streams plain text in the form "acts/3 | line".
func (s *Server) logs(w http.ResponseWriter, r *http.Request) {
	q, err := logQuery(r)
	if err == nil {
		err = checkLogSource(s.view(), q)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err := s.backend.Logs.Logs(r.Context(), q, &flushWriter{w, http.NewResponseController(w)}); err != nil && r.Context().Err() == nil {
		fmt.Fprintf(w, "orchd: log stream of %s failed: %v\n", q.Service, err)
	}
}

// checkLogSource refuses a query that nothing can match. One that follows may wait for a container.
func checkLogSource(v *fsm.State, q LogQuery) error {
	if _, ok := v.Service(q.Service); !ok {
		return fmt.Errorf("%w: %q", fsm.ErrNoSuchService, q.Service)
	}
	needsContainer := q.Number != 0 && !q.Follow && !q.Local && !q.Before
	hasNumber := func(row fsm.Container) bool { return row.Number == q.Number }
	if !needsContainer || slices.ContainsFunc(v.RowsWithFinished(q.Service), hasNumber) {
		return nil
	}
	return fmt.Errorf("%w: service %s has no container %d: see 'orchctl ps %[2]s', or add --previous for one that has crashed",
		fsm.ErrOutOfRange, q.Service, q.Number)
}

func logQuery(r *http.Request) (LogQuery, error) {
	set := func(name string) bool { return r.URL.Query().Get(name) == "1" }
	q := LogQuery{Service: r.URL.Query().Get("service"), Follow: set("follow"), Local: set("local"), Times: set("times"),
		Before: set("before"), Redact: set("redact")}
	var errs [3]error
	var since int
	q.Number, errs[0] = queryInt(r, "number")
	q.Tail, errs[1] = queryInt(r, "tail")
	if since, errs[2] = queryInt(r, "since"); since > 0 {
		q.Since = time.UnixMilli(int64(since))
	}
	return q, errors.Join(errs[:]...)
}

// crashLogs serves the saved output of a service's dead containers, even if the service has been
// deleted.
func (s *Server) crashLogs(w http.ResponseWriter, r *http.Request) {
	q, err := logQuery(r)
	if err != nil {
		writeError(w, err)
		return
	}
	logs, err := s.backend.Logs.CrashLogs(r.Context(), q)
	for i, l := range logs {
		logs[i].How = DisplayRowReason(l.How)
	}
	reply(w, s.ownCrashLogs(logs), err)
}

// flushWriter flushes after every write.
type flushWriter struct {
	http.ResponseWriter
	c *http.ResponseController
}

func (f *flushWriter) Write(p []byte) (int, error) {
	n, err := f.ResponseWriter.Write(p)
	if err == nil {
		err = f.c.Flush()
	}
	return n, err
}

var clusterRoutes = []route{
	{"POST /v1/init", (*Server).initCluster, admin, denied, action("init")},
	{"POST /v1/join", (*Server).join, admin, denied, action("join")},
	{"POST /v1/leave", (*Server).leave, admin, denied, action("leave")},
	{"POST /v1/transfer", (*Server).transfer, adminOrNode, denied, action("transfer", "to")},
	{"POST /v1/upgrade", (*Server).finishUpgrade, admin, denied, action("upgrade --finish")},
	nodeRoute("DELETE /v1/node/votes/{id}", (*Server).takeVote),
	nodeRoute("POST /v1/propose", (*Server).propose),
	nodeRoute("GET /v1/node/table", (*Server).getState),
	nodeRoute("POST /v1/node/probe", withBody((*Server).probe)),
	nodeRoute("POST /v1/suspect", withBody((*Server).suspect)),
}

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
	ctx, cancel := context.WithTimeout(r.Context(), joinTimeout)
	defer cancel()
	a, err := s.backend.Joiner.Join(ctx, body.Addr, body.Token)
	reply(w, a, err)
}

func reply(w http.ResponseWriter, body any, err error) {
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, body)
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
	ctx := WithHop(r)
	if HopCount(ctx) > 1 { // the forwarding node does the retrying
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

func (s *Server) probe(w http.ResponseWriter, r *http.Request, ref RowRef) {
	result, err := s.backend.Prober.Probe(r.Context(), ref)
	reply(w, result, err)
}

func (s *Server) suspect(w http.ResponseWriter, r *http.Request, ref RowRef) {
	s.backend.Prober.Suspect(ref)
	writeJSON(w, http.StatusOK, struct{}{})
}
