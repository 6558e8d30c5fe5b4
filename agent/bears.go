package agent

import (
	"fmt"

	"orch/agent/api"
	"orch/fsm"
)

// safetyCheck is what is known of a cluster when it is asked whether it bears a fault.
type safetyCheck struct {
	state   *fsm.State
	votes   api.Votes
	upgrade api.Upgrade
}

// checkStable says why the cluster has enough to do already, and what ends that, or nil.
func (b safetyCheck) checkStable() error {
	for _, n := range b.state.Nodes {
		switch {
		case n.Status == fsm.NodeLeft:
		case n.ToldToLeave():
			return fmt.Errorf("%w: node %s is leaving: wait until 'orchctl nodes' shows it no more", api.ErrUnborne, n.ID)
		case n.Leaving():
			return fmt.Errorf("%w: node %s is drained: 'orchctl undrain %s' first", api.ErrUnborne, n.ID, n.ID)
		case n.Status != fsm.NodeAlive:
			return fmt.Errorf("%w: node %s is %s: start it, or 'orchctl remove %s' if it is lost for good", api.ErrUnborne, n.ID, n.Status, n.ID)
		}
	}
	if !b.upgrade.Finished() {
		return fmt.Errorf("%w: an upgrade is under way: 'orchctl upgrade' says what is left to do", api.ErrUnborne)
	}
	for _, sv := range b.state.Services {
		if newest := sv.Newest(); sv.Removing || newest.Outcome == fsm.Rolling {
			return fmt.Errorf("%w: revision %d of %s is being rolled out, or the service removed: wait until 'orchctl status' shows nothing of it", api.ErrUnborne, newest.Number, sv.Name)
		}
		if healthy := len(b.state.Rotation(sv.Name)); healthy < sv.Decision.Desired || healthy < len(b.state.Rows(sv.Name)) {
			return fmt.Errorf("%w: %s has %d healthy containers of %d: wait, or see 'orchctl ps %s'", api.ErrUnborne, sv.Name, healthy, max(sv.Decision.Desired, len(b.state.Rows(sv.Name))), sv.Name)
		}
	}
	return nil
}

// checkLeaderLoss says why the cluster does not bear the loss of its leader, or nil.
func (b safetyCheck) checkLeaderLoss() error {
	if b.votes.MayLose < 1 {
		return fmt.Errorf("%w: %d of %d votes can be given, and none may be lost: without a quorum nothing heals. 'orchctl join' a third node, or mend what 'orchctl status' names", api.ErrUnborne, b.votes.Able, b.votes.All)
	}
	return nil
}

// checkContainerLoss says why a service does not bear the loss of a container, or nil.
func (b safetyCheck) checkContainerLoss(sv fsm.Service) error {
	if volume, waits := b.state.Awaits(sv.Spec); waits {
		return fmt.Errorf("%w: nothing can stand in for a container of %s, for the data of its volume %s are in one place: choose another service (--service)", api.ErrUnborne, sv.Name, volume)
	}
	if len(b.state.Rotation(sv.Name)) < 2 {
		return fmt.Errorf("%w: %s has one healthy container: 'orchctl scale %s 2' first, or choose another service (--service)", api.ErrUnborne, sv.Name, sv.Name)
	}
	return nil
}

// chooseContainer finds the container that is hit: of the service that is named, or else of the first that
// bears it.
func (b safetyCheck) chooseContainer(o api.ChaosOrder) (fsm.Container, error) {
	var why error
	for _, sv := range b.state.Services {
		if o.Service != "" && sv.Name != o.Service {
			continue
		}
		if err := b.checkContainerLoss(sv); err != nil {
			if why == nil {
				why = err
			}
			continue
		}
		for _, row := range b.state.Rotation(sv.Name) {
			if o.Number == 0 || row.Number == o.Number {
				return row, nil
			}
		}
		return fsm.Container{}, fmt.Errorf("%w: %s/%d", fsm.ErrNoSuchRow, sv.Name, o.Number)
	}
	switch {
	case why != nil:
		return fsm.Container{}, why
	case o.Service != "":
		return fsm.Container{}, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, o.Service)
	}
	return fsm.Container{}, fmt.Errorf("%w: no service runs: 'orchctl apply -f FILE' adds one", api.ErrUnborne)
}
