package membership

import (
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. All except the two of PingDelegate are called with
// memberlist's lock held, so they must return quickly.
type delegate struct{ *List }

var (
	_ memberlist.Delegate         = delegate{}
	_ memberlist.EventDelegate    = delegate{}
	_ memberlist.AliveDelegate    = delegate{}
	_ memberlist.ConflictDelegate = delegate{}
	_ memberlist.PingDelegate     = delegate{}
)

// NodeMeta returns this node's metadata, whose size has already been checked.
func (d delegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.encodedMeta
}

// User messages and user state are not used, because Raft replicates the cluster state.

func (d delegate) NotifyMsg([]byte)                {}
func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (d delegate) LocalState(bool) []byte          { return nil }
func (d delegate) MergeRemoteState([]byte, bool)   {}

// NotifyJoin is also called when a dead node comes back.
func (d delegate) NotifyJoin(n *memberlist.Node) {
	d.table.recordAlive(n.Name, n.Address(), decodeMeta(n.Meta), nodeJoined, time.Now())
}

// NotifyUpdate records a node's new metadata.
func (d delegate) NotifyUpdate(n *memberlist.Node) {
	d.table.recordAlive(n.Name, n.Address(), decodeMeta(n.Meta), metadataUpdated, time.Now())
}

// NotifyLeave is called both when a node dies and when it leaves gracefully.
func (d delegate) NotifyLeave(n *memberlist.Node) { d.table.recordGone(n.Name, time.Now()) }

// NotifyAlive rejects the nodes that Config.Allow rejects.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	if n.Name == d.cfg.ID || d.cfg.Allow == nil {
		return nil
	}
	return d.cfg.Allow(n.Name, n.Address())
}

// NotifyConflict is called when two addresses claim the same node ID.
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.log.Debug("two addresses claim the same node ID", "id", existing.Name, "addr", existing.Address(), "other", other.Address())
	if existing.Name == d.cfg.ID {
		select {
		case d.idClaims <- other.Address():
		default:
		}
	}
}

// AckPayload returns nothing, because a probe only checks that the node is alive.
func (d delegate) AckPayload() []byte { return nil }

// NotifyPingComplete records a successful probe.
func (d delegate) NotifyPingComplete(n *memberlist.Node, _ time.Duration, _ []byte) {
	d.table.recordAck(n.Name, time.Now())
}
