package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
)

var envRoutes = []route{
	{"GET /v1/env", (*Server).listEnv, anyRole, filtered, read("env ls")},
	{"POST /v1/env", withBody((*Server).changeEnv), deploy, checkedByHandler,
		action("env", "services", "from").unless(dryInBody)},
	{"POST /v1/projects/{name}/env", withKeptEnv(withBody((*Server).changeEnv)), deploy, projectInPath,
		action("env", "services", "from").unless(dryInBody)},
	{"POST /v1/projects/{name}/env/rollback", withKeptEnv(withBody((*Server).rollBackEnv)), deploy, projectInPath,
		action("env rollback")},
	{"POST /v1/projects/{name}/env/restore", withKeptEnv(withBody((*Server).restoreKeptEnv)), admin, denied,
		action("snapshot restore", "service")},
	{"DELETE /v1/projects/{name}/env", withKeptEnv((*Server).dropKeptEnv), admin, projectInPath,
		action("down --volumes")},
}

// maxEnvNames limits the lists of a request. It is more than fit into a spec once they are sealed.
const maxEnvNames = 1024

// containerVariables are those that a node sets itself, whatever the spec says.
var containerVariables = []string{"ORCH_GENERATION", "ORCH_NODE", "ORCH_NUMBER", "ORCH_PROXY", "ORCH_SERVICE"}

// EnvVariable is a variable that a command has set in a service. No route returns its value.
type EnvVariable struct {
	Name    string    `json:"name"`
	Service string    `json:"service"`
	By      string    `json:"by"`
	At      time.Time `json:"at"`
	// Attachment is set if the value is the URL of an attached database.
	Attachment appspec.Attachment `json:"attachment,omitzero"`
	Project    string             `json:"project,omitempty"`
	// Kept is set if it outlives its service, and Absent if that was removed or has not been applied yet.
	Kept   bool `json:"kept,omitempty"`
	Absent bool `json:"absent,omitempty"`
	// Unconfirmed is set if a scoped user other than the caller has attached it. It must get no new password.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// listEnv lists absent services only on request, because another project may have a service of that name.
func (s *Server) listEnv(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	state, list := s.view(), []EnvVariable{}
	caller := s.callerName(r)
	listsAll := r.URL.Query().Get("absent") == "1"
	add := func(holder envHolder) {
		spec := holder.spec()
		kept := state.KeepsEnv(spec.Project)
		if holder.service.Removing && kept { // the project has them now
			return
		}

		for name, v := range spec.EnvSet {
			unconfirmed := v.Attachment.ScopedBy != "" && v.Attachment.ScopedBy != caller
			if unconfirmed && !listsAll {
				v.Attachment = appspec.Attachment{} // a client that ignores Unconfirmed would give it the next password
			}
			list = append(list, EnvVariable{Name: name, Service: spec.Name, By: v.By, At: time.UnixMilli(v.At).UTC(),
				Attachment: v.Attachment, Project: spec.Project, Kept: kept, Absent: holder.isAbsent(),
				Unconfirmed: unconfirmed})
		}
	}

	for _, sv := range state.Services {
		add(envHolder{service: sv})
	}

	if listsAll {
		for _, k := range state.KeptEnv {
			add(envHolder{kept: k})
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

// AllEnv is Env with the variables of absent services.
func (c *Client) AllEnv(ctx context.Context) (list []EnvVariable, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/env?absent=1", nil, &list)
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
	Attachment appspec.Attachment `json:"attachment,omitzero"`
	Replaces   []string           `json:"replaces,omitempty"`
	Dry        bool               `json:"dry,omitempty"` // only check
	// From is a service whose variables are copied, in place of Set and Unset.
	From string `json:"from,omitempty"`
	// Project makes the names mean that project's services, which may then be absent. It needs fsm.IntegrityLevel.
	Project string `json:"-"`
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
	// Absent is set if the project keeps the variables until the service is applied. There is no Revision then.
	Absent bool `json:"absent,omitempty"`
}

func requestedNames(req EnvRequest) []string {
	return slices.Concat(slices.Sorted(maps.Keys(req.Set)), req.Unset)
}

func validateEnvRequest(req EnvRequest) error {
	count := len(req.Set) + len(req.Unset)
	if max(count, len(req.Replaces)) > maxEnvNames || len(req.Services) > fsm.MaxServiceAddress {
		return fmt.Errorf("%w: expected at most %d variables and %d services, got %d and %d", ErrTooLarge,
			maxEnvNames, fsm.MaxServiceAddress, max(count, len(req.Replaces)), len(req.Services))
	}
	if req.From != "" && count > 0 {
		return fmt.Errorf("%w: expected either from, or variables in set or unset", ErrBadRequest)
	}

	if len(req.Services) == 0 || (count == 0 && req.From == "") {
		return fmt.Errorf("%w: expected services, and variables in set or unset", ErrBadRequest)
	}
	if isAttachment(req) && (len(req.Set) != 1 || len(req.Unset) > 0) {
		return fmt.Errorf("%w: an attachment needs exactly one variable in set, and none in unset", ErrBadRequest)
	}

	isInvalid := func(r rune) bool { return r == '=' || unicode.IsSpace(r) || !unicode.IsPrint(r) }
	for _, name := range requestedNames(req) {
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

	return fsm.CheckAttachment(req.Attachment)
}

func isAttachment(req EnvRequest) bool { return req.Attachment != appspec.Attachment{} }

// newAttachments returns what a request changes in the attachments of a spec. It refuses to replace a value that
// may be the URL of another database.
func (s *Server) newAttachments(spec appspec.Spec, req EnvRequest) (map[string]appspec.Attachment, error) {
	name := requestedNames(req)[0]
	plain, err := s.backend.Unsealer.Unseal(spec)
	value, attached := plain.Environment()[name], spec.EnvSet[name].Attachment
	isSameDatabase := attached.Database == req.Attachment.Database || value == req.Set[name] ||
		slices.Contains(req.Replaces, value)
	switch {
	case err != nil, attached == req.Attachment && value == req.Set[name]:
		return nil, err
	case value == "" || isSameDatabase:
		return map[string]appspec.Attachment{name: req.Attachment}, nil
	}

	remedy := "remove it from the service's file and apply that"
	if _, isSet := spec.EnvSet[name]; isSet {
		remedy = fmt.Sprintf("run 'orchctl env unset %s --service %s -p %s'",
			fsm.CommandArgument(name, "NAME"), spec.Name, cmp.Or(spec.Project, `""`))
	}

	return nil, fmt.Errorf("%w: service %s has another %s than that of database %s: to replace it, first %s",
		fsm.ErrProjectConflict, spec.Name, name, req.Attachment.Database, remedy)
}

func (s *Server) changeEnv(w http.ResponseWriter, r *http.Request, req EnvRequest) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	req.Project = r.PathValue("name")
	req.Attachment.ScopedBy = "" // only the node sets it

	v, err := s.view(), validateEnvRequest(req)
	if v.AtLevel() < fsm.DeploymentLevel {
		err = levelError(v, "variables that are set by command", fsm.DeploymentLevel)
	}
	if isAttachment(req) && s.scope != nil && v.AtLevel() >= fsm.IntegrityLevel {
		req.Attachment.ScopedBy = s.callerName(r)
	}
	if err == nil {
		err = s.checkOpenedBackups(r, append(byServices(req.Services), byService(req.From))...)
	}

	var edits []envEdit
	if err == nil {
		edits, err = s.requestedEdits(r.Context(), v, req)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c := s.newSetEnv(r, req.Why)
	changes, err := s.planEnv(r.Context(), v, &c, edits)
	if err == nil && len(c.Services) > 0 && !req.Dry {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	reply(w, changes, err)
}

// requestedEdits checks the scope of all services before it reads any value.
func (s *Server) requestedEdits(ctx context.Context, v *fsm.State, req EnvRequest) (edits []envEdit, err error) {
	holders := map[string]envHolder{}
	for _, name := range req.Services {
		holder, err := s.findEnvHolder(ctx, v, req.Project, name)
		if err != nil {
			return nil, err
		}
		holders[holder.spec().Name] = holder
	}

	edit := envEdit{set: req.Set, unset: req.Unset}
	if req.From != "" {
		if edit, err = s.copyEdit(ctx, v, req, holders); err != nil {
			return nil, err
		}
	}

	for _, name := range slices.Sorted(maps.Keys(holders)) {
		edit.holder = holders[name]
		if isAttachment(req) {
			if edit.attachments, err = s.newAttachments(edit.holder.spec(), req); err != nil {
				return nil, err
			}
		}
		edits = append(edits, edit)
	}

	return edits, nil
}

// copyEdit returns the edit that gives the variables of req.From to other services of its project.
func (s *Server) copyEdit(ctx context.Context, v *fsm.State, req EnvRequest, to map[string]envHolder) (envEdit, error) {
	holder, err := s.findEnvHolder(ctx, v, req.Project, req.From)
	source := holder.spec()
	if err == nil && !holder.isAbsent() { // the copy can be read with exec
		err = s.checkScope(ctx, func(a scope.Access) error { return a.CheckExec(source.Name) })
	}
	if err != nil {
		return envEdit{}, err
	}

	for _, name := range slices.Sorted(maps.Keys(to)) {
		if to[name].spec().Project != source.Project {
			return envEdit{}, fmt.Errorf("%w: services %s and %s are in different projects: "+
				"set the variables with 'orchctl env set'", fsm.ErrProjectConflict, source.Name, name)
		}
	}

	if len(source.EnvSet) == 0 {
		return envEdit{}, BadRequestf("service %.80q has no variables to copy: 'orchctl env ls' lists them", req.From)
	}

	return s.editFrom(source)
}

// ChangeEnv sets and removes variables. The services then roll out by themselves.
func (c *Client) ChangeEnv(ctx context.Context, req EnvRequest) (changes []EnvChange, err error) {
	path := "/v1/env"
	if req.Project != "" {
		path = projectPath(req.Project) + "/env"
	}
	err = c.call(ctx, http.MethodPost, path, req, &changes)
	return changes, err
}
