package images

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/images/registry"
	"orch/fsm"
)

const (
	// refreshTimeout bounds a check on all nodes while a user waits. A slower node's report stays as it is.
	refreshTimeout = 2500 * time.Millisecond
	// maxConcurrentChecks limits the queries of one request to the engine or the registries.
	maxConcurrentChecks = 8
)

// CheckImages implements server.ImageChecker.
func (s *Service) CheckImages(ctx context.Context, c api.ImageCheck) ([]bool, error) {
	has := make([]bool, len(c.Keys))
	var checks errgroup.Group
	checks.SetLimit(maxConcurrentChecks)
	for i, key := range c.Keys {
		checks.Go(func() (err error) {
			has[i], err = s.Store.Check(ctx, key)
			if err == nil && !has[i] && c.Registry {
				has[i] = s.Store.CheckRegistry(ctx, key)
			}
			return err
		})
	}
	return has, checks.Wait()
}

// RefreshImages implements server.ImageChecker.
func (s *Service) RefreshImages(ctx context.Context, c api.ImageCheck) (confirmed []string) {
	timeout := refreshTimeout
	if c.Registry {
		timeout += resolveTimeout
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var mu sync.Mutex
	var checks sync.WaitGroup
	for _, n := range s.state().Nodes {
		if n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft {
			continue
		}

		checks.Go(func() {
			has, err := s.checkOn(ctx, n.ID, c)
			if err != nil {
				s.log.Debug("a node did not check its images", "peer", n.ID, "reason", err)
			}

			mu.Lock()
			defer mu.Unlock()

			for i, key := range c.Keys {
				if i < len(has) && has[i] {
					confirmed = append(confirmed, key)
				}
			}
		})
	}
	checks.Wait()

	return confirmed
}

// HasImage implements control.Config.HasImage.
func (s *Service) HasImage(ctx context.Context, node, key string) (bool, error) {
	has, err := s.checkOn(ctx, node, api.ImageCheck{Keys: []string{key}})
	return slices.Contains(has, true), err
}

func (s *Service) checkOn(ctx context.Context, node string, c api.ImageCheck) ([]bool, error) {
	if node == s.node {
		return s.CheckImages(ctx, c)
	}
	client, err := s.peers.Client(node)
	if err != nil {
		return nil, err
	}
	return client.CheckImages(ctx, c)
}

// queryRegistry returns why this node could not pull a digest, or nil.
func (s *Service) queryRegistry(ctx context.Context, name, digest string) error {
	if !s.useRegistries {
		return fmt.Errorf("%s contacts no registry (--registries=off)", s.node)
	}
	n, err := registry.Parse(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return s.credentials.WithAuth(ctx, n, func(auth string) error {
		_, err := s.docker.Resolve(ctx, n.Pinned(digest), auth)
		return registry.ExplainError(n.Registry, err)
	})
}
