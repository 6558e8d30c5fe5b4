// Package images resolves image names, and connects the image store to the engine, the
// registries and the other nodes.
package images

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"orch/agent/cluster"
	"orch/agent/images/imagestore"
	"orch/agent/images/registry"
	"orch/agent/lib/disk"
	"orch/agent/runner/engine/docker"
	"orch/agent/runner/engine/process"
	"orch/fsm"
)

// imageStagingDir holds partly transferred images, in the data directory.
const imageStagingDir = "images"

// loginTimeout bounds the check of a registry password.
const loginTimeout = 15 * time.Second

// layerQueryTimeout keeps a frozen node from holding up a push. That node fetches the image later.
const layerQueryTimeout = 10 * time.Second

// Service resolves image names, and connects the image store to the engine, the registries and
// the other nodes.
type Service struct {
	node          string
	useRegistries bool           // false with --registries=off
	docker        *docker.Engine // nil with the process engine
	credentials   *registry.Keychain
	Store         *imagestore.Store
	state         func() *fsm.State
	clusterKey    func() []byte
	peers         *cluster.Peers
	lookups       *sharedLookups
	log           *slog.Logger
}

// Config is what the service needs from the node.
type Config struct {
	DataDir       string
	UseRegistries bool
	Member        *cluster.Member
	Engine        any         // *docker.Engine or *process.Engine
	Settled       func() bool // reports whether the runner has reconciled
	Logger        *slog.Logger
}

// New starts nothing. Transfers that outlive a request end with life.
func New(life context.Context, c Config) *Service {
	m := c.Member
	s := &Service{
		node: m.Views.Self, useRegistries: c.UseRegistries, state: m.Views.Committed, clusterKey: m.Auth.ClusterKey, peers: m.Peers, log: c.Logger,
	}
	s.lookups = &sharedLookups{}
	s.credentials = registry.NewKeychain(s.registryPassword)

	cfg := imagestore.Config{
		Node: s.node, Dir: filepath.Join(c.DataDir, imageStagingDir), Logger: c.Logger, Lifetime: life,
		Disks:      func() []string { return []string{c.DataDir} },
		Settled:    c.Settled,
		Repository: func() string { return clusterRepository(m.Identity.ClusterID()) },
	}

	var store imagestore.Engine
	switch eng := c.Engine.(type) {
	case *docker.Engine:
		store = s.useDocker(eng, &cfg)
	case *process.Engine:
		cfg.ProcessEngine, store = true, processImages{eng}
	}
	s.Store = imagestore.New(cfg, cluster.CommittedViews{Views: m.Views}, m.Proposer, store, s, s)
	return s
}

// useDocker adds what depends on a Docker Engine to the image store's configuration.
func (s *Service) useDocker(d *docker.Engine, cfg *imagestore.Config) imagestore.Engine {
	s.docker = d
	ownDisks := cfg.Disks
	cfg.Disks = func() []string { return append(ownDisks(), d.DataDirs()...) }
	cfg.ContainerdStore, cfg.Download = d.UsesContainerdStore, s.download
	cfg.QueryRegistry = s.queryRegistry
	dataDir := filepath.Dir(cfg.Dir)
	a := &arrivals{dir: filepath.Join(dataDir, arrivalsDir), boot: disk.BootID("/"), docker: d, log: cfg.Logger}
	cfg.Receive, cfg.Sync = a.receive, a.sync
	return dockerImages{d, a}
}

// clusterRepository returns the repository name under which the engine keeps a cluster's images.
func clusterRepository(cluster string) string { return "orch/" + cluster[:min(6, len(cluster))] }

// RemoveAll removes the images of a cluster that this node has left, except those that a
// container uses.
func RemoveAll(ctx context.Context, eng any, cluster string) error {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	names, err := d.Names(ctx, clusterRepository(cluster))
	for _, name := range names {
		err = errors.Join(err, d.Untag(ctx, name))
	}
	return err
}
