package runner

import (
	"context"
	"net"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// The engine gives the address of a stopped container to the next one that starts. While the worker
// cannot write to the state, the state may therefore name an address at which another container
// responds.

// reportsAddresses reports whether passes must tell the proxy where the containers are.
func (w *Worker) reportsAddresses() bool { return !w.Ready() || w.isLeaderless() }

// reportAddresses tells the proxy where this node's containers are according to a listing. It skips
// the rows that were busy during the listing.
func (w *Worker) reportAddresses(list []Container, busy map[rowKey]bool) {
	if w.cfg.RoutedView == nil {
		return
	}
	present := groupByRow(list)
	for _, row := range w.cfg.RoutedView().RowsOn(w.cfg.Node) {
		k := rowKey{row.Service, row.Number}
		if row.LocalAddr == "" || busy[k] {
			continue
		}
		switch current, _, _ := (planInput{row: &row, present: present[k]}).splitContainers(); {
		case current == nil || !isAlive(*current):
			w.cfg.AddrChanged(row, "")
		case current.State == stateRunning:
			w.cfg.AddrChanged(row, current.Addr)
		}
	}
}

// watchAddresses reports the addresses at each interval until ctx is done. It takes the place of the
// passes while the node serves from its saved state.
func (w *Worker) watchAddresses(ctx context.Context) {
	for w.cfg.RoutedView != nil {
		if list, err := w.listContainers(ctx); err == nil {
			w.reportAddresses(list, nil)
		}
		if !backoff.Sleep(ctx, w.cfg.Interval) {
			return
		}
	}
}

// registeredHostIP returns the address that containers must be published on, or "" until the state has it.
func (w *Worker) registeredHostIP(v *fsm.State) string {
	if w.cfg.IsRegistered == nil || !w.cfg.IsRegistered(v) {
		return ""
	}
	return w.cfg.HostIP
}

// isOnOldAddress reports whether a container must be replaced, because it is published on an address that
// the node has left. One that runs once, or is draining, may finish.
func (in planInput) isOnOldAddress(c Container) bool {
	if c.State != stateRunning || in.spec.RunOnce || in.row.Desired != fsm.Running {
		return false
	}
	published, wanted := net.ParseIP(c.HostIP), net.ParseIP(in.hostIP)
	if published == nil || published.IsUnspecified() || wanted == nil {
		return false
	}
	return !published.Equal(wanted)
}
