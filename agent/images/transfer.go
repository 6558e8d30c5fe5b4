package images

import (
	"context"
	"errors"
	"fmt"
	"io"

	"orch/agent/api"
	"orch/agent/images/imagestore"
	"orch/agent/images/registry"
	"orch/fsm"
)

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

// Locate describes a kept image, and returns a function that writes its archive, from this node or else
// from another that has it.
func (s *Service) Locate(ctx context.Context, key string) (about imagestore.LocalImage, write func(io.Writer) error, err error) {
	if about, err = s.Store.Inspect(ctx, key); err == nil {
		return about, func(w io.Writer) error { return s.Store.Send(ctx, key, 0, w) }, nil
	}

	v := s.state()
	image, _ := v.Image(key)
	for _, n := range v.Nodes {
		if n.Status == fsm.NodeDead || !image.On(n.ID).Has {
			continue
		}

		if about, err := s.Inspect(ctx, n.ID, key); err == nil {
			return about, func(w io.Writer) error {
				archive, err := s.Fetch(ctx, n.ID, key, 0)
				if err != nil {
					return err
				}
				defer archive.Close()
				_, err = io.Copy(w, archive)
				return err
			}, nil
		}
	}

	return about, nil, err
}
