package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Joiner makes this node a cluster member, by creating a cluster or joining one.
type Joiner struct {
	cfg      Config
	identity *datadir.IdentityStore
	views    *Views
	proposer *Proposer
	admitter *Admitter
	locator  *Locator
	auth     *auth.Manager
	clock    *Clock
	log      *slog.Logger
}

// becomeMember saves the keys first and the identity last, so that a node with an identity has its
// keys.
func (j *Joiner) becomeMember(c pki.Credentials, clusterKey []byte, gossip [][]byte, id datadir.Identity) error {
	complete, err := c.Complete()
	if err != nil {
		return err
	}
	if err := j.identity.Dir.SaveClusterKey(clusterKey); err != nil {
		return err
	}
	if err := j.identity.Dir.SaveGossipKeys(gossip); err != nil {
		return err
	}
	if err := j.identity.Dir.SaveCredentials(complete); err != nil {
		return err
	}
	j.auth.SetCredentials(complete, clusterKey, gossip)
	return j.identity.Save(id)
}

// Join joins the cluster of the node at addr. It can be retried. On a member it takes no token, and tells
// this node where another member has moved.
func (j *Joiner) Join(ctx context.Context, addr, token string) (api.Admission, error) {
	if token == "" && j.identity.ClusterID() != "" {
		return j.rejoin(ctx, addr)
	}

	a, err := j.enter(ctx, addr, token)
	if err != nil {
		return a, err
	}
	return a, j.waitUntilVoter(ctx, a.ClusterID)
}

// enter makes this node a member that does not vote yet.
func (j *Joiner) enter(ctx context.Context, addr, token string) (api.Admission, error) {
	j.identity.Transition.Lock()
	defer j.identity.Transition.Unlock()

	if id := j.identity.ClusterID(); id != "" {
		return api.Admission{}, fmt.Errorf("%w: %s; an interrupted join finishes by itself, which 'orchctl node ls' shows; "+
			"to move the node to another cluster, run 'orchctl leave' first; "+
			"to tell it the new address of another member, leave out the token", api.ErrMember, id)
	}

	member, err := j.memberAddr(addr)
	if err != nil {
		return api.Admission{}, err
	}

	t, err := pki.ParseToken(token)
	if err != nil {
		return api.Admission{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	if alone, err := j.views.isSingleNodeLog(); err != nil || alone {
		return api.Admission{}, errors.Join(err, fmt.Errorf("%w: an init was interrupted here: finish it with 'orchctl init', or stop orchd and move %s away, then join",
			api.ErrMember, j.cfg.DataDir))
	}

	a, err := j.waitForAdmission(ctx, member.String(), t)
	if err != nil {
		return api.Admission{}, fmt.Errorf("join: %w", j.explainNoResponse(member, err))
	}

	return a.Admission, nil
}

// waitForAdmission retries while an unreachable node holds this node's address. A machine that is
// reinstalled under a new name may be back before the cluster has declared the old node dead.
func (j *Joiner) waitForAdmission(ctx context.Context, addr string, token pki.Token) (api.Admitted, error) {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()

	var addrInUse error
	for {
		a, err := j.requestAdmission(ctx, addr, token)
		var rejection *api.Error // sent by the cluster; an unreachable cluster is not retried
		switch {
		case errors.As(err, &rejection) && errors.Is(rejection, api.ErrUnreachable):
			if addrInUse == nil {
				j.log.Info("another node has this node's address; waiting until it is declared dead", "reason", err)
			}
			addrInUse = err
		case addrInUse != nil && ctx.Err() != nil:
			return a, addrInUse
		default:
			return a, err
		}

		if !backoff.Sleep(ctx, admissionRetryInterval) {
			return a, addrInUse
		}
	}
}

// admissionRetryInterval spaces the retries, each of which adds an entry to the cluster's log.
const admissionRetryInterval = 500 * time.Millisecond

// requestAdmission presents the token to the cluster whose CA it pins, and saves the credentials
// that it gets.
func (j *Joiner) requestAdmission(ctx context.Context, addr string, token pki.Token) (api.Admitted, error) {
	key, err := j.identity.Dir.NodeKey()
	if err != nil {
		return api.Admitted{}, err
	}

	request, err := pki.NewCSR(key)
	if err != nil {
		return api.Admitted{}, err
	}

	tlsConfig, err := pki.JoinTLSConfig(key, token.CA, time.Now)
	if err != nil {
		return api.Admitted{}, err
	}

	conns := pki.NewConns()
	c := api.NewClient(addr, &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, joinDialTimeout)
		defer cancel()
		return conns.Dial(ctx, addr, tlsConfig)
	}})
	defer c.Close()

	req := api.AdmitRequest{
		Node: j.cfg.nodeRecord(j.auth.KeyDigest()), Secret: token.Secret[:], Request: request, Now: time.Now().UnixMilli(),
		Protocol: Protocol,
	}
	if req.Node.Key, err = pki.KeyDigest(key.Public()); err != nil {
		return api.Admitted{}, err
	}

	a, err := c.Admit(ctx, req)
	if err != nil {
		return a, err
	}

	certs, err := pki.DecodeCerts(a.Certificate)
	if err != nil {
		return a, fmt.Errorf("response from %s: %w", addr, err)
	}

	cas, err := pki.DecodeCerts(a.Authorities)
	if err != nil {
		return a, fmt.Errorf("response from %s: %w", addr, err)
	}
	if id, err := pki.IdentityOf(certs[0]); err != nil || id.Node != j.cfg.NodeID || id.Cluster != a.ClusterID {
		return a, fmt.Errorf("response from %s: the certificate is for %s", addr, id)
	}

	creds := pki.Credentials{Cluster: a.ClusterID, Key: key, Cert: certs[0], CAs: cas}
	if err := j.fetchInitialState(ctx, creds, a); err != nil {
		j.log.Warn("failed to fetch the leader's state; replaying the log from the start", "reason", err)
	}

	err = j.becomeMember(creds, a.ClusterKey, a.GossipKeys, datadir.Identity{
		ClusterID: a.ClusterID, NodeID: j.cfg.NodeID, Peers: a.Nodes, Epoch: a.Epoch,
	})
	if err != nil {
		j.views.relayed.Store(nil) // this node is not in that cluster
	}

	return a, err
}

// fetchInitialState lets this node work from the current state until its log has caught up. From an
// early state it would switch to keys that have since been rotated, which would cut it off, and it
// would tell clients that there are no services. Replication starts as soon as the credentials are
// in use, so the state is fetched first.
func (j *Joiner) fetchInitialState(ctx context.Context, creds pki.Credentials, a api.Admitted) error {
	complete, err := creds.Complete()
	if err != nil {
		return err
	}
	keys := auth.NewManager(j.cfg.NodeID, j.identity.Dir, func() *fsm.State { return new(fsm.State) }, j.log)
	keys.SetCredentials(complete, nil, nil)
	current, err := waitForLeaderState(ctx, keys, j.cfg.NodeID, a.Nodes, a.ClusterID)
	if err != nil {
		return err
	}
	j.views.relayed.Store(current)
	return j.identity.Dir.SaveView(current.view) // in case the process exits before its log has caught up
}

// joinDialTimeout suits any network, and a user who is waiting.
const joinDialTimeout = 5 * time.Second

// contactTimeout is how long a node waits to be admitted, and then to hear from the leader.
const contactTimeout = 20 * time.Second

// waitUntilVoter waits until the leader has promoted this node. Only then does it add to the
// cluster's fault tolerance. While it hears from the leader, it may still be replaying the log.
func (j *Joiner) waitUntilVoter(ctx context.Context, cluster string) error {
	var heard time.Time // Raft forgets it when it restarts
	for start := time.Now(); ; backoff.Sleep(ctx, pollInterval) {
		status := j.views.Raft.Status()
		if status.LastContact.After(heard) {
			heard = status.LastContact
		}

		_, isListed := j.views.Store.View().Node(j.cfg.NodeID)
		hearsLeader := time.Since(heard) < contactTimeout
		switch {
		case isListed && status.Voter:
			return nil
		case hearsLeader && ctx.Err() != nil:
			return fmt.Errorf("admitted to cluster %s, but not a voter yet: this node is still catching up, "+
				"or the leader cannot reach its API at %s ('orchctl status' there has details); it is promoted automatically once it is healthy",
				cluster, j.cfg.advertised(j.cfg.APIAddr))
		case !hearsLeader && (ctx.Err() != nil || time.Since(start) >= contactTimeout):
			return fmt.Errorf("admitted to cluster %s, but not a voter yet: check that the leader can reach %s "+
				"('orchctl status' there has details); the node is promoted automatically once it can",
				cluster, j.cfg.advertised(j.cfg.RaftAddr))
		}
	}
}

// pollInterval is the interval of short waits for a change on this or another node.
const pollInterval = 20 * time.Millisecond
