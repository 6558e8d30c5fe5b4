package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"orch/agent/internal/scope"
	"orch/fsm"
)

var envRoutes = []route{
	{"GET /v1/env", (*Server).listEnv, anyRole, filtered, read("env ls")},
	{"POST /v1/env", withBody((*Server).changeEnv), deploy, checkedByHandler,
		action("env", "services").unless(dryInBody)},
}

// containerVariables are those that a node sets itself, whatever the spec says.
var containerVariables = []string{"ORCH_GENERATION", "ORCH_NODE", "ORCH_NUMBER", "ORCH_PROXY", "ORCH_SERVICE"}

// EnvVariable is a variable that a command has set in a service. No route returns its value.
type EnvVariable struct {
	Name    string    `json:"name"`
	Service string    `json:"service"`
	By      string    `json:"by"`
	At      time.Time `json:"at"`
	// Attachment is set if the value is the URL of an attached database.
	Attachment fsm.Attachment `json:"attachment,omitzero"`
}

func (s *Server) listEnv(w http.ResponseWriter, r *http.Request) {
	s.backend.Proposer.CatchUp(r.Context())
	list := []EnvVariable{}
	for _, sv := range s.view().Services {
		for name, v := range sv.Spec.EnvSet {
			list = append(list, EnvVariable{Name: name, Service: sv.Name, By: v.By, At: time.UnixMilli(v.At).UTC(),
				Attachment: v.Attachment})
		}
	}
	slices.SortStableFunc(list, func(a, b EnvVariable) int { return cmp.Compare(a.Name, b.Name) })
	writeJSON(w, http.StatusOK, list)
}

// Env lists the variables that commands have set, by name and service.
func (c *Client) Env(ctx context.Context) (list []EnvVariable, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/env", nil, &list)
	return list, err
}

// EnvRequest sets and removes variables in some services. It is carried out for all of them, or for none.
type EnvRequest struct {
	Services []string          `json:"services"`
	Set      map[string]string `json:"set,omitempty"`
	Unset    []string          `json:"unset,omitempty"`
	Why      string            `json:"why,omitempty"`
	// Attachment is recorded with the only variable in Set. The request is then refused if a service has another
	// value, unless that is in Replaces or attached to the same database.
	Attachment fsm.Attachment `json:"attachment,omitzero"`
	Replaces   []string       `json:"replaces,omitempty"`
	Dry        bool           `json:"dry,omitempty"` // only check
}

// EnvChange is what an EnvRequest has done to one service.
type EnvChange struct {
	Service string `json:"service"`
	// Revision has the requested variables. Changed is set if this request has created it.
	Revision uint64 `json:"revision"`
	Changed  bool   `json:"changed"`
	// NextStart is set if no container gets them now, because the service is stopped or runs once.
	NextStart bool `json:"next_start,omitempty"`
	// InFile are those of the request's variables that the service's file sets too.
	InFile []string `json:"in_file,omitempty"`
}

func (req EnvRequest) names() []string {
	return slices.Concat(slices.Sorted(maps.Keys(req.Set)), req.Unset)
}

func (req EnvRequest) validate() error {
	if len(req.Services) == 0 || len(req.names()) == 0 {
		return fmt.Errorf("%w: expected services, and variables in set or unset", ErrBadRequest)
	}
	if req.attaches() && (len(req.Set) != 1 || len(req.Unset) > 0) {
		return fmt.Errorf("%w: an attachment needs exactly one variable in set, and none in unset", ErrBadRequest)
	}
	isInvalid := func(r rune) bool { return r == '=' || unicode.IsSpace(r) || !unicode.IsPrint(r) }
	for _, name := range req.names() {
		value, isSet := req.Set[name]
		switch {
		case name == "" || strings.ContainsFunc(name, isInvalid):
			start := name[:max(0, strings.IndexFunc(name, isInvalid))] // the rest may be a value
			return fmt.Errorf("%w: variable %.80q: expected a name without = or spaces, such as DATABASE_URL",
				ErrBadRequest, start+"…")
		case isSet && slices.Contains(containerVariables, name):
			return fmt.Errorf("%w: variable %s is set by orch in each container: choose another name",
				ErrBadRequest, name)
		case strings.Contains(value, "\x00"):
			return fmt.Errorf("%w: variable %.80q: expected a value without NUL", ErrBadRequest, name)
		case isSet && slices.Contains(req.Unset, name):
			return fmt.Errorf("%w: variable %.80q is in both set and unset", ErrBadRequest, name)
		}
	}
	return req.Attachment.Validate()
}

func (req EnvRequest) attaches() bool { return req.Attachment != fsm.Attachment{} }

// newAttachments returns what a request changes in the attachments of a spec. It refuses to replace a value that
// may be the URL of another database.
func (s *Server) newAttachments(spec fsm.Spec, req EnvRequest) (map[string]fsm.Attachment, error) {
	if !req.attaches() {
		return nil, nil
	}
	name := req.names()[0]
	plain, err := s.backend.Unsealer.Unseal(spec)
	value, attached := plain.Environment()[name], spec.EnvSet[name].Attachment
	isSameDatabase := attached.Database == req.Attachment.Database || value == req.Set[name] ||
		slices.Contains(req.Replaces, value)
	switch {
	case err != nil, attached == req.Attachment && value == req.Set[name]:
		return nil, err
	case value == "" || isSameDatabase:
		return map[string]fsm.Attachment{name: req.Attachment}, nil
	}
	remedy := "remove it from the service's file and apply that"
	if _, isSet := spec.EnvSet[name]; isSet {
		remedy = fmt.Sprintf("run 'orchctl env unset %s --service %s -p %s'",
			name, spec.Name, cmp.Or(spec.Project, `""`))
	}
	return nil, fmt.Errorf("%w: service %s has another %s than that of database %s: to replace it, first %s",
		fsm.ErrProjectConflict, spec.Name, name, req.Attachment.Database, remedy)
}

func (s *Server) changeEnv(w http.ResponseWriter, r *http.Request, req EnvRequest) {
	s.backend.Proposer.CatchUp(r.Context())
	v, err := s.view(), req.validate()
	if v.AtLevel() < fsm.DeploymentLevel {
		err = levelError(v, "variables that are set by command", fsm.DeploymentLevel)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	c := fsm.SetEnv{Request: rand.Text(), By: s.callerName(r), Why: req.Why}
	var changes []EnvChange
	for _, name := range slices.Compact(slices.Sorted(slices.Values(req.Services))) {
		sv, _ := v.Service(name)
		spec, err := s.specWithEnv(r.Context(), v, name, req)
		var attachments map[string]fsm.Attachment
		if err == nil {
			attachments, err = s.newAttachments(sv.Spec, req)
		}
		if err != nil {
			writeError(w, err)
			return
		}
		stoppedByUser := sv.Stopped && !sv.Asleep
		change := EnvChange{Service: name, Revision: sv.Newest().Number,
			Changed:   !fsm.SameContainers(sv.Spec, spec) || attachments != nil,
			NextStart: stoppedByUser || sv.Spec.RunOnce || sv.Completed()}
		inFile := fsm.Spec{Env: spec.Env, SecretEnv: spec.SecretEnv}.Environment()
		change.InFile = slices.DeleteFunc(req.names(), func(name string) bool { _, ok := inFile[name]; return !ok })
		if change.Changed {
			values := fsm.Spec{EnvSet: spec.EnvSet}.Environment()
			c.Services = append(c.Services,
				fsm.ServiceEnv{Service: name, Base: change.Revision, Values: values, Attachments: attachments})
			change.Revision++
		}
		changes = append(changes, change)
	}
	if _, err := fsm.Encode(0, c); err != nil {
		writeError(w, fmt.Errorf("%w: the variables of these services exceed %d bytes once encrypted: "+
			"change one service at a time", ErrTooLarge, fsm.MaxCommand))
		return
	}
	if len(c.Services) > 0 && !req.Dry {
		err = s.commitCommand(r.Context(), idempotent, c)
	}
	reply(w, changes, err)
}

// specWithEnv returns the sealed spec that a request gives a service, if an apply of that spec would be allowed.
func (s *Server) specWithEnv(ctx context.Context, v *fsm.State, service string, req EnvRequest) (fsm.Spec, error) {
	sv, exists := v.Service(service)
	if err := s.checkScope(ctx, func(a scope.Access) error { return a.CheckService(service) }); err != nil {
		return sv.Spec, err
	} else if !exists || sv.Removing {
		return sv.Spec, fmt.Errorf("%w: %.80q", fsm.ErrNoSuchService, service)
	}
	spec := sv.Spec
	spec.EnvSet = maps.Collect(maps.All(spec.EnvSet))
	for name, value := range req.Set {
		spec.EnvSet[name] = fsm.SetVariable{Value: value}
	}
	for _, name := range req.Unset {
		delete(spec.EnvSet, name)
	}
	spec, err := s.sealSpec(ctx, spec)
	if err != nil {
		return spec, err
	}
	return spec, cmp.Or(checkSize(fsm.PutService{Spec: spec}), v.CheckNoDataRollback(spec.Project),
		checkPreviewDatabase(s.wholeView(), s.backend.Unsealer, spec))
}

// ChangeEnv sets and removes variables. The services then roll out by themselves.
func (c *Client) ChangeEnv(ctx context.Context, req EnvRequest) (changes []EnvChange, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/env", req, &changes)
	return changes, err
}
