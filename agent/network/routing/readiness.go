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

	p.Readiness = p.Readiness || sv.Spec.Ready != nil
	if p.Readiness {
		p.Drain = time.Duration(sv.Spec.Drain)
	}
}

// lostNodes returns the nodes that are dead or have left.
func lostNodes(v *fsm.State) (ids []string) {
	for _, n := range v.Nodes {
		if n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
