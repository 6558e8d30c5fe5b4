package agent

import (
	"fmt"

	"orch/agent/api"
	"orch/fsm"
)

// impairedShadowedPorts reports the ports that a restored service declares but another publishes.
func impairedShadowedPorts(v *fsm.State) (out []api.Impairment) {
	for _, p := range v.ShadowedPorts() {
		out = append(out, api.Impairment{
			What: "port", Subject: fmt.Sprintf("%s/%d", p.Service, p.Port),
			Reason:  fmt.Sprintf("%s declares port %d, which %s published first", p.Service, p.Port, p.Owner),
			Meaning: fmt.Sprintf("%s gets no connections there; give one of the two another port in its file", p.Service),
		})
	}
	return out
}
