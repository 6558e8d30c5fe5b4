package api

import (
	"context"
	"net/http"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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

// ChangeEnv sets and removes variables. The services then roll out by themselves.
func (c *Client) ChangeEnv(ctx context.Context, req EnvRequest) (changes []EnvChange, err error) {
	path := "/v1/env"
	if req.Project != "" {
		path = projectPath(req.Project) + "/env"
	}
	err = c.call(ctx, http.MethodPost, path, req, &changes)
	return changes, err
}

// AbsentService is a service that its project keeps variables for, until it is applied.
type AbsentService struct {
	Name       string   `json:"name"`
	NameInFile string   `json:"name_in_file"`
	Variables  []string `json:"variables"`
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

// RollBackEnv returns the values that the last change of a project's variables has replaced.
func (c *Client) RollBackEnv(ctx context.Context, project, why string) (result EnvRollback, err error) {
	err = c.call(ctx, http.MethodPost, projectPath(project)+"/env/rollback", EnvRollbackRequest{why}, &result)
	return result, err
}

// DropKeptEnv deletes the variables of a project's absent services. RollBackEnv cannot return them.
func (c *Client) DropKeptEnv(ctx context.Context, project string) error {
	return c.call(ctx, http.MethodDelete, projectPath(project)+"/env", nil, nil)
}

// RestoreKeptEnv adds those variables of a snapshot's absent service that its project lacks.
func (c *Client) RestoreKeptEnv(ctx context.Context, saved fsm.KeptEnv) error {
	return c.call(ctx, http.MethodPost, projectPath(saved.Project)+"/env/restore", saved, nil)
}
