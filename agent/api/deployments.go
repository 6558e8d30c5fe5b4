package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var deploymentRoutes = []route{
	{"GET /v1/projects/{name}/deployments", withHistory((*Server).listDeployments),
		anyRole, projectInPath, read("history")},
	{"POST /v1/projects/{name}/checkpoints", withHistory(withBody((*Server).beginCheckpoint)),
		deploy, projectInPath, action("checkpoint", "timeout").unless(dryInBody)},
	{"GET /v1/projects/{name}/checkpoints/{id}", withHistory((*Server).getCheckpoint),
		anyRole, projectInPath, read("history")},
	{"POST /v1/projects/{name}/rollback", withHistory(withBody((*Server).rollBackProject)),
		deploy, projectInPath, action("rollback", "to", "atomic").unless(dryInBody)},
	{"POST /v1/projects/{name}/deadline", withHistory(withBody((*Server).setDeadline)),
		deploy, projectInPath, action("apply --atomic", "wait", "clear")},
	{"POST /v1/projects/{name}/data-rollback", withHistory(withBody((*Server).rollBackData)),
		admin, projectInPath, action("rollback --with-data", "to", "volumes").unless(dryInBody)},
}

// withHistory refuses a request unless the cluster records deployments, and has the project.
func withHistory(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		lagErr := s.backend.Proposer.CatchUp(r.Context())
		refusal := checkHistory(s.view(), r.PathValue("name"))

		// An apply takes no checkpoint after a refusal, so only a node with the leader's state may give one.
		if refusal != nil || errors.Is(lagErr, ErrNotReady) {
			writeError(w, cmp.Or(lagErr, refusal))
			return
		}
		next(s, w, r)
	}
}

func checkHistory(v *fsm.State, project string) error {
	if v.AtLevel() < fsm.DeploymentLevel {
		return levelError(v, "the deployments of projects", fsm.DeploymentLevel)
	}
	if _, exists := v.Project(project); !exists {
		return fmt.Errorf("%w: %.80q", fsm.ErrNoSuchProject, project)
	}
	return nil
}

// now returns the cluster time (ms).
func (s *Server) now() int64 { return max(s.view().Stamp, s.backend.Status.Report().Now) }

// clocks reads the wall clock first, so that a delay makes a converted time earlier, not later.
func (s *Server) clocks() plan.Now { return plan.Now{Wall: time.Now(), Cluster: s.now()} }

func (s *Server) listDeployments(w http.ResponseWriter, r *http.Request) {
	v, project := s.wholeView(), r.PathValue("name")
	now := s.clocks()
	list := plan.Deployments(v, project, now)
	noteCrashesAfterRollback(v, project, list, now.Cluster)
	writeJSON(w, http.StatusOK, list)
}

// Deployments returns the deployments of a project, newest first.
func (c *Client) Deployments(ctx context.Context, project string) (list []DeploymentInfo, err error) {
	err = c.call(ctx, http.MethodGet, projectPath(project)+"/deployments", nil, &list)
	return list, err
}

const (
	// DeploymentHeader has the fsm.DeploymentRequest of a change, as escaped JSON.
	DeploymentHeader = "Orch-Deployment"
	// maxDeploymentHeader is enough for the names of all services that a project can have, if they fit in a command.
	maxDeploymentHeader = fsm.MaxCommand
)

type deploymentKey struct{}

// WithDeployment returns a context with which Apply, Delete, Restart and RollBack belong to a deployment.
// Without one, each is a deployment of its own.
func WithDeployment(ctx context.Context, r fsm.DeploymentRequest) context.Context {
	return context.WithValue(ctx, deploymentKey{}, r)
}

func setDeploymentHeader(ctx context.Context, header http.Header) {
	if r, ok := ctx.Value(deploymentKey{}).(fsm.DeploymentRequest); ok {
		if fsm.IsRemovalCommand(r.Command) {
			setRemovalHeader(header, r)
			return
		}
		r.Why = fmt.Sprintf("%.*s", fsm.MaxReason, r.Why) // the state keeps no more
		text, _ := json.Marshal(r)                        // it has only strings and numbers
		header.Set(DeploymentHeader, url.QueryEscape(string(text)))
	}
}

// deploymentOf returns the deployment that a request names, or nil if it names none or the cluster records none.
func (s *Server) deploymentOf(r *http.Request) (request *fsm.DeploymentRequest, err error) {
	text := r.Header.Get(DeploymentHeader)
	if text == "" || s.view().AtLevel() < fsm.DeploymentLevel {
		return nil, nil
	}

	commands := []string{fsm.CommandApply, fsm.CommandRollback, fsm.CommandRestart}
	plain, _ := url.QueryUnescape(text) // it is then empty, which is no JSON
	request = &fsm.DeploymentRequest{}
	if len(text) > maxDeploymentHeader || json.Unmarshal([]byte(plain), request) != nil ||
		!slices.Contains(commands, request.Command) ||
		slices.ContainsFunc(request.Remaining, func(name string) bool { return url.QueryEscape(name) != name }) {
		return nil, fmt.Errorf("%w: header %s: expected at most %d bytes of escaped JSON, with a command among %v "+
			"and service names as remaining, got %.80q",
			ErrBadRequest, DeploymentHeader, maxDeploymentHeader, commands, text)
	}

	if s.view().AtLevel() < fsm.IntegrityLevel {
		request.Subject = ""
		request.Wait = 0
		request.Migrates = false
	}

	return request, nil
}

// CheckpointRequest is the body of a request for a checkpoint.
type CheckpointRequest struct {
	// Modes has the backup.checkpoint of the volumes that have a backup in the file that is being applied.
	Modes map[string]string `json:"modes,omitempty"`
	// Methods has the appspec.Backup.Method of each volume in that file, or "" for one without a backup.
	Methods map[string]string `json:"methods,omitempty"`
	// Migrates is set if the apply runs a before command or a one-time service.
	Migrates bool `json:"migrates,omitempty"`
	// Commit and Services are those of the apply. They show whether it continues an interrupted one.
	Commit   string           `json:"commit,omitempty"`
	Services []string         `json:"services,omitempty"`
	Timeout  appspec.Duration `json:"timeout,omitempty"` // for the copies
	Dry      bool             `json:"dry,omitempty"`     // only plan
}

func (s *Server) beginCheckpoint(w http.ResponseWriter, r *http.Request, req CheckpointRequest) {
	for volume, mode := range req.Modes {
		if !slices.Contains([]string{"", appspec.CheckpointAuto, appspec.CheckpointRequired, appspec.CheckpointOff},
			mode) {
			writeError(w, fmt.Errorf(`%w: modes: expected "auto", "required" or "off" for volume %.80q, got %.80q`,
				ErrBadRequest, volume, mode))
			return
		}
	}

	for volume, method := range req.Methods {
		if !slices.Contains([]string{"", appspec.QuiescePause, appspec.QuiesceStop, appspec.StandbyDump}, method) {
			writeError(w, fmt.Errorf(`%w: methods: expected "pause", "stop", "dump" or "" for volume %.80q, got %.80q`,
				ErrBadRequest, volume, method))
			return
		}
	}

	v, project := s.wholeView(), r.PathValue("name")
	p := plan.CheckpointBefore(v, project, plan.Release{Modes: req.Modes, Methods: req.Methods, Migrates: req.Migrates})
	apply := fsm.DeploymentRequest{Command: fsm.CommandApply, Commit: req.Commit, Migrates: true}
	last := v.History(project).Latest()
	status := v.CheckpointStatus(v.History(project), last.Request.Checkpoint, s.now())
	if last.IsContinuedBy(apply, req.Services) && status.Usable() {
		p = plan.ContinuedCheckpoint(v.History(project), p)
	}

	if req.Dry || len(p.Volumes) == 0 {
		writeJSON(w, http.StatusOK, p)
		return
	}

	c := fsm.BeginCheckpoint{Project: project, Request: rand.Text(), Volumes: p.Volumes, Timeout: req.Timeout,
		NewBackups: plan.NewBackups(v, project, p), By: s.callerName(r)}
	err := s.commitCommand(r.Context(), idempotent, c)
	for _, begun := range s.view().History(project).Checkpoints {
		if begun.Request == c.Request {
			p.ID = begun.ID
		}
	}
	if err == nil && p.ID == 0 {
		err = fmt.Errorf("%w: this node has yet to learn of the checkpoint", ErrUnknown)
	}

	reply(w, p, err)
}

// BeginCheckpoint begins a checkpoint of a project, unless the plan has no volumes. Checkpoint shows its progress.
func (c *Client) BeginCheckpoint(ctx context.Context, project string,
	req CheckpointRequest) (p CheckpointPlan, err error) {
	return p, c.call(ctx, http.MethodPost, projectPath(project)+"/checkpoints", req, &p)
}

func (s *Server) getCheckpoint(w http.ResponseWriter, r *http.Request) {
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if id == 0 {
		writeError(w, fmt.Errorf("%w: id: expected the number of a checkpoint, got %.80q",
			ErrBadRequest, r.PathValue("id")))
		return
	}
	writeJSON(w, http.StatusOK, plan.DescribeCheckpoint(s.view(), r.PathValue("name"), id, s.now()))
}

// Checkpoint describes a checkpoint. One that the cluster does not know counts as expired.
func (c *Client) Checkpoint(ctx context.Context, project string, id uint64) (info CheckpointInfo, err error) {
	err = c.call(ctx, http.MethodGet, fmt.Sprintf("%s/checkpoints/%d", projectPath(project), id), nil, &info)
	return info, err
}
