package fsm

// IsReady reports whether a row is healthy and passes the readiness check of its own build, if there
// is one. An older image may not support the newest check.
func (sv Service) IsReady(c Container) bool {
	return c.Status && (c.Ready || sv.SpecOf(c).Ready == nil)
}

// PassesRolloutCheck reports whether a row is healthy and passes the rollout.check of its build, if
// there is one.
func (sv Service) PassesRolloutCheck(c Container) bool {
	return c.Status && (c.Checked || sv.SpecOf(c).Rollout.Check == nil)
}

// ReadyRows returns the rows in rotation that are ready. Only these get traffic.
func (s *State) ReadyRows(sv Service) []Container {
	return filter(s.rows(sv.Name), func(c Container) bool { return s.InRotation(c) && sv.IsReady(c) })
}

// carryOverReadiness is called before next becomes the newest revision of sv. Healthy rows that get
// their first readiness check stay ready until it fails, so that adding one drops no traffic. The
// results of a check that is removed are cleared.
func (d *draft) carryOverReadiness(sv Service, next Revision) {
	for i, row := range d.Containers {
		if row.Service != sv.Name || row.Build != next.Build {
			continue
		}
		updated, spec := row, next.specInForce(row)
		if spec.Ready == nil {
			updated.Ready, updated.UnreadyReason = false, ""
		} else if sv.SpecOf(row).Ready == nil {
			updated.Ready = row.Status
		}
		updated.Checked = row.Checked && spec.Rollout.Check != nil
		if updated != row {
			updated.Index = d.index
			*d.touchRow(i) = updated
		}
	}
}
