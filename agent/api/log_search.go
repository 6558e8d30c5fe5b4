package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
)

// LogSearch selects lines from the output of running and removed containers.
type LogSearch struct {
	// Sources are services (web), containers (web/1), before commands (web/before) or jobs (web/nightly).
	Sources []string
	// Project, if set, leaves out other projects. Without Sources it selects all of its services, also
	// removed ones.
	Project string
	Since   time.Time
	Until   time.Time // exclusive
	Grep    string    // a regular expression
	Tail    int       // only the last lines of each replica; 0 means all
	Follow  bool
	// Requests selects the recorded requests instead of the output; see RequestQuery.
	Requests bool
}

// Limits of a LogSearch.
const (
	MaxLogTail    = 10000
	maxLogPattern = 1000 // bytes
)

// LogEntry is a line of output, or a notice about the output.
type LogEntry struct {
	At      time.Time `json:"at,omitzero"`
	Service string    `json:"service,omitempty"`
	Number  int       `json:"number,omitempty"`
	Before  bool      `json:"before,omitempty"` // printed by the before command
	Job     string    `json:"job,omitempty"`
	Line    string    `json:"line"`
	Node    string    `json:"node,omitempty"`
	// Revision is the one that its container was started for, if that is known.
	Revision uint64 `json:"revision,omitempty"`
	// Notice is set if Line is from orch.
	Notice LogNotice `json:"notice,omitempty"`
	// Untimed is set if At is only the start of its container, because the engine records no times.
	Untimed bool `json:"untimed,omitempty"`
}

// LogNotice is the kind of a LogEntry that is not a container's output.
type LogNotice string

// The kinds of notices.
const (
	LogRevision   LogNotice = "revision"   // the next line is the first of another revision
	LogExpired    LogNotice = "expired"    // older lines no longer exist
	LogWarning    LogNotice = "warning"    // lines of removed containers may be missing
	LogIncomplete LogNotice = "incomplete" // lines that were asked for could not be read
	LogFollowing  LogNotice = "following"  // all further lines are new; Line is empty
)

// Source returns the name of what printed the line, such as web/1.
func (e LogEntry) Source() string {
	if e.Before {
		return e.Service + "/before"
	}
	return e.Service + "/" + cmp.Or(e.Job, strconv.Itoa(e.Number))
}

// LogSearcher reads the output of running and removed containers.
type LogSearcher interface {
	// SearchLogs emits the lines of all nodes, oldest first. Unless projects is nil, it reads only theirs.
	SearchLogs(ctx context.Context, q LogSearch, projects []string, emit func(LogEntry) error) error
	// SearchNodeLogs does the same for this node.
	SearchNodeLogs(ctx context.Context, q LogSearch, projects []string, emit func(LogEntry) error) error
}

var logSourceRE = regexp.MustCompile(`^[a-z0-9][a-z0-9_.-]{0,127}(/[a-z0-9][a-z0-9_-]{0,127})?$`)

// ValidLogSource reports whether a name has the form of an entry in LogSearch.Sources.
func ValidLogSource(name string) bool { return logSourceRE.MatchString(name) }

// Validate returns the first fault of the search, or nil.
func (q LogSearch) Validate() error {
	invalid := slices.IndexFunc(q.Sources, func(source string) bool { return !ValidLogSource(source) })
	switch {
	case invalid >= 0:
		return BadRequestf("invalid name %.80q: expected a service such as web, or a container such as web/1", q.Sources[invalid])
	case len(q.Sources) == 0 && q.Project == "" && !q.Requests:
		return BadRequestf("no logs were selected: name a service or a project")
	case q.Tail < 0 || q.Tail > MaxLogTail:
		return BadRequestf("invalid tail %d: expected 1 to %d, or 0 for all lines", q.Tail, MaxLogTail)
	case q.Follow && !q.Until.IsZero():
		return BadRequestf("a log that is followed has no end: leave out until or follow")
	case len(q.Grep) > maxLogPattern:
		return BadRequestf("the search pattern has %d bytes: the limit is %d", len(q.Grep), maxLogPattern)
	}
	if _, err := regexp.Compile(q.Grep); err != nil {
		return BadRequestf("invalid search pattern %.80q: %v; put a backslash before a character that is meant literally", q.Grep, err)
	}
	return nil
}

func (q LogSearch) values() url.Values {
	v := url.Values{"source": q.Sources, "project": {q.Project}, "grep": {q.Grep}, "tail": {strconv.Itoa(q.Tail)}}
	setTime(v, "since", q.Since)
	setTime(v, "until", q.Until)
	if q.Requests {
		v.Set("requests", "1")
	}
	if q.Follow {
		v.Set("follow", "1")
	}
	return v
}

// setTime leaves out a zero time.
func setTime(v url.Values, key string, at time.Time) {
	if !at.IsZero() {
		v.Set(key, at.UTC().Format(time.RFC3339Nano))
	}
}

// logKind is what a search reads.
type logKind int

const (
	containerLogs logKind = iota
	requestLogs
)

func readLogSearch(r *http.Request, kind logKind) (q LogSearch, err error) {
	v := r.URL.Query()
	q = LogSearch{Sources: distinct(v["source"]), Project: v.Get("project"), Grep: v.Get("grep"),
		Follow: v.Get("follow") == "1"}
	q.Requests = kind == requestLogs
	var errs [3]error
	q.Tail, errs[0] = queryInt(r, "tail")
	q.Since, errs[1] = queryTime(r, "since")
	q.Until, errs[2] = queryTime(r, "until")
	return q, cmp.Or(errors.Join(errs[:]...), q.Validate())
}

// queryTime returns the zero time for a missing key.
func queryTime(r *http.Request, key string) (at time.Time, err error) {
	if text := r.URL.Query().Get(key); text != "" {
		if at, err = time.Parse(time.RFC3339Nano, text); err != nil {
			err = fmt.Errorf("%w: invalid %s=%.80q: expected a time such as 2026-03-01T14:30:00Z", ErrBadRequest, key, text)
		}
	}
	return at, err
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
	streamJSON(w, func(emit func(LogEntry) error) error { return s.searchLogsInScope(r.Context(), q, emit) })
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
	streamJSON(w, func(emit func(LogEntry) error) error {
		return s.backend.LogSearch.SearchNodeLogs(r.Context(), q, r.URL.Query()["scope"], emit)
	})
}

// searchLogsInScope ends a scoped user's stream when one of their projects is taken from them.
func (s *Server) searchLogsInScope(ctx context.Context, q LogSearch, emit func(LogEntry) error) error {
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

	err := s.backend.LogSearch.SearchLogs(ctx, q, projects, func(e LogEntry) error {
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

// SearchLogs calls each for the selected lines of all nodes, oldest first. It returns fsm.ErrLevel
// if the cluster's level has no search; Logs works then.
func (c *Client) SearchLogs(ctx context.Context, q LogSearch, each func(LogEntry) error) error {
	return readJSONStream(ctx, c, "/v1/logs/search?"+q.values().Encode(), each)
}

// SearchNodeLogs does the same for one node. Unless projects is nil, it reads only theirs.
func (c *Client) SearchNodeLogs(ctx context.Context, q LogSearch, projects []string, each func(LogEntry) error) error {
	v := q.values()
	v["scope"] = projects
	return readJSONStream(ctx, c, "/v1/node/logs?"+v.Encode(), each)
}
