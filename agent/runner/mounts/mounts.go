// Package mounts distributes the bundles that containers mount, and lists the host paths that nodes
// allow.
package mounts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/runner/bundles"
	"orch/fsm"
)

const (
	// maxPeerCalls limits the nodes that a Service calls at once.
	maxPeerCalls = 16
	// replicateTimeout bounds the wait for another node to fetch a bundle.
	replicateTimeout = 2 * time.Minute
	// allowedMountsTimeout bounds the wait for another node's list of host paths.
	allowedMountsTimeout = 2 * time.Second
)

// Service serves the API for what containers mount besides volumes: bundles and host paths.
type Service struct {
	self    string
	allowed []string
	views   *cluster.Views
	peers   *cluster.Peers
	Store   *bundles.Store
}

// New starts nothing. allowed are the host paths that specs may mount on this node.
func New(views *cluster.Views, peers *cluster.Peers, dataDir string, allowed []string, log *slog.Logger) *Service {
	m := &Service{self: views.Self, allowed: allowed, views: views, peers: peers}
	m.Store = bundles.NewStore(bundles.Config{
		Dir: filepath.Join(dataDir, datadir.BundlesDir), Node: m.self, View: m.views.View, Logger: log,
		Download: func(ctx context.Context, node, digest string) (io.ReadCloser, error) {
			c, err := m.peers.Client(node)
			if err != nil {
				return nil, err
			}
			return c.OpenBundle(ctx, digest)
		},
	})
	return m
}

// PutBundle implements api.BundleStore.
func (m *Service) PutBundle(digest string, archive io.Reader) error {
	if m.views.View().ClusterID == "" {
		return api.ErrNotMember
	}
	switch err := m.Store.Put(digest, archive); {
	case errors.Is(err, bundles.ErrTooLarge):
		return fmt.Errorf("%w: the bundle %w", api.ErrTooLarge, err)
	case errors.Is(err, bundles.ErrInvalid):
		return fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	default:
		return err
	}
}

// OpenBundle implements api.BundleStore.
func (m *Service) OpenBundle(digest string) (io.ReadCloser, error) { return m.Store.Open(digest) }

// FetchBundle implements api.BundleStore.
func (m *Service) FetchBundle(ctx context.Context, digest string, replicate bool) (bool, error) {
	err := m.Store.Fetch(ctx, digest)
	if errors.Is(err, bundles.ErrMissing) {
		return false, nil
	}
	if err != nil || !replicate {
		return err == nil, err
	}

	stored, members := callPeers(ctx, m, replicateTimeout, func(ctx context.Context, c *api.Client) (bool, error) {
		found, err := c.FetchBundle(ctx, digest)
		if err == nil && !found {
			err = bundles.ErrMissing
		}
		return found, err
	})
	if copies := len(stored) + 1; copies <= members/2 {
		return true, fmt.Errorf("%w: only %d of %d nodes stored the content, and a majority is needed: see 'orchctl status'",
			api.ErrUnreachable, copies, members)
	}

	return true, nil
}

// AllowedMounts implements server.MountLister.
func (m *Service) AllowedMounts(ctx context.Context, local bool) api.AllowedMounts {
	all := api.AllowedMounts{m.self: append([]string{}, m.allowed...)}
	if local {
		return all
	}
	lists, _ := callPeers(ctx, m, allowedMountsTimeout, func(ctx context.Context, c *api.Client) (api.AllowedMounts, error) {
		const localOnly = true
		return c.AllowedMounts(ctx, localOnly)
	})
	for _, list := range lists {
		maps.Copy(all, list)
	}
	return all
}

// callPeers calls the other nodes that are not known to be down. It returns the results of the calls
// that succeeded, and the number of nodes in the cluster.
func callPeers[T any](ctx context.Context, m *Service, timeout time.Duration,
	call func(context.Context, *api.Client) (T, error)) (results []T, members int) {
	nodes := slices.DeleteFunc(slices.Clone(m.views.View().Nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(maxPeerCalls)

	for _, n := range nodes {
		if n.ID == m.self || n.Status == fsm.NodeDead {
			continue
		}

		calls.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			if result, err := call(ctx, m.peers.ClientAt(n.APIAddr)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				results = append(results, result)
			}
			return nil
		})
	}
	calls.Wait()

	return results, len(nodes)
}
