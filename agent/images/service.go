// Package images resolves image names, and connects the image store to the engine, the
// registries and the other nodes.
package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/pki"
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

// dockerImages adapts a Docker Engine to images.Engine. It never reports what an interrupted arrival has left.
type dockerImages struct {
	*docker.Engine
	arrivals *arrivals
}

func (d dockerImages) Names(ctx context.Context, repository string) ([]string, error) {
	if err := d.arrivals.discardInterrupted(ctx); err != nil {
		return nil, err
	}
	return d.Engine.Names(ctx, repository)
}

func (d dockerImages) CountBaseLayers(ctx context.Context, layers []string) (int, error) {
	if err := d.arrivals.discardInterrupted(ctx); err != nil {
		return 0, err
	}
	return d.Engine.CountBaseLayers(ctx, layers)
}

func (d dockerImages) Image(ctx context.Context, name string) (imagestore.LocalImage, error) {
	if err := d.arrivals.checkName(ctx, name); err != nil {
		return imagestore.LocalImage{}, err
	}
	i, err := d.Engine.Image(ctx, name)
	return imagestore.LocalImage(i), err
}

// Untag also checks the result, because the engine succeeds whether or not it deleted the image.
func (d dockerImages) Untag(ctx context.Context, name string) error {
	before, err := d.Engine.Image(ctx, name)
	if err != nil || before.ID == "" {
		return err
	}
	if err := d.Engine.Untag(ctx, name); err != nil {
		return err
	}
	if named, err := d.HasImage(ctx, name); err != nil || named {
		return cmp.Or(err, imagestore.ErrInUse)
	}
	if present, err := d.HasImage(ctx, before.ID); err != nil || present {
		return cmp.Or(err, imagestore.ErrOnlyUntagged)
	}
	return nil
}

// processImages adapts the process engine to images.Engine. Its images are executables, which
// cannot be transferred.
type processImages struct{ *process.Engine }

var errProcessEngine = errors.New("this node uses the process engine, which has no images")

func (p processImages) Image(ctx context.Context, name string) (i imagestore.LocalImage, err error) {
	if exists, err := p.HasImage(ctx, name); !exists {
		return i, err
	}
	return imagestore.LocalImage{ID: name}, nil
}

func (processImages) Tag(context.Context, string, string) error       { return errProcessEngine }
func (processImages) Untag(context.Context, string) error             { return errProcessEngine }
func (processImages) Names(context.Context, string) ([]string, error) { return nil, nil }
func (processImages) Save(context.Context, string) (io.ReadCloser, error) {
	return nil, errProcessEngine
}
func (processImages) Load(context.Context, io.Reader) error { return errProcessEngine }
func (processImages) CountBaseLayers(context.Context, []string) (int, error) {
	return 0, errProcessEngine
}
func (processImages) Platform(context.Context) (string, error) { return "", errProcessEngine }

// registryPassword returns the stored credentials for a registry, if there are any.
func (s *Service) registryPassword(host string) (user, password string, ok bool, err error) {
	r, ok := s.state().Registry(host)
	if !ok {
		return "", "", false, nil
	}
	text, err := pki.OpenText(s.clusterKey(), RegistryPurpose(host), r.Secret)
	if err != nil {
		return "", "", false, fmt.Errorf("password for registry %s: %w: log in again with 'orchctl registry login %s -u %s'",
			host, err, fsm.CommandArgument(host, "REGISTRY"), fsm.CommandArgument(r.User, "NAME"))
	}
	return r.User, text, true, nil
}

// loginServer returns the name under which the engine logs in to a registry.
func loginServer(host string) string {
	if host == registry.DockerHub {
		return "https://index.docker.io/v1/"
	}
	return host
}

// RegistryPurpose binds a sealed password to its registry.
func RegistryPurpose(host string) string { return "registry " + host }

// Login checks a registry password and returns the command that stores it. With --registries=off it
// skips the check.
func (s *Service) Login(ctx context.Context, server, user, password string) (fsm.PutRegistry, error) {
	host, err := registry.ParseHost(server)
	if err != nil {
		return fsm.PutRegistry{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	if s.clusterKey() == nil {
		return fsm.PutRegistry{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	if s.useRegistries && s.docker != nil {
		ctx, cancel := context.WithTimeout(ctx, loginTimeout)
		defer cancel()
		if err := registry.ExplainError(host, s.docker.Login(ctx, loginServer(host), user, password)); err != nil {
			return fsm.PutRegistry{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
		}
	}
	secret, err := pki.SealText(s.clusterKey(), RegistryPurpose(host), password)
	return fsm.PutRegistry{Host: host, User: user, Secret: secret}, err
}

// Pinned implements images.Registry.
func (s *Service) Pinned(name, digest string) string {
	n, err := registry.Parse(name)
	if err != nil {
		return name
	}
	return n.Pinned(digest)
}

// Pull implements images.Registry.
func (s *Service) Pull(ctx context.Context, name, digest string, progress func(done, all int64)) error {
	n, err := registry.Parse(name)
	if err != nil {
		return err
	}
	if !s.useRegistries {
		return fmt.Errorf("cannot pull from %s: %s contacts no registry (--registries=off)", n.Registry, s.node)
	}
	err = s.credentials.WithAuth(ctx, n, func(auth string) error {
		return s.credentials.CheckRateLimit(ctx, n.Pinned(digest), registry.ExplainError(n.Registry, s.docker.Pull(ctx, n.Pinned(digest), auth, progress)))
	})
	if l := (*registry.RateLimitError)(nil); errors.As(err, &l) {
		return imagestore.RetryLaterError{Reason: err, At: l.Until}
	}
	return err
}

// download writes an image from its registry as an archive, without the engine.
func (s *Service) download(ctx context.Context, name, digest string, w io.Writer) error {
	if !s.useRegistries {
		return fmt.Errorf("%s contacts no registry (--registries=off)", s.node)
	}
	platform, err := s.docker.Platform(ctx)
	if err != nil {
		return err
	}
	return s.credentials.WriteArchive(ctx, s.Pinned(name, digest), platform, w)
}

// Inspect implements images.Peers.
func (s *Service) Inspect(ctx context.Context, node, key string) (imagestore.LocalImage, error) {
	c, err := s.peers.Client(node)
	if err != nil {
		return imagestore.LocalImage{}, err
	}
	about, err := c.ImageDetails(ctx, key)
	return imagestore.LocalImage(about), err
}

// Fetch implements images.Peers.
func (s *Service) Fetch(ctx context.Context, node, key string, skipLayers int) (io.ReadCloser, error) {
	c, err := s.peers.Client(node)
	if err != nil {
		return nil, err
	}
	return c.ImageArchive(ctx, key, skipLayers)
}

// InspectImage describes a stored image to another node.
func (s *Service) InspectImage(ctx context.Context, key string) (api.ImageDetails, error) {
	about, err := s.Store.Inspect(ctx, key)
	return api.ImageDetails(about), imageAPIError(err)
}

// SendImage writes an image archive to w, leaving out the first skipLayers layers.
func (s *Service) SendImage(ctx context.Context, key string, skipLayers int, w io.Writer) error {
	return imageAPIError(s.Store.Send(ctx, key, skipLayers, w))
}

// Machine reports this node's platform and which of the layers it has.
func (s *Service) Machine(ctx context.Context, layers []string) (api.NodeImageInfo, error) {
	m, err := s.Store.Machine(ctx, layers)
	return api.NodeImageInfo(m), imageAPIError(err)
}

func toImageOffer(o api.ImageOffer) imagestore.Offer {
	return imagestore.Offer{Name: o.Name, Key: o.Key, Layers: o.Layers, Platform: o.Platform, Size: o.Size, Project: o.Project}
}

// OfferImage starts a push, and returns what has to be uploaded.
func (s *Service) OfferImage(ctx context.Context, o api.ImageOffer) (api.ImageUploadPlan, error) {
	if _, err := registry.Parse(o.Name); err != nil {
		return api.ImageUploadPlan{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	wants, err := s.Store.PrepareUpload(ctx, toImageOffer(o), func(ctx context.Context, node string) (imagestore.Machine, error) {
		c, err := s.peers.Client(node)
		if err != nil {
			return imagestore.Machine{}, err
		}

		ctx, cancel := context.WithTimeout(ctx, layerQueryTimeout)
		defer cancel()

		m, err := c.NodeImageInfo(ctx, o.Layers)
		return imagestore.Machine(m), err
	})
	return api.ImageUploadPlan(wants), imageAPIError(err)
}

// ReceiveLayer receives a layer of a push.
func (s *Service) ReceiveLayer(_ context.Context, key, layer string, from, size int64, r io.Reader) error {
	return imageAPIError(s.Store.UploadLayer(key, layer, from, size, r))
}

// PushImage completes a push.
func (s *Service) PushImage(ctx context.Context, o api.ImageOffer) error {
	return imageAPIError(s.Store.FinishUpload(ctx, toImageOffer(o), o.Config))
}

func imageAPIError(err error) error {
	if errors.Is(err, imagestore.ErrUploadRejected) || errors.Is(err, imagestore.ErrImageNotFound) {
		return fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	return err
}
