package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

var logRoutes = []route{
	{"GET /v1/logs", guardingLogs((*Server).logs), anyRole, serviceInQuery, read("logs")},
	{"GET /v1/last-words", guardingLogs((*Server).crashLogs), anyRole, serviceInQuery, read("logs --previous")},
	{"GET /v1/logs/search", guardingLogs((*Server).searchLogs), anyRole, checkedByHandler, read("logs")},
	nodeRoute("GET /v1/node/logs", (*Server).searchNodeLogs),
}

// LogReader reads the output of containers.
type LogReader interface {
	Logs(ctx context.Context, q api.LogQuery, w io.Writer) error
	// CrashLogs returns the crash logs of dead containers.
	CrashLogs(ctx context.Context, q api.LogQuery) ([]api.CrashLog, error)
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
	body := newBatchWriter(w)
	defer body.Flush() // fails only if the client has disconnected

	out := &maskingWriter{to: body, mask: s.secretMask(r), service: q.Service}
	err = s.backend.Logs.Logs(r.Context(), q, out)
	if err := cmp.Or(err, out.flush()); err != nil && r.Context().Err() == nil {
		fmt.Fprintf(body, "orchd: log stream of %s failed: %v\n", q.Service, err)
	}
}

// checkLogSource refuses a query that nothing can match. One that follows may wait for a container.
func checkLogSource(v *fsm.State, q api.LogQuery) error {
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

func logQuery(r *http.Request) (api.LogQuery, error) {
	set := func(name string) bool { return r.URL.Query().Get(name) == "1" }
	q := api.LogQuery{Service: r.URL.Query().Get("service"), Follow: set("follow"), Local: set("local"), Times: set("times"),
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
	mask := s.secretMask(r)
	for i, l := range logs {
		logs[i].Text = mask.Hide(l.Service, l.Text)
		logs[i].How = api.DisplayRowReason(l.How)
	}
	reply(w, s.ownCrashLogs(logs), err)
}

// LogSearcher reads the output of running and removed containers.
type LogSearcher interface {
	// SearchLogs emits the lines of all nodes, oldest first. Unless projects is nil, it reads only theirs.
	SearchLogs(ctx context.Context, q api.LogSearch, projects []string, emit func(api.LogEntry) error) error
	// SearchNodeLogs does the same for this node.
	SearchNodeLogs(ctx context.Context, q api.LogSearch, projects []string, emit func(api.LogEntry) error) error
}

// logKind is what a search reads.
type logKind int

const (
	containerLogs logKind = iota
	requestLogs
)

func readLogSearch(r *http.Request, kind logKind) (q api.LogSearch, err error) {
	v := r.URL.Query()
	q = api.LogSearch{Sources: distinct(v["source"]), Project: v.Get("project"), Grep: v.Get("grep"),
		Follow: v.Get("follow") == "1", Masked: v.Get("masked") == "1"}
	q.Requests = kind == requestLogs
	var errs [3]error
	q.Tail, errs[0] = queryInt(r, "tail")
	q.Since, errs[1] = queryTime(r, "since")
	q.Until, errs[2] = queryTime(r, "until")
	return q, cmp.Or(errors.Join(errs[:]...), q.Validate())
}

// streamLogEntries is streamJSON, in the compact format if the client asks for that.
func streamLogEntries(w http.ResponseWriter, r *http.Request, produce func(emit func(api.LogEntry) error) error) {
	if r.URL.Query().Get("compact") != "1" {
		streamJSON(w, produce)
		return
	}

	newEncoder := func(w io.Writer) func(api.LogEntry) error { return api.NewLogEncoder(w).Encode }
	streamItems(w, api.CompactLogsType, newEncoder, produce)
}

func (s *Server) searchLogs(w http.ResponseWriter, r *http.Request) {
	q, err := readLogSearch(r, containerLogs)
	if v := s.view(); err == nil && (v.AtLevel() < fsm.ProjectLevel || s.backend.LogSearch == nil) {
		err = levelError(v, "kept logs", fsm.ProjectLevel)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	mask := s.secretMask(r)
	q.Masked = mask != nil
	streamLogEntries(w, r, func(emit func(api.LogEntry) error) error {
		return s.searchLogsInScope(r.Context(), q, func(e api.LogEntry) error {
			if e.Notice == "" {
				e.Line = mask.Hide(e.Service, e.Line)
			}
			return emit(e)
		})
	})
}

func (s *Server) searchNodeLogs(w http.ResponseWriter, r *http.Request) {
	kind := containerLogs
	if r.URL.Query().Get("requests") == "1" {
		kind = requestLogs
	}
	q, err := readLogSearch(r, kind)
	if err != nil {
		writeError(w, err)
		return
	}
	streamLogEntries(w, r, func(emit func(api.LogEntry) error) error {
		return s.backend.LogSearch.SearchNodeLogs(r.Context(), q, r.URL.Query()["scope"], emit)
	})
}

// searchLogsInScope ends a scoped user's stream when one of their projects is taken from them.
func (s *Server) searchLogsInScope(ctx context.Context, q api.LogSearch, emit func(api.LogEntry) error) error {
	if s.scope == nil {
		return s.backend.LogSearch.SearchLogs(ctx, q, nil, emit)
	}

	s.backend.Proposer.CatchUp(ctx)
	a := s.scope.access()
	var projects []string
	for _, p := range a.Projects() {
		projects = append(projects, p.Name)
	}

	if q.Project != "" || len(projects) == 0 {
		if err := a.CheckProject(q.Project); err != nil {
			return err
		}
	}

	err := s.backend.LogSearch.SearchLogs(ctx, q, projects, func(e api.LogEntry) error {
		for _, project := range projects {
			// The end of one preview must not end the streams of the others, unless its name is taken again.
			_, exists := s.wholeView().Project(project)
			if err := s.scope.access().CheckProject(project); err != nil && (exists || !a.View.IsPreview(project)) {
				return err
			}
		}
		return emit(e)
	})

	for _, source := range q.Sources { // the same refusal, whether or not another project has the service
		if errors.Is(err, fsm.ErrNoSuchService) {
			service, _, _ := strings.Cut(source, "/")
			err = cmp.Or(a.CheckService(service), err)
		}
	}

	return err
}
