package server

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

	"orch/agent/api"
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

// listEnv lists absent services only on request, because another project may have a service of that name.
func (s *Server) listEnv(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	state, list := s.view(), []api.EnvVariable{}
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
			list = append(list, api.EnvVariable{Name: name, Service: spec.Name, By: v.By,
				At:         time.UnixMilli(v.At).UTC(),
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

	slices.SortStableFunc(list, func(a, b api.EnvVariable) int { return cmp.Compare(a.Name, b.Name) })
	writeJSON(w, http.StatusOK, list)
}

func requestedNames(req api.EnvRequest) []string {
	return slices.Concat(slices.Sorted(maps.Keys(req.Set)), req.Unset)
}

func validateEnvRequest(req api.EnvRequest) error {
	count := len(req.Set) + len(req.Unset)
	if max(count, len(req.Replaces)) > maxEnvNames || len(req.Services) > fsm.MaxServiceAddress {
		return fmt.Errorf("%w: expected at most %d variables and %d services, got %d and %d", api.ErrTooLarge,
			maxEnvNames, fsm.MaxServiceAddress, max(count, len(req.Replaces)), len(req.Services))
	}
	if req.From != "" && count > 0 {
		return fmt.Errorf("%w: expected either from, or variables in set or unset", api.ErrBadRequest)
	}

	if len(req.Services) == 0 || (count == 0 && req.From == "") {
		return fmt.Errorf("%w: expected services, and variables in set or unset", api.ErrBadRequest)
	}
	if isAttachment(req) && (len(req.Set) != 1 || len(req.Unset) > 0) {
		return fmt.Errorf("%w: an attachment needs exactly one variable in set, and none in unset", api.ErrBadRequest)
	}

	isInvalid := func(r rune) bool { return r == '=' || unicode.IsSpace(r) || !unicode.IsPrint(r) }
	for _, name := range requestedNames(req) {
		value, isSet := req.Set[name]
		switch {
		case name == "" || strings.ContainsFunc(name, isInvalid):
			start := name[:max(0, strings.IndexFunc(name, isInvalid))] // the rest may be a value
			return fmt.Errorf("%w: variable %.80q: expected a name without = or spaces, such as DATABASE_URL",
				api.ErrBadRequest, start+"…")
		case isSet && slices.Contains(containerVariables, name):
			return fmt.Errorf("%w: variable %s is set by orch in each container: choose another name",
				api.ErrBadRequest, name)
		case strings.Contains(value, "\x00"):
			return fmt.Errorf("%w: variable %.80q: expected a value without NUL", api.ErrBadRequest, name)
		case isSet && slices.Contains(req.Unset, name):
			return fmt.Errorf("%w: variable %.80q is in both set and unset", api.ErrBadRequest, name)
		}
	}

	return fsm.CheckAttachment(req.Attachment)
}

func isAttachment(req api.EnvRequest) bool { return req.Attachment != appspec.Attachment{} }

// newAttachments returns what a request changes in the attachments of a spec. It refuses to replace a value that
// may be the URL of another database.
func (s *Server) newAttachments(spec appspec.Spec, req api.EnvRequest) (map[string]appspec.Attachment, error) {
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

func (s *Server) changeEnv(w http.ResponseWriter, r *http.Request, req api.EnvRequest) {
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
func (s *Server) requestedEdits(ctx context.Context, v *fsm.State, req api.EnvRequest) (edits []envEdit, err error) {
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
func (s *Server) copyEdit(
	ctx context.Context, v *fsm.State, req api.EnvRequest, to map[string]envHolder,
) (envEdit, error) {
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
		return envEdit{}, api.BadRequestf("service %.80q has no variables to copy: 'orchctl env ls' lists them",
			req.From)
	}

	return s.editFrom(source)
}

func withKeptEnv(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		if err := s.catchUp(r.Context()); err != nil {
			writeError(w, err)
			return
		}

		if v := s.view(); v.AtLevel() < fsm.IntegrityLevel {
			writeError(w, levelError(v, "'env rollback' and the variables of absent services", fsm.IntegrityLevel))
			return
		}
		next(s, w, r)
	}
}

func absentServices(v *fsm.State, project string) (list []api.AbsentService) {
	for _, k := range v.ProjectKeptEnv(project) {
		list = append(list, api.AbsentService{Name: k.Service, NameInFile: k.NameInFile, Variables: k.Names()})
	}
	return list
}

// sealKeptEnv is sealSpec for the variables of an absent service, which has nothing else to check.
func (s *Server) sealKeptEnv(ctx context.Context, spec appspec.Spec) (appspec.Spec, error) {
	sealed, err := s.backend.Keys.Seal(spec)
	if err != nil {
		return sealed, err
	}
	return sealed, s.checkScope(ctx, func(a scope.Access) error { return a.CheckSecrets(spec, sealed) })
}

// unsealRenamedEnv unseals the kept variables in a resolved spec if they were sealed for another name, as when the
// service returns with --separate.
func (s *Server) unsealRenamedEnv(v *fsm.State, spec appspec.Spec) (appspec.Spec, error) {
	kept, returns := v.ReturningEnv(spec)
	if !returns || kept.Service == spec.Name {
		return spec, nil
	}
	plain, err := s.backend.Unsealer.Unseal(kept.Spec())
	spec.EnvSet = maps.Collect(maps.All(spec.EnvSet))
	maps.Copy(spec.EnvSet, plain.EnvSet)
	return spec, err
}

func (s *Server) rollBackEnv(w http.ResponseWriter, r *http.Request, req api.EnvRollbackRequest) {
	v := s.view()
	undo, exists := v.EnvUndo(r.PathValue("name"))
	if !exists {
		writeError(w, fmt.Errorf("%w: project %.80s has no recorded 'env' command to undo: "+
			"change a variable with 'orchctl env set'", fsm.ErrOutOfRange, r.PathValue("name")))
		return
	}

	edits, err := s.undoEdits(v, undo)
	if err != nil {
		writeError(w, err)
		return
	}

	result := describeUndo(undo)
	c := s.newSetEnv(r, req.Why)
	c.Rollback = true

	if c.Why == "" {
		c.Why = "rollback of " + strings.Join(result.Variables, ", ")
	}

	result.Services, err = s.planEnv(r.Context(), v, &c, edits)
	if err == nil && len(c.Services) > 0 {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	reply(w, result, err)
}

func (s *Server) undoEdits(v *fsm.State, undo fsm.EnvUndo) (edits []envEdit, err error) {
	for _, replaced := range undo.Services {
		if replaced.NewPasswordOf != "" {
			return nil, fmt.Errorf("%w: the last change of variables in project %s was 'orchctl postgres password %s', "+
				"and the database no longer accepts the earlier one: change other variables with 'orchctl env set'",
				fsm.ErrProjectConflict, undo.Project, replaced.NewPasswordOf)
		}
		edit, err := s.editFrom(appspec.Spec{Name: replaced.Service, EnvSet: replaced.Earlier})
		if err != nil {
			return nil, err
		}
		edit.holder = projectEnvHolder(v, undo.Project, replaced.Service, replaced.NameInFile)
		edit.unset = replaced.Added
		edits = append(edits, edit)
	}
	return edits, nil
}

func describeUndo(undo fsm.EnvUndo) api.EnvRollback {
	var names, databases []string
	for _, replaced := range undo.Services {
		names = append(names, replaced.Added...)
		for name, v := range replaced.Earlier {
			names = append(names, name)
			if v.Attachment.Database != "" {
				databases = append(databases, v.Attachment.Database)
			}
		}
	}
	slices.Sort(names)
	slices.Sort(databases)
	return api.EnvRollback{Variables: slices.Compact(names), Databases: slices.Compact(databases),
		Redone: undo.Rollback}
}

func (s *Server) dropKeptEnv(w http.ResponseWriter, r *http.Request) {
	s.proposeAndReply(w, r, fsm.DropKeptEnv{Project: r.PathValue("name"), By: s.callerName(r)})
}

func (s *Server) restoreKeptEnv(w http.ResponseWriter, r *http.Request, saved fsm.KeptEnv) {
	saved.Project = r.PathValue("name")
	err := validateEnvRequest(api.EnvRequest{Services: []string{saved.Service}, Set: saved.Spec().Environment()})
	for _, name := range saved.Names() {
		if err == nil {
			err = fsm.CheckAttachment(saved.Variables[name].Attachment)
		}
	}
	var sealed appspec.Spec
	if err == nil {
		sealed, err = s.backend.Keys.Seal(saved.Spec())
	}
	if err != nil {
		writeError(w, err)
		return
	}
	saved.Variables = sealed.EnvSet
	s.proposeAndReply(w, r, fsm.RestoreKeptEnv{Kept: saved, By: s.callerName(r)})
}
