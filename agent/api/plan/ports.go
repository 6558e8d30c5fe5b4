package plan

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PlanPortMove is a container that is replaced by one on another port, so that its own can be
// published.
type PlanPortMove struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
	Port    int    `json:"port"`
	// Pause is set if requests for its service wait until the new container is healthy.
	Pause bool `json:"pause,omitempty"`
}

// planPortMoves lists the containers of other services that spec displaces. after is v with spec
// applied.
func planPortMoves(v, after *fsm.State, spec appspec.Spec) (moves []PlanPortMove) {
	if !spec.PublishesContainerPort() {
		return nil
	}

	displaced := func(c fsm.Container) bool {
		restartsOnSamePort := c.NextNode != "" && c.NextPort == 0
		needsPort := c.Desired == fsm.Running || restartsOnSamePort
		if c.Service == spec.Name || !needsPort {
			return false
		}
		return after.PortOwner(c.Port) == spec.Name && v.PortOwner(c.Port) != spec.Name
	}

	for _, c := range v.Containers {
		if !displaced(c) {
			continue
		}

		sv, _ := v.Service(c.Service)
		if sv.Spec.RunOnce { // it keeps its port until it has finished
			continue
		}

		rows := v.Rows(c.Service)
		staying := slices.DeleteFunc(slices.Clone(rows), displaced)
		pause := v.StopsFirst(sv.Spec) && pauses(sv.Spec, len(rows)-len(staying), len(rows))
		moves = append(moves, PlanPortMove{c.Service, c.Number, c.Port, pause})
	}

	return moves
}

// nextPorts predicts the ports of the next n containers. Past the end of the range it gives 0,
// which leaves the port open.
func nextPorts(v *fsm.State, base, n int) []int {
	ports, unavailable := make([]int, n), v.UnavailablePorts()
	port := base
	for _, c := range v.Containers {
		port = max(port, c.Port, c.NextPort)
	}
	for i := 0; i < n && port <= appspec.MaxPort; port++ {
		if !unavailable[port] {
			ports[i] = port
			i++
		}
	}
	return ports
}
