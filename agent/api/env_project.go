package api

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
)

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

// AbsentService is a service that its project keeps variables for, until it is applied.
type AbsentService struct {
	Name       string   `json:"name"`
	NameInFile string   `json:"name_in_file"`
	Variables  []string `json:"variables"`
}

func absentServices(v *fsm.State, project string) (list []AbsentService) {
	for _, k := range v.ProjectKeptEnv(project) {
		list = append(list, AbsentService{k.Service, k.NameInFile, k.Names()})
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

// EnvRollback is what undoing the last change of a project's variables has done.
type EnvRollback struct {
	Services []EnvChange `json:"services"`
	// Variables are the names that the undone command had changed.
	Variables []string `json:"variables"`
	// Redone is set if that command was itself a rollback.
	Redone bool `json:"redone,omitempty"`
	// Databases are attached again, by URLs that a new password has not reached meanwhile.
	Databases []string `json:"databases,omitempty"`
}

// EnvRollbackRequest is the body of Client.RollBackEnv.
type EnvRollbackRequest struct {
	Why string `json:"why,omitempty"`
}

func (s *Server) rollBackEnv(w http.ResponseWriter, r *http.Request, req EnvRollbackRequest) {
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

func describeUndo(undo fsm.EnvUndo) EnvRollback {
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
	return EnvRollback{Variables: slices.Compact(names), Databases: slices.Compact(databases), Redone: undo.Rollback}
}

// RollBackEnv returns the values that the last change of a project's variables has replaced.
func (c *Client) RollBackEnv(ctx context.Context, project, why string) (result EnvRollback, err error) {
	err = c.call(ctx, http.MethodPost, projectPath(project)+"/env/rollback", EnvRollbackRequest{why}, &result)
	return result, err
}

func (s *Server) dropKeptEnv(w http.ResponseWriter, r *http.Request) {
	s.proposeAndReply(w, r, fsm.DropKeptEnv{Project: r.PathValue("name"), By: s.callerName(r)})
}

// DropKeptEnv deletes the variables of a project's absent services. RollBackEnv cannot return them.
func (c *Client) DropKeptEnv(ctx context.Context, project string) error {
	return c.call(ctx, http.MethodDelete, projectPath(project)+"/env", nil, nil)
}

func (s *Server) restoreKeptEnv(w http.ResponseWriter, r *http.Request, saved fsm.KeptEnv) {
	saved.Project = r.PathValue("name")
	err := validateEnvRequest(EnvRequest{Services: []string{saved.Service}, Set: saved.Spec().Environment()})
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

// RestoreKeptEnv adds those variables of a snapshot's absent service that its project lacks.
func (c *Client) RestoreKeptEnv(ctx context.Context, saved fsm.KeptEnv) error {
	return c.call(ctx, http.MethodPost, projectPath(saved.Project)+"/env/restore", saved, nil)
}
