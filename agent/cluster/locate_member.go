package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/membership"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// newLocator connects a Locator to this node's state, Raft, gossip and keys.
func (m *Member) newLocator() *Locator {
	return &Locator{
		observe: m.localView, query: m.queryLocation, barrier: m.Proposer.Barrier, commit: m.Proposer.ProposeHere,
		override: func(addrs map[string]string) { // the log is not open yet
			m.Views.Raft.OverrideAddresses(addrs)
		},
		allowCandidate: func(allowed bool) { m.Views.Raft.AllowMovedCandidate(allowed) },
		log:            m.log, candidates: map[string]time.Time{},
		identity: m.Identity, clones: map[string]cloneSighting{},
	}
}

func (m *Member) localView() (v localView, err error) {
	v = localView{
		self: m.cfg.nodeRecord(m.Auth.KeyDigest()), epoch: m.Identity.Epoch(), level: m.Views.View().AtLevel(),
		nodes: slices.DeleteFunc(slices.Clone(m.Views.KnownNodes()), func(n fsm.Node) bool {
			return n.Status == fsm.NodeLeft
		}),
		gossiped: map[string]string{},
	}
	v.leader, _ = m.Views.Raft.Leader()
	if list := m.Gossip.list.Load(); list != nil {
		for _, o := range list.Members() {
			if o.Status == membership.Alive || o.Status == membership.Suspect {
				v.gossiped[o.ID] = o.Addr
			}
		}
	}
	v.members, err = m.Views.Raft.Members()
	return v, err
}

// queryLocation queries whichever member runs at addr. Its certificate says which one that is.
func (m *Member) queryLocation(ctx context.Context, addr string, req api.LocateRequest) (api.Location, error) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()

	conn, err := m.Auth.Dial(ctx, addr, "")
	if err != nil {
		return api.Location{}, err
	}
	defer conn.Close()

	peer, _ := pki.PeerOf(new(conn.(*tls.Conn).ConnectionState())) // Dial has verified it
	c := api.NewClient(addr, &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	})
	defer c.Close()

	location, err := c.Locate(ctx, req)
	if err != nil {
		v := localView{nodes: m.Views.KnownNodes(), epoch: m.Identity.Epoch()}
		return v.locateByHandshake(peer.Node, addr, err)
	}
	if location.Node.ID != peer.Node {
		err = fmt.Errorf("node %s responded as node %.64q", peer.Node, location.Node.ID)
	}

	return location, err
}

// locateByHandshake handles a query that failed after node id had authenticated at addr. If that is its recorded
// address, it has not moved, and it may have a leader.
func (v localView) locateByHandshake(id, addr string, failure error) (api.Location, error) {
	recorded, _ := v.recorded(id)
	if recorded.APIAddr != addr {
		return api.Location{}, failure
	}
	return api.Location{Node: recorded, Epoch: v.epoch, HasLeader: true}, nil
}
