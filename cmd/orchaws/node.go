package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/cmd/orchaws/autojoin"
	"orch/fsm"
)

// localNode controls the local orchd through its operator API.
type localNode struct {
	*api.Client
	settings *settings
	log      *slog.Logger
}

func newLocalNode(s *settings, log *slog.Logger) *localNode {
	return &localNode{api.NewClient(s.Socket, nil), s, log}
}

const (
	// queryTimeout limits a request to orchd, which may wait a second for other nodes.
	queryTimeout = 10 * time.Second
	// joinTimeout exceeds the 20 s that orchd may take to init or to be admitted.
	joinTimeout = 30 * time.Second
	// probeTimeout limits a TLS handshake with another node.
	probeTimeout = 5 * time.Second
	// A join token is valid for three days, which leaves a weekend to repair orchaws if it fails.
	// It is renewed when a quarter of its lifetime is left.
	tokenLifetime = 72 * time.Hour
	tokenUses     = 64
)

// ReadStatus returns the state of the local node and its cluster, for auto-join.
func (n *localNode) ReadStatus(ctx context.Context) (status autojoin.NodeStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	r, err := n.Report(ctx)
	if err != nil {
		return status, err
	}

	s, err := n.Status(ctx)
	status = autojoin.NodeStatus{Node: r.Node, Cluster: s.ClusterID, Leader: s.Leader, Votes: s.Votes.All, Services: len(s.Services)}
	if err != nil || s.ClusterID == "" {
		return status, err
	}

	token, err := n.JoinToken(ctx)
	if err != nil {
		return status, err
	}

	_, port, err := net.SplitHostPort(token.Addr) // the API port is the same on all nodes
	for _, x := range s.Nodes {
		if x.Status != fsm.NodeLeft {
			status.Nodes = append(status.Nodes, autojoin.Peer{
				ID:   x.ID,
				Addr: net.JoinHostPort(x.Addr, port),
				Dead: x.Status == fsm.NodeDead,
			})
		}
	}

	return status, err
}

// Invite returns a join token and the cluster key, for auto-join. If fresh is set, it creates a new
// token.
func (n *localNode) Invite(ctx context.Context, fresh bool) (autojoin.Invitation, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	key, err := os.ReadFile(filepath.Join(n.settings.DataDir, "cluster.key"))
	if err != nil {
		return autojoin.Invitation{}, fmt.Errorf("--data-dir: %w", err)
	}
	var t api.JoinToken
	if fresh {
		t, err = n.NewJoinToken(ctx, tokenLifetime, tokenUses)
	} else {
		t, err = n.JoinToken(ctx)
	}
	return autojoin.Invitation{Token: t.Token, Expires: t.Expires, Uses: t.Uses, Key: string(key)}, err
}

// Remove removes a node from the cluster, for auto-join.
func (n *localNode) Remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, err := n.RemoveNode(ctx, id, false)
	return err
}

// Init creates a new cluster, for auto-join.
func (n *localNode) Init(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	_, err := n.Client.Init(ctx)
	return err
}

// Join joins the cluster at addr, for auto-join.
func (n *localNode) Join(ctx context.Context, addr, token string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	_, err := n.Client.Join(ctx, addr, token)
	if !errors.Is(err, api.ErrMember) {
		return err
	}
	if s, serr := n.Status(ctx); serr != nil || s.ClusterID != "" {
		return serr // the node has joined a cluster in the meantime
	}
	return fmt.Errorf("%w: %w", autojoin.ErrInitInterrupted, err)
}

// probeNode returns nil if a node of the cluster that issued token is listening at addr. It does
// not send the token.
func probeNode(ctx context.Context, addr, token string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}

	key, err := pki.NewKey()
	if err != nil {
		return err
	}

	tls, err := pki.JoinTLSConfig(key, t.CA, time.Now)
	if err != nil {
		return err
	}

	c, err := pki.NewConns().Dial(ctx, addr, tls)
	if err != nil {
		return err
	}

	return c.Close()
}
