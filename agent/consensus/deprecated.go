package consensus

import (
	"context"
	"time"
)

// Deprecated: Use [StateMachine].
type Machine = StateMachine

// Deprecated: Use [Node.LastEntry].
func (n *Node) Holds() (uint64, uint64) { return n.LastEntry() }

// Deprecated: Use [Node.ResetLog].
func (n *Node) Forget(ctx context.Context) (string, error) { return n.ResetLog(ctx) }

// Deprecated: Use [Node.LeaderlessSince].
func (n *Node) Leaderless() time.Time { return n.LeaderlessSince() }
