package routing

import (
	"time"

	"orch/fsm"
	"orch/proxy"
)

// addReadiness marks the unready targets of a service, and tells the proxy when to close the
// connections to them.
func addReadiness(p *proxy.Service, v *fsm.State, sv fsm.Service) {
	for i, t := range p.Targets {
		if c, _ := v.Container(sv.Name, t.Number); sv.SpecOf(c).Ready != nil {
			p.Readiness, p.Targets[i].Unready = true, !sv.IsReady(c)
		}
	}
	if p.Readiness = p.Readiness || sv.Spec.Ready != nil; !p.Readiness {
		return
	}
	p.Drain = time.Duration(sv.Spec.Drain)
	for _, n := range v.Nodes {
		if n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft {
			p.LostNodes = append(p.LostNodes, n.ID)
		}
	}
}
