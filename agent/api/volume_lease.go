package api

import (
	"cmp"

	"orch/fsm"
)

// LeaseReporter knows the leases that this node holds for volumes with if_lost: restore.
type LeaseReporter interface {
	// MissingLease returns why a row of this node cannot run for lack of a lease, or "".
	MissingLease(v *fsm.State, row fsm.Container) string
}

// markUnleased corrects the rows that lack a lease. The state cannot show that, because it happens
// when there is no leader to record it.
func (s *Server) markUnleased(v *fsm.State, rows []Row) {
	if s.backend.Leases == nil {
		return
	}
	for i, r := range rows {
		row, _ := v.Container(r.Service, r.Number)
		if reason := s.backend.Leases.MissingLease(v, row); reason != "" {
			rows[i].Status = false
			rows[i].Degraded = false
			rows[i].Turn = 0
			rows[i].Reason, rows[i].Code = reason, cmp.Or(r.Code, fsm.CauseOther)
			if r.Phase == fsm.Running {
				rows[i].Phase, rows[i].State = fsm.Stopped, StateStopped
			}
		}
	}
}
