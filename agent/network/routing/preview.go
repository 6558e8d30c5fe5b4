package routing

import (
	"slices"
	"strings"

	"orch/fsm"
	"orch/proxy"
)

// addPreview completes the entry of a service that belongs to a preview.
func addPreview(p *proxy.Service, v *fsm.State, sv fsm.Service) {
	project, _ := v.Project(sv.Spec.Project)
	if !project.IsPreview() {
		return
	}
	const robots = "X-Robots-Tag"
	p.Headers = append(slices.DeleteFunc(p.Headers, func(h proxy.Header) bool { return strings.EqualFold(h.Name, robots) }),
		proxy.Header{Name: robots, Value: "noindex"})
	p.Preview = proxy.Preview{Project: project.Name, Asleep: sv.Asleep}
	if len(v.Rows(sv.Name)) == 0 && !sv.Stopped {
		p.Preview.NoRoom = project.Preview.Sleep.NoRoom
	}
	if sv.Asleep { // its containers are about to stop, and so are those that they call
		p.Targets = nil
		for i := range p.Rows {
			p.Rows[i].Draining = true
		}
	}
}
