package server

import (
	"cmp"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

var containerRoutes = []route{
	{"GET /v1/ps", (*Server).ps, anyRole, filtered, read("ps")},
}

// ps serves the container table. With all=1 it adds what has no row: finished containers, and the
// first container of each service that waits for a dependency or a node.
func (s *Server) ps(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	rows := api.RowsAt(v, s.now())
	s.markUnleased(v, rows)
	if r.URL.Query().Get("all") == "1" {
		rows = api.WithUnscheduled(v, rows, s.unplacedRows(v))
	}
	writeJSON(w, http.StatusOK, filterOf(r, v).rows(rows))
}

// UnplacedLister asks the scheduler which containers no node can take.
type UnplacedLister interface {
	// UnplacedRows returns the number of the first such container and the reason, by service.
	UnplacedRows(v *fsm.State) map[string]fsm.Container
}

// unplacedRows asks about the whole state where it can, because other projects take up room too.
func (s *Server) unplacedRows(v *fsm.State) map[string]fsm.Container {
	if s.backend.Unplaced == nil {
		return nil
	}
	if s.scope != nil && v == s.scope.View() {
		v = s.scope.StateReader.View()
	}
	return s.backend.Unplaced.UnplacedRows(v)
}

// LeaseReporter knows the leases that this node holds for volumes with if_lost: restore.
type LeaseReporter interface {
	// MissingLease returns why a row of this node cannot run for lack of a lease, or "".
	MissingLease(v *fsm.State, row fsm.Container) string
}

// markUnleased corrects the rows that lack a lease. The state cannot show that, because it happens
// when there is no leader to record it.
func (s *Server) markUnleased(v *fsm.State, rows []api.Row) {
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
				rows[i].Phase, rows[i].State = fsm.Stopped, api.StateStopped
			}
		}
	}
}
