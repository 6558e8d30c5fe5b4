package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"orch/fsm"
)

// RollbackPlan describes what a rollback would do.
type RollbackPlan struct {
	RolledBack
	Changes []Change `json:"changes"`
	// StopsFirst is set if each container stops before its replacement starts.
	StopsFirst bool `json:"stops_first,omitempty"`
}

// describeRollback resolves the target of a rollback; 0 selects the previous good revision.
func describeRollback(v *fsm.State, sv fsm.Service, to uint64) (RolledBack, error) {
	if to == 0 {
		target, ok := sv.RollbackTarget()
		if !ok {
			return RolledBack{}, fmt.Errorf("%w: service %s has no earlier good revision: choose one from 'orchctl history %s' and pass it with --to",
				fsm.ErrOutOfRange, sv.Name, sv.Name)
		}
		to = target.Number
	}
	warnings := slices.DeleteFunc([]string{accessRollbackWarning(sv, to)}, func(s string) bool { return s == "" })
	if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == to }); i >= 0 {
		after, _, _ := fsm.Apply(v, v.Applied+1, v.Term, v.Stamp, fsm.RollBack{Service: sv.Name, Left: sv.Newest().Number, To: to})
		warnings = append(warnings, backupRollbackWarnings(v, after, sv.Revisions[i].Spec)...)
	}
	return RolledBack{Service: sv.Name, Left: sv.Newest().Number, To: to, Warning: strings.Join(warnings, "; ")}, nil
}

func (s *Server) planRollback(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	to, queryErr := queryInt(r, "to")
	var plan RollbackPlan
	if err = errors.Join(err, queryErr); err == nil {
		plan.RolledBack, err = describeRollback(s.view(), sv, uint64(to))
	}
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == plan.To })
	if err == nil && (i < 0 || plan.To == plan.Left) {
		err = fmt.Errorf("%w: service %s has no earlier revision %d; run 'orchctl history %[2]s' to list its revisions", ErrBadRequest, sv.Name, to)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	target := sv.Revisions[i]
	plan.Changes = Diff(sv.Spec, s.view().WithCurrentBackups(target.Spec))
	plan.StopsFirst = target.Build != sv.Newest().Build && s.view().StopsFirst(target.Spec)
	writeJSON(w, http.StatusOK, plan)
}

// PlanRollback returns what RollBack would do.
func (c *Client) PlanRollback(ctx context.Context, service string, to uint64) (p RollbackPlan, err error) {
	err = c.call(ctx, http.MethodGet, fmt.Sprintf("/v1/services/%s/rollback?to=%d", url.PathEscape(service), to), nil, &p)
	return p, err
}
