package api

import (
	"context"
	"net/http"

	"orch/agent/api/plan"
)

func (s *Server) listNextCheckpoints(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	writeJSON(w, http.StatusOK, plan.NextCheckpoints(s.wholeView(), s.ownProjects()))
}

// NextCheckpoints returns RepositoryStatus.Projects. Unlike the rest of that status, a scoped user may read it.
func (c *Client) NextCheckpoints(ctx context.Context) (list []NextCheckpoint, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/backup/projects", nil, &list)
	return list, err
}

// checkRollbackSource keeps a rollback from stopping a project for a checkpoint that it could not restore. During
// another rollback the project is down already, and nothing must prevent the undo.
func (s *Server) checkRollbackSource(ctx context.Context, p ProjectRollbackPlan) error {
	check := s.backend.Backups.CheckCheckpoint
	if check == nil || p.Checkpoint == nil || s.wholeView().History(p.Project).Rollback.InProgress() {
		return nil
	}
	return check(ctx, p.Checkpoint.ID)
}
