package cluster

import (
	"context"
	"errors"
	"fmt"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// Init creates a cluster of this node alone. It can be retried until it succeeds.
func (j *Joiner) Init(ctx context.Context, by string) (api.Admission, error) {
	j.identity.Transition.Lock()
	defer j.identity.Transition.Unlock()

	if id := j.identity.ClusterID(); id != "" {
		return api.Admission{}, fmt.Errorf("%w: %s; 'orchctl node ls' lists its members", api.ErrMember, id)
	}

	failed := func(err error) (api.Admission, error) {
		return api.Admission{}, fmt.Errorf("create the cluster: %w", err)
	}

	key, err := j.identity.Dir.NodeKey()
	if err != nil {
		return failed(err)
	}

	clusterKey, err := j.identity.Dir.ClusterKey(true)
	if err != nil {
		return failed(err)
	}

	if !j.views.Raft.HasState() { // otherwise this continues an interrupted init
		if err := j.views.Raft.Bootstrap(ctx); err != nil {
			return failed(err)
		}
	}

	initCluster, err := auth.NewCluster(clusterKey, j.clock.Now(), by)
	if err != nil {
		return failed(err)
	}
	if err := j.proposer.proposeOnceLeader(ctx, initCluster); err != nil && !errors.Is(err, fsm.ErrForeign) { // an interrupted init has chosen the ID already
		return failed(err)
	}

	self := j.cfg.nodeRecord(j.auth.KeyDigest())
	if self.Key, err = pki.KeyDigest(key.Public()); err != nil {
		return failed(err)
	}
	if err := j.proposer.proposeOnceLeader(ctx, fsm.PutNode{Node: self}); err != nil {
		return failed(err)
	}

	v := j.views.Store.View()
	j.auth.SetClusterKey(clusterKey)

	cert, err := j.auth.Sign(v, pki.Identity{Cluster: v.ClusterID, Node: j.cfg.NodeID}, key.Public(), pki.NodeCertLifetime)
	if err != nil {
		return failed(fmt.Errorf("%w; if an init was interrupted here long ago, move %s away and start over", err, j.cfg.DataDir))
	}

	cas, err := auth.Authorities(v)
	if err != nil {
		return failed(err)
	}

	gossip, err := j.auth.UnsealGossipKeys(v)
	if err != nil {
		return failed(err)
	}

	c := pki.Credentials{Cluster: v.ClusterID, Key: key, Cert: cert, CAs: cas}
	if err := j.becomeMember(c, clusterKey, gossip, datadir.Identity{ClusterID: v.ClusterID, NodeID: j.cfg.NodeID, Peers: []fsm.Node{self}}); err != nil {
		return failed(err)
	}

	token, err := j.admitter.JoinToken(ctx)
	return api.Admission{ClusterID: v.ClusterID, Nodes: v.Nodes, Token: token}, err
}
