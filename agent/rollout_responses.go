package agent

import "orch/fsm"

// countsBuilds reports whether the proxy should count a service's responses for each build.
func countsBuilds(v *fsm.State, s fsm.Service) bool {
	return v.AtLevel() >= fsm.TrafficLevel && s.Spec.Protocol != fsm.TCP
}
