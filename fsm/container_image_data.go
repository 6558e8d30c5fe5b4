package fsm

import "orch/fsm/appspec"

// HasImageData reports whether the row has data that exists only on its node, in a VOLUME of its image.
func (c *Container) HasImageData() bool { return c.ImageData != "" && !c.StandIn }

// StopsFirstForImageData reports whether a service gets no stand-ins, because they would serve without the data that
// its rows have in a VOLUME of their image, and would take writes with them when they end.
func (s *State) StopsFirstForImageData(sv Service) bool {
	if sv.Spec.Rollout.Order == appspec.StartFirst {
		return false
	}

	rows := s.rows(sv.Name)
	for i := range rows {
		if rows[i].HasImageData() {
			return true
		}
	}
	return false
}
