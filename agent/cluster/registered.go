package cluster

import (
	"context"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// IsRegistered reports whether the state has this process's address for the node. It does not for a
// clone that has started while the original runs.
func (m *Member) IsRegistered(v *fsm.State) bool {
	recorded, _ := v.Node(m.cfg.NodeID)
	return recorded.APIAddr == m.cfg.nodeRecord("").APIAddr
}

// WaitRegistered waits while the state has another address for this node. This process may be a clone until then,
// and would report the original's containers as lost.
func (m *Member) WaitRegistered(ctx context.Context) error {
	return m.Views.WaitFor(ctx, func(v *fsm.State) bool {
		recorded, ok := v.Node(m.cfg.NodeID)
		return !ok || recorded.Status == fsm.NodeLeft || m.IsRegistered(v)
	})
}

// runAndReclaim is run, repeated whenever the record is that of a clone which is down. An original that
// returns finds its own address in its saved state, and learns of the clone's only later.
func (r *registration) runAndReclaim(ctx context.Context) error {
	err := r.run(ctx)
	for err == nil && backoff.Sleep(ctx, checkInterval) {
		recorded, _ := r.currentRecord()
		if recorded.Status == fsm.NodeDead && recorded.APIAddr != r.desiredRecord().APIAddr {
			err = r.run(ctx)
		}
	}
	return err
}
