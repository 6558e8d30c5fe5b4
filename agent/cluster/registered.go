package cluster

import (
	"context"

	"orch/agent/internal/sleep"
	"orch/fsm"
)

// IsRegistered reports whether the state has this process's address for the node. It does not for a
// clone that has started while the original runs.
func (m *Member) IsRegistered(v *fsm.State) bool {
	recorded, _ := v.Node(m.cfg.NodeID)
	return recorded.APIAddr == m.cfg.nodeRecord("").APIAddr
}

// runAndReclaim is run, repeated whenever the record is that of a clone which is down. An original that
// returns finds its own address in its saved state, and learns of the clone's only later.
func (r *registration) runAndReclaim(ctx context.Context) error {
	err := r.run(ctx)
	for err == nil && sleep.For(ctx, checkInterval) {
		recorded, _ := r.currentRecord()
		if recorded.Status == fsm.NodeDead && recorded.APIAddr != r.desiredRecord().APIAddr {
			err = r.run(ctx)
		}
	}
	return err
}
