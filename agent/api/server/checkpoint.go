package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var checkpointRoutes = []route{
	{"GET /v1/backup/projects", (*Server).listNextCheckpoints, anyRole, filtered, read("backup status")},
	{"POST /v1/projects/{name}/checkpoints", withHistory(withBody((*Server).beginCheckpoint)),
		deploy, projectInPath, action("checkpoint", "timeout").unless(dryInBody)},
	{"GET /v1/projects/{name}/checkpoints/{id}", withHistory((*Server).getCheckpoint),
		anyRole, projectInPath, read("history")},
}

func (s *Server) beginCheckpoint(w http.ResponseWriter, r *http.Request, req api.CheckpointRequest) {
	for volume, mode := range req.Modes {
		if !slices.Contains([]string{"", appspec.CheckpointAuto, appspec.CheckpointRequired, appspec.CheckpointOff},
			mode) {
			writeError(w, fmt.Errorf(`%w: modes: expected "auto", "required" or "off" for volume %.80q, got %.80q`,
				api.ErrBadRequest, volume, mode))
			return
		}
	}

	for volume, method := range req.Methods {
		if !slices.Contains([]string{"", appspec.QuiescePause, appspec.QuiesceStop, appspec.StandbyDump}, method) {
			writeError(w, fmt.Errorf(`%w: methods: expected "pause", "stop", "dump" or "" for volume %.80q, got %.80q`,
				api.ErrBadRequest, volume, method))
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
		err = fmt.Errorf("%w: this node has yet to learn of the checkpoint", api.ErrUnknown)
	}

	reply(w, p, err)
}

func (s *Server) getCheckpoint(w http.ResponseWriter, r *http.Request) {
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if id == 0 {
		writeError(w, fmt.Errorf("%w: id: expected the number of a checkpoint, got %.80q",
			api.ErrBadRequest, r.PathValue("id")))
		return
	}
	writeJSON(w, http.StatusOK, plan.DescribeCheckpoint(s.view(), r.PathValue("name"), id, s.now()))
}

func (s *Server) listNextCheckpoints(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	writeJSON(w, http.StatusOK, plan.NextCheckpoints(s.wholeView(), s.ownProjects()))
}

// checkRollbackSource keeps a rollback from stopping a project for a checkpoint that it could not restore. During
// another rollback the project is down already, and nothing must prevent the undo.
func (s *Server) checkRollbackSource(ctx context.Context, p api.ProjectRollbackPlan) error {
	check := s.backend.Backups.CheckCheckpoint
	if check == nil || p.Checkpoint == nil || s.wholeView().History(p.Project).Rollback.InProgress() {
		return nil
	}
	return check(ctx, p.Checkpoint.ID)
}
