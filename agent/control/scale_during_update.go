package control

import (
	"fmt"

	"orch/fsm"
)

// planLastGoodPlacements scales up with the version that serves, while an update has yet to show that it
// can start. The new rows sort before the update's stand-ins, which therefore stay stand-ins.
func (s replicaSet) planLastGoodPlacements(p *scheduler) (plan []Action) {
	good, ok := s.lastGoodToAdd(p.view)
	if !ok {
		return nil
	}

	missing := min(s.wanted, good.Spec.Scale.Max) // it may not be made for more containers
	for _, row := range s.kept {
		if !row.StandIn || row.Build == good.Build {
			missing--
		}
	}

	reason := fmt.Sprintf("%s; revision %d until revision %d is healthy",
		s.service.Decision.Reason, good.Number, s.service.Newest().Number)
	for i := range missing {
		port := p.allocatePort(s.service.Spec.PortBase)
		if port == 0 {
			break
		}

		number := s.highestNumber + 1 + i
		node, ok := p.nodeFor(placementRequest{spec: good.Spec, number: number})
		if !ok {
			break
		}

		plan = append(plan, Action{fsm.Place{Service: s.service.Name, Number: number, Node: node, Port: port,
			Build: good.Build, Reason: reason}, reason})
	}

	return plan
}

// lastGoodToAdd returns the last good revision, if it still serves and the newest has had no healthy container.
func (s replicaSet) lastGoodToAdd(v *fsm.State) (fsm.Revision, bool) {
	sv := s.service
	newest := sv.Newest().Build
	if v.AtLevel() < fsm.ResilienceLevel || sv.BuildWasGood(newest) || sv.Spec.RunOnce {
		return fsm.Revision{}, false
	}

	good, ok := sv.LastGood()
	if !ok || s.stopFirst || v.StopsFirst(good.Spec) {
		return fsm.Revision{}, false
	}

	serves := false
	for _, row := range v.Rows(sv.Name) {
		hasServed := row.Proven && (sv.Spec.Ready == nil || row.Ready)
		if row.Build == newest && hasServed {
			return fsm.Revision{}, false
		}
		serves = serves || (row.Build == good.Build && v.InRotation(row))
	}

	return good, serves
}
