package plan

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
)

// RolledBack is the response to a rollback.
type RolledBack struct {
	Service string `json:"service"`
	Left    uint64 `json:"left"`
	To      uint64 `json:"to"`
	// Warning says what the rollback means for backups, and which access rules it undoes.
	Warning string `json:"warning,omitempty"`
}

// RollbackPlan describes what a rollback would do.
type RollbackPlan struct {
	RolledBack
	Changes []Change `json:"changes"`
	// StopsFirst is set if each container stops before its replacement starts.
	StopsFirst bool `json:"stops_first,omitempty"`
}

// DescribeRollback resolves the target of a rollback; 0 selects the previous good revision.
func DescribeRollback(v *fsm.State, sv fsm.Service, to uint64, parse AllowParser) (RolledBack, error) {
	if to == 0 {
		target, ok := sv.RollbackTarget()
		if !ok {
			return RolledBack{}, fmt.Errorf("%w: service %s has no earlier good revision: choose one from 'orchctl history %s' and pass it with --to",
				fsm.ErrOutOfRange, sv.Name, sv.Name)
		}
		to = target.Number
	}
	warnings := slices.DeleteFunc([]string{accessRollbackWarning(sv, to, parse)}, func(s string) bool { return s == "" })
	if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == to }); i >= 0 {
		after, _ := Try(v, fsm.RollBack{Service: sv.Name, Left: sv.Newest().Number, To: to})
		warnings = append(warnings, backupRollbackWarnings(v, after, sv.Revisions[i].Spec)...)
	}
	return RolledBack{Service: sv.Name, Left: sv.Newest().Number, To: to, Warning: strings.Join(warnings, "; ")}, nil
}

// Rollback returns what a rollback to a revision would do; 0 selects the previous good one.
func Rollback(v *fsm.State, sv fsm.Service, to uint64, parse AllowParser) (p RollbackPlan, err error) {
	if p.RolledBack, err = DescribeRollback(v, sv, to, parse); err != nil {
		return p, err
	}
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == p.To })
	if i < 0 || p.To == p.Left {
		return p, fmt.Errorf("%w: service %s has no earlier revision %d; run 'orchctl history %[2]s' to list its revisions", ErrBadRequest, sv.Name, to)
	}
	target := sv.Revisions[i]
	target.Spec.SharedWith = sv.Spec.SharedWith // a rollback keeps it
	p.Changes = Diff(sv.Spec, v.WithCurrentBackups(target.Spec))
	p.StopsFirst = target.Build != sv.Newest().Build && v.StopsFirst(target.Spec)
	return p, nil
}
