package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
)

// auditRule says how a route appears in the audit log. A route without one is an action named by its pattern.
type auditRule struct {
	name string // the orchctl command
	// keys are the only keys of the body that are recorded. The first is the subject, unless the path has one.
	keys   []string
	isRead bool
	dry    dryRunFlag
	// repeats is set if clients repeat the request while they work or wait.
	repeats bool
}

// dryRunFlag is where a route's handler looks for a dry run. Elsewhere the flag hides nothing.
type dryRunFlag int

const (
	dryInQuery dryRunFlag = iota + 1
	dryInBody
)

// action is the rule of a route that is recorded whatever its result.
func action(name string, keys ...string) auditRule { return auditRule{name: name, keys: keys} }

// read is the rule of a route that changes nothing, and returns no credential, sealed value or volume data.
// It is recorded only if it is refused.
func read(name string, keys ...string) auditRule {
	return auditRule{name: name, keys: keys, isRead: true}
}

// unless makes an action count as a read if it is a dry run.
func (a auditRule) unless(dry dryRunFlag) auditRule {
	a.dry = dry
	return a
}

// unlessRepeated leaves it to the handler to call either begin or skipRepeat. With neither, the result is recorded.
func (a auditRule) unlessRepeated() auditRule {
	a.repeats = true
	return a
}

// auditRecord follows one request, and is the writer of its response.
type auditRecord struct {
	http.ResponseWriter
	server  *Server // never a scoped one
	request *http.Request
	rule    auditRule
	entry   api.AuditEntry
	caller  *api.Identity // nil until it is needed, because most requests are reads that succeed
	isRead  bool          // also for a dry run
	foreign bool          // its subject exists outside the caller's scope
	status  int
	err     error
	ended   bool
}

type auditKey struct{}

// auditOf returns the record of a request. Without an audit log, that record leads nowhere.
func auditOf(r *http.Request) *auditRecord {
	if a, ok := r.Context().Value(auditKey{}).(*auditRecord); ok {
		return a
	}
	return &auditRecord{ended: true}
}

// audited records the requests of users to a route, including those that next refuses.
func (s *Server) audited(route route, next http.Handler) http.Handler {
	if s.backend.Audit == nil {
		return next
	}

	rule := route.audit
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		entry := api.AuditEntry{At: time.Now(), Action: cmp.Or(rule.name, route.pattern), Route: route.pattern}
		a := &auditRecord{ResponseWriter: w, server: s, request: r, rule: rule, entry: entry}
		isDry := rule.dry == dryInQuery && r.URL.Query().Get("dry") == "1"
		a.isRead = rule.isRead || isDry

		mayBeRead := a.isRead || rule.dry == dryInBody || rule.repeats
		if !mayBeRead && !route.access.anonymous && route.access.allows(a.identify()) {
			a.begin()
		}

		err := errResponseAborted // unless next returns
		defer func() { a.end(cmp.Or(a.err, err)) }()

		next.ServeHTTP(a, r.WithContext(context.WithValue(r.Context(), auditKey{}, a)))
		if w.Header().Get(api.ErrorTrailer) == "" {
			err = nil
		}
	})
}

var errResponseAborted = errors.New("the response was aborted")

func (a *auditRecord) Unwrap() http.ResponseWriter { return a.ResponseWriter }

func (a *auditRecord) WriteHeader(status int) {
	a.status = status
	a.ResponseWriter.WriteHeader(status)
}

func (a *auditRecord) Write(b []byte) (int, error) {
	if a.status >= http.StatusBadRequest && a.err == nil {
		a.err = api.DecodeError(a.status, b)
	}
	a.status = cmp.Or(a.status, http.StatusOK)
	n, err := a.ResponseWriter.Write(b)
	a.err = cmp.Or(a.err, err)
	return n, err
}

// identify fills in the caller, and what the URL says.
func (a *auditRecord) identify() api.Identity {
	if a.caller == nil {
		r, e := a.request, &a.entry
		caller, query := a.server.identify(r), r.URL.Query()
		a.caller = &caller
		e.ID = rand.Text()
		e.User = caller.Name
		e.From = "socket"
		if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
			e.From = host
		}
		e.Subject = cmp.Or(e.Subject, r.PathValue("name"), r.PathValue("key"), r.PathValue("id"), r.PathValue("host"), r.PathValue("digest"),
			query.Get("service"), strings.Join(append(query["source"], query["name"]...), " "))
		if part := cmp.Or(r.PathValue("job"), r.PathValue("preview")); part != "" {
			e.Subject += "/" + part
		}
	}
	return *a.caller
}

// findProject looks for the subject's project in the whole state, before an action can remove it.
func (a *auditRecord) findProject() {
	e, v := &a.entry, a.server.view()
	_, kind, _ := strings.Cut(e.Route, " /v1/")
	kind, _, _ = strings.Cut(kind, "/")

	subjects := strings.Fields(e.Subject)
	if kind == "volumes" { // these routes take one, and finding its owner is a pass over the state
		subjects = []string{e.Subject}
	}

	for _, subject := range subjects {
		name, _, _ := strings.Cut(subject, "/")
		project, exists := "", false
		switch kind {
		case "projects":
			project = name
		case "volumes":
			name, _, _ = strings.Cut(name, ".")
			project, exists = v.VolumeOwner(name)
		case "services", "plan", "exec", "run", "logs", "last-words", "stats", "jobs", "events", "chaos", "env":
			sv, ok := v.Service(name)
			project, exists = sv.Spec.Project, ok
		}

		if scope := a.caller.Projects; exists && scope != "" && !scope.Covers(v, project) {
			a.foreign, e.Project = true, project
		} else if !a.foreign {
			e.Project = cmp.Or(e.Project, project)
		}
	}

	e.Index = cmp.Or(e.Index, v.Applied)
}

// describeBody records the listed keys of a decoded body, which is exactly what the handler acts on.
func (a *auditRecord) describeBody(body any) {
	if a.ended || len(a.rule.keys) == 0 {
		return
	}

	var fields map[string]any
	if data, err := json.Marshal(body); err != nil || json.Unmarshal(data, &fields) != nil {
		return
	}

	caller, e := a.identify(), &a.entry
	isDry := fields["dry"] == true || fields["try"] == true || fields["dry_run"] == true
	if a.rule.dry == dryInBody && isDry {
		a.isRead = true
	}

	e.Project, _ = fields["project"].(string)
	a.foreign = false

	for i, key := range a.rule.keys {
		outer, inner, nested := strings.Cut(key, ".")
		value := fields[outer]
		if nested {
			object, _ := value.(map[string]any)
			value = object[inner]
		}

		text := strings.Trim(fmt.Sprint(value), "[]")
		switch {
		case value == nil:
		case key == "to" && text == "0": // a rollback to the previous revision
		case i == 0 && !strings.Contains(e.Route, "{"):
			e.Subject = text
		default:
			e.Detail = strings.TrimSpace(e.Detail + " " + key + "=" + text)
		}
	}

	if caller.Name != "" { // an unauthenticated caller leaves a record only once it is known which kind
		a.begin()
	}
}

// describe records what only the handler knows, before it acts.
func (a *auditRecord) describe(service string, number int, detail string) {
	a.entry.Subject = service
	if number > 0 {
		a.entry.Subject = fmt.Sprintf("%s/%d", service, number)
	}
	a.entry.Detail = detail
	a.entry.Project = ""
	a.foreign = false
	a.begin()
}

// begin puts an action on record as running. A node's request is a user's that another node has recorded.
func (a *auditRecord) begin() {
	if !a.ended && !a.isRead && a.identify().Node == "" {
		a.findProject()
		a.entry.Result = api.AuditRunning
		a.server.backend.Audit.Record(a.entry)
	}
}

// skipRepeat makes a request count as a read, because it only extends or waits for what is on record already.
func (a *auditRecord) skipRepeat() { a.isRead = true }

// end records the result. Only the first call counts.
func (a *auditRecord) end(err error) {
	if a.ended {
		return
	}

	a.ended = true
	if a.isRead && err == nil {
		return
	}

	caller := a.identify()
	// A node that has just joined is refused until this one has heard of it.
	isForbiddenNode := errors.Is(caller.Refused, api.ErrForbidden) && strings.HasPrefix(caller.Name, "node ")
	if caller.Node != "" || isForbiddenNode {
		return
	}

	a.findProject()
	e := &a.entry
	e.Result, e.DurationMS = api.AuditOK, time.Since(e.At).Milliseconds()
	if err != nil {
		e.Result, e.Code = a.classify(err)
	}
	if !a.isRead || e.Result == api.AuditRefused {
		a.server.backend.Audit.Record(*e)
	}
}

// classify calls an action failed only if it had no effect, because failures are not kept as long.
func (a *auditRecord) classify(err error) (api.AuditResult, string) {
	response, status := api.EncodeError(err)
	if remote := (*api.Error)(nil); errors.As(err, &remote) {
		response = remote
	}
	if a.status >= http.StatusBadRequest {
		status = a.status
	}

	switch code := response.Code; {
	case a.foreign && slices.Contains([]string{"no_such_service", "no_such_volume"}, code):
		return api.AuditRefused, "forbidden"
	case status == http.StatusForbidden || status == http.StatusTooManyRequests:
		return api.AuditRefused, code
	case status < http.StatusInternalServerError || a.caller.Name == "":
		return api.AuditFailed, code
	case a.status < http.StatusBadRequest: // the stream had begun
		return api.AuditInterrupted, ""
	case code == "outcome_unknown" || code == "timeout" || a.request.Context().Err() != nil:
		return api.AuditInterrupted, code
	}

	return api.AuditFailed, response.Code
}
