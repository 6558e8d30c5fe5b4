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
	"orch/agent/gather"
	"orch/agent/pki"
	"orch/fsm"
)

// localNode is the orchd of this machine, as its operator has it.
type localNode struct {
	*api.Client
	settings *settings
	log      *slog.Logger
}

func newLocalNode(s *settings, log *slog.Logger) *localNode {
	return &localNode{api.NewClient(s.Socket, nil), s, log}
}

const (
	// queryTimeout bounds a question to orchd, which waits a second for other nodes.
	queryTimeout = 10 * time.Second
	// joinTimeout is longer than orchd takes to init and to join, 20 s.
	joinTimeout = 30 * time.Second
	// probeTimeout bounds a handshake with another machine.
	probeTimeout = 5 * time.Second
	// A token lives for three days, so that whoever has to mend this program has a weekend:
	// the last quarter of that is left when it is exchanged.
	tokenLifetime = 72 * time.Hour
	tokenUses     = 64
)

// Look implements gather.Orchd.
func (n *localNode) Look(ctx context.Context) (l gather.Local, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	r, err := n.Report(ctx)
	if err != nil {
		return l, err
	}
	s, err := n.Status(ctx)
	l = gather.Local{Node: r.Node, Cluster: s.ClusterID, Leader: s.Leader, Votes: s.Votes.All, Services: len(s.Services)}
	if err != nil || s.ClusterID == "" {
		return l, err
	}
	own, err := n.JoinToken(ctx)
	if err != nil {
		return l, err
	}
	_, port, err := net.SplitHostPort(own.Addr) // of the API, the same on all nodes
	for _, x := range s.Nodes {
		if x.Status != fsm.NodeLeft {
			l.Nodes = append(l.Nodes, gather.Peer{ID: x.ID, Addr: net.JoinHostPort(x.Addr, port), Dead: x.Status == fsm.NodeDead})
		}
	}
	return l, err
}

// Invite implements gather.Orchd.
func (n *localNode) Invite(ctx context.Context, fresh bool) (gather.Invitation, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	key, err := os.ReadFile(filepath.Join(n.settings.DataDir, "cluster.key"))
	if err != nil {
		return gather.Invitation{}, fmt.Errorf("--data-dir: %w", err)
	}
	var t api.JoinToken
	if fresh {
		t, err = n.NewJoinToken(ctx, tokenLifetime, tokenUses)
	} else {
		t, err = n.JoinToken(ctx)
	}
	return gather.Invitation{Token: t.Token, Ends: t.Expires, Uses: t.Uses, Key: string(key)}, err
}

// Remove implements gather.Orchd.
func (n *localNode) Remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, err := n.RemoveNode(ctx, id, false)
	return err
}

// Init implements gather.Door.
func (n *localNode) Init(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	_, err := n.Client.Init(ctx)
	return err
}

// Join implements gather.Door.
func (n *localNode) Join(ctx context.Context, addr, token string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	_, err := n.Client.Join(ctx, addr, token)
	if !errors.Is(err, api.ErrMember) {
		return err
	}
	if s, serr := n.Status(ctx); serr != nil || s.ClusterID != "" {
		return serr // it is in one since
	}
	return fmt.Errorf("%w: %w", gather.ErrCutOff, err)
}

// probeNode is nil where a node of the cluster that made the token is at addr. It shows that
// node nothing of the token.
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
	tls, err := pki.Joining(key, t.CA, time.Now)
	if err != nil {
		return err
	}
	c, err := pki.NewConns().Dial(ctx, addr, tls)
	if err != nil {
		return err
	}
	return c.Close()
}
