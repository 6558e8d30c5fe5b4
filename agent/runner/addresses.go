package runner

import (
	"context"
	"net"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// The engine gives the address of a stopped container to the next one that starts. While the runner
// cannot write to the state, the state may therefore name an address at which another container
// responds.

// reportsAddresses reports whether passes must tell the proxy where the containers are.
func (r *Runner) reportsAddresses() bool { return !r.Ready() || r.isLeaderless() }

// reportAddresses tells the proxy where this node's containers are according to a listing. It skips
// the rows that were busy during the listing.
func (r *Runner) reportAddresses(list []Container, busy map[rowKey]bool) {
	if r.cfg.RoutedView == nil {
		return
	}
	present := groupByRow(list)
	for _, row := range r.cfg.RoutedView().RowsOn(r.cfg.Node) {
		k := rowKey{row.Service, row.Number}
		if row.LocalAddr == "" || busy[k] {
			continue
		}
		switch current, _, _ := (planInput{row: &row, present: present[k]}).splitContainers(); {
		case current == nil || !isAlive(*current):
			r.cfg.AddrChanged(row, "")
		case current.State == stateRunning:
			r.cfg.AddrChanged(row, current.Addr)
		}
	}
}

// watchAddresses reports the addresses at each interval until ctx is done. It takes the place of the
// passes while the node serves from its saved state.
func (r *Runner) watchAddresses(ctx context.Context) {
	for r.cfg.RoutedView != nil {
		if list, err := r.listContainers(ctx); err == nil {
			r.reportAddresses(list, nil)
		}
		if !backoff.Sleep(ctx, r.cfg.Interval) {
			return
		}
	}
}

// registeredHostIP returns the address that containers must be published on, or "" until the state has it.
func (r *Runner) registeredHostIP(v *fsm.State) string {
	if r.cfg.IsRegistered == nil || !r.cfg.IsRegistered(v) {
		return ""
	}
	return r.cfg.HostIP
}

// isOnOldAddress reports whether a container must be replaced, because it is published on an address that
// the node has left. One that runs once, or is draining, may finish.
func (in planInput) isOnOldAddress(c Container) bool {
	if c.State != stateRunning || in.spec.RunOnce || in.row.Desired != fsm.Running {
		return false
	}
	return in.hasOldAddress(c)
}

// hasOldAddress reports whether a container publishes its port on an address that the node no longer has.
func (in planInput) hasOldAddress(c Container) bool {
	published, wanted := net.ParseIP(c.HostIP), net.ParseIP(in.hostIP)
	if published == nil || published.IsUnspecified() || wanted == nil {
		return false
	}
	return !published.Equal(wanted)
}
