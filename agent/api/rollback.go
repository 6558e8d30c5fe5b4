package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/agent/api/specfile"
	"orch/fsm"
)

func (s *Server) planRollback(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	to, queryErr := queryInt(r, "to")
	var p RollbackPlan
	if err = errors.Join(err, queryErr); err == nil {
		err = s.checkRollbackImage(r.Context(), sv, uint64(to))
	}
	if err == nil {
		p, err = plan.Rollback(s.view(), sv, uint64(to), specfile.AllowedPrefixes)
	}
	if err == nil {
		err = s.checkScope(r.Context(), func(a scope.Access) error { return a.CheckRollback(sv.Name, p.To) })
	}
	reply(w, p, err)
}

// PlanRollback returns what RollBack would do.
func (c *Client) PlanRollback(ctx context.Context, service string, to uint64) (p RollbackPlan, err error) {
	err = c.call(ctx, http.MethodGet, fmt.Sprintf("/v1/services/%s/rollback?to=%d", url.PathEscape(service), to), nil, &p)
	return p, err
}

// rollBack rolls a service back to the given revision, or to the previous good one.
func (s *Server) rollBack(w http.ResponseWriter, r *http.Request) {
	var body struct {
		To  uint64 `json:"to"`
		Why string `json:"why"`
	}

	sv, err := s.lookupService(r)
	if err == nil {
		err = readJSON(w, r, &body)
	}

	deployment, headerErr := s.deploymentOf(r)
	if err = errors.Join(err, headerErr); err != nil {
		writeError(w, err)
		return
	}

	result, err := plan.DescribeRollback(s.view(), sv, body.To, specfile.AllowedPrefixes)
	if err == nil {
		err = s.checkRollbackImage(r.Context(), sv, result.To)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c := fsm.RollBack{Service: sv.Name, Left: result.Left, To: result.To, By: s.callerName(r), Reason: body.Why,
		Deployment: deployment}
	err = s.commit(r.Context(), idempotent, func(ctx context.Context, maybeApplied bool) error {
		_, err := s.backend.Proposer.Propose(ctx, c)
		if maybeApplied && errors.Is(err, fsm.ErrStale) {
			s.backend.Proposer.CatchUp(ctx)
			now, _ := s.view().Service(sv.Name)
			if slices.ContainsFunc(now.Revisions, func(r fsm.Revision) bool { return r.Number == c.Left+1 && r.From == c.To }) {
				return nil // the previous attempt succeeded
			}
		}
		return err
	})
	if errors.Is(err, ErrUnknown) { // the usual advice, to repeat the command, could undo this rollback
		err = fmt.Errorf("%w: service %s may be rolling back to revision %d; check 'orchctl history %[2]s', or repeat the command with --to %[3]d",
			ErrUnknown, sv.Name, c.To)
	}

	reply(w, result, err)
}

// RollBack rolls a service back to a revision; 0 selects the previous good one.
func (c *Client) RollBack(ctx context.Context, service string, to uint64, why string) (r RolledBack, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/rollback", map[string]any{"to": to, "why": why}, &r)
}
