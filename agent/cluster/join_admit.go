package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Protocol is the version of the node-to-node protocol. Increase it for a change that the previous
// release would not understand. Nodes whose versions differ by one work together.
const Protocol = 1

// Admitter handles join requests from other nodes.
type Admitter struct {
	cfg        Config
	identity   *datadir.IdentityStore
	views      *Views
	peers      *Peers
	proposer   *Proposer
	quorum     *Quorum
	auth       *auth.Manager
	rejections *auth.Rejections
	clock      *Clock
	log        *slog.Logger
}

// Admit adds a node to the state, from which the leader adds it to Raft, and then issues its
// certificate.
func (a *Admitter) Admit(ctx context.Context, req api.AdmitRequest, key string) (api.Admitted, error) {
	public, err := a.checkJoinRequest(req, key)
	if err != nil {
		return api.Admitted{}, err
	}

	req.Node.Key = key
	if _, err := a.proposer.Propose(ctx, fsm.Admit{Node: req.Node, Token: pki.SecretDigest(req.Secret)}); err != nil {
		return api.Admitted{}, a.explainAddrInUse(ctx, req.Node, err)
	}
	if err := a.quorum.removeVoterViaLeader(ctx, req.Node.ID); err != nil {
		return api.Admitted{}, err
	}

	var v *fsm.State
	err = a.views.WaitFor(ctx, func(now *fsm.State) bool {
		x, ok := now.Node(req.Node.ID)
		v = now
		return ok && x.Key == key
	})
	if err != nil {
		return api.Admitted{}, fmt.Errorf("admit %s: %w", req.Node.ID, err)
	}

	a.log.Info("node admitted", "joiner", req.Node.ID, "addr", req.Node.RaftAddr)
	return a.buildAdmission(v, req.Node.ID, public)
}

// explainAddrInUse turns an address conflict into api.ErrUnreachable if none of the nodes that hold
// the address responds. The joiner then retries, because the address is free once they are declared
// dead.
func (a *Admitter) explainAddrInUse(ctx context.Context, joiner fsm.Node, err error) error {
	if !errors.Is(err, fsm.ErrAddrInUse) {
		return err
	}
	ctx, cancel := a.peers.WithTimeout(ctx, voterCheckTimeout)
	defer cancel()
	for _, o := range a.views.Committed().AddressConflicts(joiner) {
		if _, unreachable := a.peers.fetchReport(ctx, o.ID); unreachable == nil {
			return err
		}
	}
	return fmt.Errorf("%w from the node that has this address; the address is free once 'orchctl node ls' shows that node as dead, then run the command again (%v)",
		api.ErrUnreachable, err)
}

// checkJoinRequest runs the checks that need no leader, so that guessing tokens costs the cluster
// nothing. It returns the joiner's public key.
func (a *Admitter) checkJoinRequest(req api.AdmitRequest, key string) (public any, err error) {
	if a.identity.ClusterID() == "" {
		return nil, fmt.Errorf("%w: run 'orchctl init' there, or give the address of a cluster member", api.ErrNotMember)
	}

	v := a.views.Committed()
	if err := v.Trust.CheckAdmission(v, req.Node.ID, key, pki.SecretDigest(req.Secret), a.clock.Now()); err != nil {
		return nil, err
	}

	public, digest, err := pki.ParseCSR(req.Request)
	switch skew := time.Since(time.UnixMilli(req.Now)); { // certificates use the system clock, not the cluster's
	case err != nil:
		return nil, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	case key == "" || digest != key:
		return nil, fmt.Errorf("%w: the key in the request does not match the key of the connection", api.ErrBadRequest)
	case !pki.ValidName(req.Node.ID):
		return nil, fmt.Errorf("%w: node ID %q: use 1 to 63 lower-case letters, digits, dots and dashes (--node-id)",
			api.ErrBadRequest, req.Node.ID)
	case skew.Abs() > pki.MaxSkew:
		return nil, fmt.Errorf("%w: the clock of %s differs from this node's by %s, and the limit is %s: synchronize it ('timedatectl set-ntp true') and join again",
			api.ErrBadRequest, req.Node.ID, appspec.FormatDuration(skew.Abs().Round(time.Second)), appspec.FormatDuration(pki.MaxSkew))
	case req.Level < v.AtLevel():
		return nil, fmt.Errorf("%w: %s runs orchd %s, which supports state level %d, but the cluster is at level %d: install the release that the other nodes run (%s here), then join again",
			api.ErrBadRequest, req.Node.ID, req.Node.Version, req.Level, v.AtLevel(), a.cfg.Version)
	case req.Protocol < Protocol-1 || req.Protocol > Protocol+1:
		return nil, fmt.Errorf("%w: %s (version %s) uses node protocol %d and this node (version %s) uses protocol %d, but they may differ by at most one: install a closer version there, or upgrade this cluster first",
			api.ErrBadRequest, req.Node.ID, req.Node.Version, req.Protocol, a.cfg.Version, Protocol)
	}

	return public, checkEncryptionChoice(v, req.Node, key)
}

// buildAdmission returns the certificate and keys for a node that was added to the state.
func (a *Admitter) buildAdmission(v *fsm.State, id string, public any) (api.Admitted, error) {
	out := api.Admitted{Admission: api.Admission{ClusterID: a.identity.ClusterID(), Nodes: v.Nodes, Epoch: a.identity.Epoch()}}
	cert, err := a.auth.Sign(v, pki.Identity{Cluster: out.ClusterID, Node: id}, public, pki.NodeCertLifetime)
	if err != nil {
		return out, err
	}
	cas, err := auth.Authorities(v)
	if err != nil {
		return out, err
	}
	out.Certificate, out.Authorities = pki.EncodeCerts(cert), pki.EncodeCerts(cas...)
	out.ClusterKey, out.GossipKeys = a.auth.ClusterKey(), a.auth.GossipKeys()
	return out, nil
}

// JoinToken returns the current join token, including its secret. It is for admins only.
func (a *Admitter) JoinToken(context.Context) (api.JoinToken, error) {
	v := a.views.View()
	t := v.Trust.Token
	if a.identity.ClusterID() == "" {
		return api.JoinToken{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	secret, err := pki.Open(a.auth.ClusterKey(), auth.TokenPurpose(t.Digest), t.Secret)
	if err != nil {
		return api.JoinToken{}, fmt.Errorf("join token: %w: create a new one with 'orchctl token rotate'", err)
	}
	token, err := pki.TokenOf(v.Trust.Signer, secret)
	if err != nil {
		return api.JoinToken{}, err
	}
	return api.JoinToken{Token: token.String(), Addr: a.cfg.advertised(a.cfg.APIAddr), Expires: time.UnixMilli(t.Expires).UTC(), Uses: t.Uses}, nil
}

// NewJoinToken replaces the join token and returns the new one.
func (a *Admitter) NewJoinToken(ctx context.Context, req api.TokenRequest, by string) (api.JoinToken, error) {
	if a.identity.ClusterID() == "" {
		return api.JoinToken{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	t, err := auth.NewJoinToken(a.views.View().Trust.Signer, a.auth.ClusterKey(), a.clock.Now()+req.TTLMS, req.Uses)
	if err != nil {
		return api.JoinToken{}, err
	}
	if _, err := a.proposer.Propose(ctx, fsm.PutToken{Token: t, By: by}); err != nil {
		return api.JoinToken{}, err
	}
	if err := a.views.WaitFor(ctx, func(v *fsm.State) bool { return v.Trust.Token.Digest == t.Digest }); err != nil {
		return api.JoinToken{}, err
	}
	return a.JoinToken(ctx)
}

// BeginAttempt applies the per-address rate limit to a join. The caller reports the result to ended.
func (a *Admitter) BeginAttempt(from string) (ended func(error), err error) {
	return a.rejections.BeginJoin(from)
}
