package chaos

import (
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/fsm"
)

// safetyCheck decides whether the cluster can tolerate an injected fault.
type safetyCheck struct {
	state   *fsm.State
	votes   api.Votes
	upgrade api.Upgrade
}

// checkStable returns an error, with what to do, if the cluster is degraded or a change is in
// progress.
func (c safetyCheck) checkStable() error {
	for _, n := range c.state.Nodes {
		switch {
		case n.Status == fsm.NodeLeft:
		case n.LeaveRequested():
			return fmt.Errorf("%w: node %s is leaving: wait until it is gone from 'orchctl node ls'", api.ErrUnsafeFault, n.ID)
		case n.Leaving():
			return fmt.Errorf("%w: node %s is drained: run 'orchctl node undrain %s' first", api.ErrUnsafeFault, n.ID, n.ID)
		case n.Status != fsm.NodeAlive:
			return fmt.Errorf("%w: node %s is %s: start it, or run 'orchctl node rm %s' if it is permanently lost",
				api.ErrUnsafeFault, n.ID, n.Status, n.ID)
		}
	}

	if !c.upgrade.Finished() {
		return fmt.Errorf("%w: an upgrade is in progress: 'orchctl upgrade' shows what remains", api.ErrUnsafeFault)
	}

	for _, sv := range c.state.Services {
		if newest := sv.Newest(); sv.Removing || newest.Outcome == fsm.Rolling {
			return fmt.Errorf("%w: revision %d of %s is being rolled out, or the service is being removed: wait until 'orchctl status' shows that it is done",
				api.ErrUnsafeFault, newest.Number, sv.Name)
		}

		rows := slices.DeleteFunc(c.state.Rows(sv.Name), func(row fsm.Container) bool {
			return row.StandIn && row.Desired != fsm.Running // it stops after its update has finished
		})
		if healthy, wanted := len(c.healthyRows(sv)), max(sv.Decision.Desired, len(rows)); healthy < wanted {
			return fmt.Errorf("%w: %s has %d healthy containers of %d: wait, or see 'orchctl ps %s'",
				api.ErrUnsafeFault, sv.Name, healthy, wanted, sv.Name)
		}
	}

	return nil
}

// healthyRows returns a service's rotation, without the rows that serve although they fail their checks.
func (c safetyCheck) healthyRows(sv fsm.Service) []fsm.Container {
	return slices.DeleteFunc(c.state.Rotation(sv.Name), func(row fsm.Container) bool { return !row.IsHealthy() })
}

// checkLeaderLoss returns an error if the cluster cannot tolerate losing its leader.
func (c safetyCheck) checkLeaderLoss() error {
	if c.votes.MayLose < 1 {
		return fmt.Errorf("%w: stopping the leader would lose quorum (%d of %d voters healthy): add a third node with 'orchctl join', or fix what 'orchctl status' reports",
			api.ErrUnsafeFault, c.votes.Able, c.votes.All)
	}
	return nil
}

// checkContainerLoss returns an error if a service cannot tolerate losing a container.
func (c safetyCheck) checkContainerLoss(sv fsm.Service) error {
	if volume, waits := c.state.RequiredVolume(sv.Spec); waits {
		return fmt.Errorf("%w: a container of %s cannot be replaced on another node, because its volume %s is on one node only: choose another service (--service)",
			api.ErrUnsafeFault, sv.Name, volume)
	}
	if len(c.healthyRows(sv)) < 2 {
		return fmt.Errorf("%w: %s has only one healthy container: run 'orchctl scale %s 2' first, or choose another service (--service)",
			api.ErrUnsafeFault, sv.Name, sv.Name)
	}
	return nil
}

// chooseContainer picks the target in the requested service, or in the first service that can
// tolerate the fault.
func (c safetyCheck) chooseContainer(req api.ChaosRequest) (fsm.Container, error) {
	var firstRefusal error
	for _, sv := range c.state.Services {
		if req.Service != "" && sv.Name != req.Service {
			continue
		}

		if err := c.checkContainerLoss(sv); err != nil {
			if firstRefusal == nil {
				firstRefusal = err
			}
			continue
		}

		for _, row := range c.healthyRows(sv) {
			if req.Number == 0 || row.Number == req.Number {
				return row, nil
			}
		}

		return fsm.Container{}, fmt.Errorf("%w: %s/%d", fsm.ErrNoSuchRow, sv.Name, req.Number)
	}

	switch {
	case firstRefusal != nil:
		return fsm.Container{}, firstRefusal
	case req.Service != "":
		return fsm.Container{}, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, req.Service)
	}

	return fsm.Container{}, fmt.Errorf("%w: no service is running: deploy one with 'orchctl apply -f FILE'", api.ErrUnsafeFault)
}
