package images

import (
	"context"
	"io"

	"orch/agent/images/imagestore"
	"orch/fsm"
)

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
