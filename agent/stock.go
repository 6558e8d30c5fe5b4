package agent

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
	"orch/agent/engine"
	"orch/agent/images"
	"orch/agent/pki"
	"orch/agent/registry"
	"orch/fsm"
)

// stagingFolder is where images are that are on their way, in the data folder.
const stagingFolder = "images"

// The values of --registries.
const (
	registriesAuto = "auto"
	registriesOff  = "off"
)

// loginTimeout bounds the question whether a registry knows a password.
const loginTimeout = 15 * time.Second

// stock is what a node knows of images: what they mean, and where they are.
type stock struct {
	node   string
	asks   bool           // registries may be asked
	docker *engine.Docker // nil where the engine runs programs
	keys   *registry.Keys
	keeper *images.Keeper
	table  func() *fsm.State
	key    func() []byte // the cluster's
	peers  *peers
	log    *slog.Logger
}

func newStock(n *Node, eng containerEngine) *stock {
	s := &stock{node: n.cfg.NodeID, asks: n.cfg.Registries != registriesOff, table: n.committed, key: n.trust.clusterKey, peers: n.peers, log: n.log}
	s.keys = registry.NewKeys(s.password)
	cfg := images.Config{
		Node: n.cfg.NodeID, Dir: filepath.Join(n.cfg.DataDir, stagingFolder), Logger: n.log, Life: n.life,
		Disks:      func() []string { return []string{n.cfg.DataDir} },
		Settled:    func() bool { return n.worker.Ready() },
		Repository: func() string { return repository(n.seat.clusterID()) },
	}
	var store images.Engine
	switch eng := eng.(type) {
	case *engine.Docker:
		store = s.useDocker(eng, &cfg)
	case *engine.Process:
		cfg.Programs, store = true, programs{eng}
	}
	s.keeper = images.New(cfg, orders{n.views}, n.proposals, store, s, s)
	return s
}

// useDocker adds what depends on a Docker Engine to the keeper's configuration.
func (s *stock) useDocker(d *engine.Docker, cfg *images.Config) images.Engine {
	s.docker = d
	ownDisks := cfg.Disks
	cfg.Disks = func() []string { return append(ownDisks(), d.DataDirs()...) }
	cfg.ContainerdStore, cfg.Download = d.UsesContainerdStore, s.download
	return dockerImages{d}
}

// repository begins the names that an engine keeps images of a cluster by.
func repository(cluster string) string { return "orch/" + cluster[:min(6, len(cluster))] }

// removeImages takes away what was brought for a cluster that this node is in no more. What a
// container has stays.
func removeImages(ctx context.Context, eng containerEngine, cluster string) error {
	docker, ok := eng.(*engine.Docker)
	if !ok {
		return nil
	}
	names, err := docker.Names(ctx, repository(cluster))
	for _, name := range names {
		err = errors.Join(err, docker.Untag(ctx, name))
	}
	return err
}

// dockerImages gives the images of a Docker Engine to their keeper.
type dockerImages struct{ *engine.Docker }

func (d dockerImages) Image(ctx context.Context, name string) (images.Local, error) {
	i, err := d.Docker.Image(ctx, name)
	return images.Local(i), err
}

// Untag also checks the result, because the engine succeeds whether or not it deleted the image.
func (d dockerImages) Untag(ctx context.Context, name string) error {
	before, err := d.Docker.Image(ctx, name)
	if err != nil || before.ID == "" {
		return err
	}
	if err := d.Docker.Untag(ctx, name); err != nil {
		return err
	}
	if named, err := d.HasImage(ctx, name); err != nil || named {
		return cmp.Or(err, images.ErrInUse)
	}
	if present, err := d.HasImage(ctx, before.ID); err != nil || present {
		return cmp.Or(err, images.ErrOnlyUntagged)
	}
	return nil
}

// programs stand for images, and can not be moved.
type programs struct{ *engine.Process }

var errPrograms = errors.New("this node runs programs, and has no images")

func (p programs) Image(ctx context.Context, name string) (i images.Local, err error) {
	if there, err := p.HasImage(ctx, name); !there {
		return i, err
	}
	return images.Local{ID: name}, nil
}

func (programs) Tag(context.Context, string, string) error           { return errPrograms }
func (programs) Untag(context.Context, string) error                 { return errPrograms }
func (programs) Names(context.Context, string) ([]string, error)     { return nil, nil }
func (programs) Save(context.Context, string) (io.ReadCloser, error) { return nil, errPrograms }
func (programs) Load(context.Context, io.Reader) error               { return errPrograms }
func (programs) Stack(context.Context, []string) (int, error)        { return 0, errPrograms }
func (programs) Platform(context.Context) (string, error)            { return "", errPrograms }

// password is that of a registry, where the cluster knows one.
func (s *stock) password(host string) (user, password string, ok bool, err error) {
	r, ok := s.table().Registry(host)
	if !ok {
		return "", "", false, nil
	}
	text, err := pki.OpenText(s.key(), registryPurpose(host), r.Secret)
	if err != nil {
		return "", "", false, fmt.Errorf("password of registry %s: %w: give it again with 'orchctl registry login %s -u %s'", host, err, host, r.User)
	}
	return r.User, text, true, nil
}

// server is what the engine calls a registry when it logs in.
func server(host string) string {
	if host == registry.Hub {
		return "https://index.docker.io/v1/"
	}
	return host
}

func registryPurpose(host string) string { return "registry " + host }

// Login implements api.Imager. Where this node asks no registry the password is taken as it is.
func (s *stock) Login(ctx context.Context, text, user, password string) (fsm.PutRegistry, error) {
	host, err := registry.ParseHost(text)
	if err != nil {
		return fsm.PutRegistry{}, fmt.Errorf("%w: %w", api.ErrBad, err)
	}
	if s.key() == nil {
		return fsm.PutRegistry{}, fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	if s.asks && s.docker != nil {
		ctx, cancel := context.WithTimeout(ctx, loginTimeout)
		defer cancel()
		if err := registry.Said(host, s.docker.Login(ctx, server(host), user, password)); err != nil {
			return fsm.PutRegistry{}, fmt.Errorf("%w: %w", api.ErrBad, err)
		}
	}
	secret, err := pki.SealText(s.key(), registryPurpose(host), password)
	return fsm.PutRegistry{Host: host, User: user, Secret: secret}, err
}

// Pinned implements images.Registry.
func (s *stock) Pinned(name, digest string) string {
	n, err := registry.Parse(name)
	if err != nil {
		return name
	}
	return n.Pinned(digest)
}

// Pull implements images.Registry.
func (s *stock) Pull(ctx context.Context, name, digest string, progress func(done, all int64)) error {
	n, err := registry.Parse(name)
	if err != nil {
		return err
	}
	if !s.asks {
		return fmt.Errorf("registry %s is not asked by %s (--registries=off)", n.Registry, s.node)
	}
	err = s.keys.WithAuth(ctx, n, func(auth string) error {
		return s.keys.Limit(ctx, n.Pinned(digest), registry.Said(n.Registry, s.docker.Pull(ctx, n.Pinned(digest), auth, progress)))
	})
	if l := (*registry.Limited)(nil); errors.As(err, &l) {
		return images.Later{Reason: err, At: l.Until}
	}
	return err
}

// download writes an image from its registry as an archive, without the engine.
func (s *stock) download(ctx context.Context, name, digest string, w io.Writer) error {
	if !s.asks {
		return fmt.Errorf("%s contacts no registry (--registries=off)", s.node)
	}
	platform, err := s.docker.Platform(ctx)
	if err != nil {
		return err
	}
	return s.keys.WriteArchive(ctx, s.Pinned(name, digest), platform, w)
}

// About implements images.Peers.
func (s *stock) About(ctx context.Context, node, key string) (images.Local, error) {
	c, err := s.peers.of(node)
	if err != nil {
		return images.Local{}, err
	}
	about, err := c.ImageAbout(ctx, key)
	return images.Local(about), err
}

// Fetch implements images.Peers.
func (s *stock) Fetch(ctx context.Context, node, key string, without int) (io.ReadCloser, error) {
	c, err := s.peers.of(node)
	if err != nil {
		return nil, err
	}
	return c.ImageArchive(ctx, key, without)
}

// AboutImage implements api.Imager.
func (s *stock) AboutImage(ctx context.Context, key string) (api.ImageAbout, error) {
	about, err := s.keeper.About(ctx, key)
	return api.ImageAbout(about), refusedImage(err)
}

// SendImage implements api.Imager.
func (s *stock) SendImage(ctx context.Context, key string, without int, w io.Writer) error {
	return refusedImage(s.keeper.Send(ctx, key, without, w))
}

// Machine implements api.Imager.
func (s *stock) Machine(ctx context.Context, layers []string) (api.ImageMachine, error) {
	m, err := s.keeper.Machine(ctx, layers)
	return api.ImageMachine(m), refusedImage(err)
}

func offer(o api.ImageOffer) images.Offer {
	return images.Offer{Name: o.Name, Key: o.Key, Layers: o.Layers, Platform: o.Platform, Size: o.Size}
}

// OfferImage implements api.Imager.
func (s *stock) OfferImage(ctx context.Context, o api.ImageOffer) (api.ImageWants, error) {
	if _, err := registry.Parse(o.Name); err != nil {
		return api.ImageWants{}, fmt.Errorf("%w: %w", api.ErrBad, err)
	}
	wants, err := s.keeper.Offered(ctx, offer(o), func(ctx context.Context, node string) (images.Machine, error) {
		c, err := s.peers.of(node)
		if err != nil {
			return images.Machine{}, err
		}
		m, err := c.ImageMachine(ctx, o.Layers)
		return images.Machine(m), err
	})
	return api.ImageWants(wants), refusedImage(err)
}

// TakeLayer implements api.Imager.
func (s *stock) TakeLayer(_ context.Context, key, layer string, from, size int64, r io.Reader) error {
	return refusedImage(s.keeper.Layer(key, layer, from, size, r))
}

// PushImage implements api.Imager.
func (s *stock) PushImage(ctx context.Context, o api.ImageOffer) error {
	return refusedImage(s.keeper.Pushed(ctx, offer(o), o.Config))
}

func refusedImage(err error) error {
	if errors.Is(err, images.ErrOffer) || errors.Is(err, images.ErrNotHere) {
		return fmt.Errorf("%w: %w", api.ErrBad, err)
	}
	return err
}
