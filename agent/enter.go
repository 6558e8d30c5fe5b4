package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/pki"
	"orch/fsm"
)

// Joiner is how this node gets into a cluster: it makes one, or joins.
type Joiner struct {
	cfg      Config
	identity *IdentityStore
	views    *Views
	proposer *Proposer
	admitter *Admitter
	auth     *Manager
	clock    *Clock
	log      *slog.Logger
}

// Init makes a cluster of this one node. It may be repeated until it has succeeded.
func (e *Joiner) Init(ctx context.Context, by string) (api.Admission, error) {
	e.identity.Transition.Lock()
	defer e.identity.Transition.Unlock()
	if id := e.identity.ClusterID(); id != "" {
		return api.Admission{}, fmt.Errorf("%w: %s; 'orchctl nodes' shows who is in it", api.ErrMember, id)
	}
	failed := func(err error) (api.Admission, error) {
		return api.Admission{}, fmt.Errorf("make the cluster: %w", err)
	}
	key, err := e.identity.Dir.NodeKey()
	if err != nil {
		return failed(err)
	}
	clusterKey, err := e.identity.Dir.ClusterKey(true)
	if err != nil {
		return failed(err)
	}
	if !e.views.Raft.HasState() { // else an init that was cut off is finished
		if err := e.views.Raft.Bootstrap(ctx); err != nil {
			return failed(err)
		}
	}
	initCluster, err := NewCluster(clusterKey, e.clock.Now(), by)
	if err != nil {
		return failed(err)
	}
	if err := e.proposer.proposeOnceLeader(ctx, initCluster); err != nil && !errors.Is(err, fsm.ErrForeign) { // the ID of the init that was cut off counts
		return failed(err)
	}
	self := e.cfg.nodeRecord(e.auth.KeyDigest())
	if self.Key, err = pki.KeyDigest(key.Public()); err != nil {
		return failed(err)
	}
	if err := e.proposer.proposeOnceLeader(ctx, fsm.PutNode{Node: self}); err != nil {
		return failed(err)
	}
	v := e.views.Store.View()
	e.auth.mu.Lock()
	e.auth.clusterSecret = clusterKey
	e.auth.mu.Unlock()
	cert, err := e.auth.Sign(v, pki.Identity{Cluster: v.ClusterID, Node: e.cfg.NodeID}, key.Public(), pki.LifeNode)
	if err != nil {
		return failed(fmt.Errorf("%w; if an init was cut off here long ago, move %s away and begin anew", err, e.cfg.DataDir))
	}
	cas, err := Authorities(v)
	if err != nil {
		return failed(err)
	}
	gossip, err := e.auth.UnsealGossipKeys(v)
	if err != nil {
		return failed(err)
	}
	c := pki.Credentials{Cluster: v.ClusterID, Key: key, Cert: cert, CAs: cas}
	if err := e.becomeMember(c, clusterKey, gossip, Identity{ClusterID: v.ClusterID, NodeID: e.cfg.NodeID, Peers: []fsm.Node{self}}); err != nil {
		return failed(err)
	}
	token, err := e.admitter.JoinToken(ctx)
	return api.Admission{ClusterID: v.ClusterID, Nodes: v.Nodes, Token: token}, err
}

// becomeMember makes this node a member: its keys on disk first, its identity last.
func (e *Joiner) becomeMember(c pki.Credentials, clusterKey []byte, gossip [][]byte, id Identity) error {
	done, err := c.Complete()
	if err != nil {
		return err
	}
	if err := e.identity.Dir.SaveClusterKey(clusterKey); err != nil {
		return err
	}
	if err := e.identity.Dir.SaveGossipKeys(gossip); err != nil {
		return err
	}
	if err := e.identity.Dir.SaveCredentials(done); err != nil {
		return err
	}
	e.auth.SetCredentials(done, clusterKey, gossip)
	return e.identity.Save(id)
}

// Join has the cluster of the node at addr take this node in. It may be repeated.
func (e *Joiner) Join(ctx context.Context, addr, token string) (api.Admission, error) {
	e.identity.Transition.Lock()
	defer e.identity.Transition.Unlock()
	if id := e.identity.ClusterID(); id != "" {
		return api.Admission{}, fmt.Errorf("%w: %s; to move it, let it leave first ('orchctl leave')", api.ErrMember, id)
	}
	if host, _, err := net.SplitHostPort(addr); err != nil || net.ParseIP(host) == nil {
		return api.Admission{}, fmt.Errorf("%w: address %q: give the API of a node of the cluster as IP:PORT, for example 10.0.0.1:%d", api.ErrBad, addr, PortAPI)
	}
	t, err := pki.ParseToken(token)
	if err != nil {
		return api.Admission{}, fmt.Errorf("%w: %w", api.ErrBad, err)
	}
	if alone, err := e.views.isSingleNodeLog(); err != nil || alone {
		return api.Admission{}, errors.Join(err, fmt.Errorf("%w: an init was cut off here: finish it with 'orchctl init', or stop orchd and move %s away, then join", api.ErrMember, e.cfg.DataDir))
	}
	a, err := e.waitForAdmission(ctx, addr, t)
	if err != nil {
		return api.Admission{}, fmt.Errorf("join: %w", err)
	}
	return a.Admission, e.waitUntilVoter(ctx, a.ClusterID)
}

// waitForAdmission asks again while the address of this node is held by one that does not
// answer: a machine that is set up anew under another name may be faster than the
// cluster, which takes some seconds to call the old one dead.
func (e *Joiner) waitForAdmission(ctx context.Context, addr string, t pki.Token) (api.Admitted, error) {
	var addrInUse error
	for {
		a, err := e.requestAdmission(ctx, addr, t)
		var rejection *api.Error // by the cluster; a cluster that is not reached is not waited for
		switch {
		case errors.As(err, &rejection) && errors.Is(rejection, api.ErrUnreachable):
			if addrInUse == nil {
				e.log.Info("the address of this node is another's in the table; waiting until that one is called dead", "reason", err)
			}
			addrInUse = err
		case addrInUse != nil && ctx.Err() != nil:
			return a, addrInUse
		default:
			return a, err
		}
		select {
		case <-ctx.Done():
			return a, addrInUse
		case <-time.After(admissionRetryInterval):
		}
	}
}

// admissionRetryInterval is the time between two requests for an address that is held, each of which
// is an entry of the cluster's log.
const admissionRetryInterval = 500 * time.Millisecond

// requestAdmission shows the token to the cluster that it names, and takes what it gives.
func (e *Joiner) requestAdmission(ctx context.Context, addr string, t pki.Token) (api.Admitted, error) {
	key, err := e.identity.Dir.NodeKey()
	if err != nil {
		return api.Admitted{}, err
	}
	request, err := pki.Request(key)
	if err != nil {
		return api.Admitted{}, err
	}
	tls, err := pki.Joining(key, t.CA, time.Now)
	if err != nil {
		return api.Admitted{}, err
	}
	conns := pki.NewConns()
	c := api.NewClient(addr, &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, joinDialTimeout)
		defer cancel()
		return conns.Dial(ctx, addr, tls)
	}})
	defer c.Close()
	q := api.AdmitRequest{Node: e.cfg.nodeRecord(e.auth.KeyDigest()), Secret: t.Secret[:], Request: request, Now: time.Now().UnixMilli(), Protocol: Protocol}
	if q.Node.Key, err = pki.KeyDigest(key.Public()); err != nil {
		return api.Admitted{}, err
	}
	a, err := c.Admit(ctx, q)
	if err != nil {
		return a, err
	}
	certs, err := pki.DecodeCerts(a.Certificate)
	if err != nil {
		return a, fmt.Errorf("answer of %s: %w", addr, err)
	}
	cas, err := pki.DecodeCerts(a.Authorities)
	if err != nil {
		return a, fmt.Errorf("answer of %s: %w", addr, err)
	}
	if id, err := pki.IdentityOf(certs[0]); err != nil || id.Node != e.cfg.NodeID || id.Cluster != a.ClusterID {
		return a, fmt.Errorf("answer of %s: its certificate is for %s", addr, id)
	}
	creds := pki.Credentials{Cluster: a.ClusterID, Key: key, Cert: certs[0], CAs: cas}
	if err := e.fetchInitialState(ctx, creds, a); err != nil {
		e.log.Warn("this node goes by its log from the first entry on, for no leader gives its table", "reason", err)
	}
	err = e.becomeMember(creds, a.ClusterKey, a.GossipKeys, Identity{ClusterID: a.ClusterID, NodeID: e.cfg.NodeID, Peers: a.Nodes, Epoch: a.Epoch})
	if err != nil {
		e.views.relayed.Store(nil) // it is of a cluster that this node is not in
	}
	return a, err
}

// fetchInitialState has this node begin with the table of now, until its log has caught up. That begins long
// ago: this node would take up keys that were exchanged since, with which it could not hear the
// rest, and tell clients that there are no services. The log comes as soon as the keys are in use,
// so the table is asked for before.
func (e *Joiner) fetchInitialState(ctx context.Context, creds pki.Credentials, a api.Admitted) error {
	done, err := creds.Complete()
	if err != nil {
		return err
	}
	t := NewManager(e.cfg.NodeID, e.identity.Dir, func() *fsm.State { return new(fsm.State) }, e.log)
	t.live.Set(done)
	now, err := t.newest(ctx, a.Nodes, a.ClusterID)
	if err != nil {
		return err
	}
	e.views.relayed.Store(now)
	return e.identity.Dir.SaveView(now.view) // should this process end before its log has caught up
}

// newest is the table of the others' leader, for a node that has keys but no table of its own to
// go by. It waits for an election.
func (t *Manager) newest(ctx context.Context, nodes []fsm.Node, cluster string) (*relayedState, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderStateTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(nodes), func(o fsm.Node) bool { return o.ID == t.id || o.Status == fsm.NodeLeft })
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return t.DialRaft(ctx, addr, "") // no table says yet who is at an address
	}}
	for {
		now, err := fetchLeaderState(ctx, others, cluster, func(addr string) *api.Client { return api.NewClient(addr, transport) })
		if err == nil {
			return now, nil
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(relayInterval):
		}
	}
}

// leaderStateTimeout is long enough for an election of the cloud profile, and a second one.
const leaderStateTimeout = 5 * time.Second

// joinDialTimeout bounds the connection to the cluster: a person waits, over any network.
const joinDialTimeout = 5 * time.Second

// waitUntilVoter waits until the leader, which adds this node to Raft by itself, has given it
// a vote. Only then does the cluster outlive the loss of one more node.
func (e *Joiner) waitUntilVoter(ctx context.Context, cluster string) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if _, ok := e.views.Store.View().Node(e.cfg.NodeID); ok && e.views.Raft.Status().Voter {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("admitted to cluster %s, but without a vote yet: can its leader reach %s? ('orchctl status' there says more; the vote comes by itself when it can)", cluster, e.cfg.RaftAddr)
		}
	}
}

// pollInterval is the time between two looks whether this node has a vote.
const pollInterval = 20 * time.Millisecond
