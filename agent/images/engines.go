package images

import (
	"cmp"
	"context"
	"errors"
	"io"

	"orch/agent/images/imagestore"
	"orch/agent/runner/engine/docker"
	"orch/agent/runner/engine/process"
)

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

func (p processImages) Image(ctx context.Context, name string) (i imagestore.LocalImage, err error) {
	if exists, err := p.HasImage(ctx, name); !exists {
		return i, err
	}
	return imagestore.LocalImage{ID: name}, nil
}

func (processImages) Tag(context.Context, string, string) error { return errProcessEngine }

func (processImages) Untag(context.Context, string) error { return errProcessEngine }

func (processImages) Names(context.Context, string) ([]string, error) { return nil, nil }

func (processImages) Save(context.Context, string) (io.ReadCloser, error) {
	return nil, errProcessEngine
}

func (processImages) Load(context.Context, io.Reader) error { return errProcessEngine }

func (processImages) CountBaseLayers(context.Context, []string) (int, error) {
	return 0, errProcessEngine
}

func (processImages) Platform(context.Context) (string, error) { return "", errProcessEngine }

var errProcessEngine = errors.New("this node uses the process engine, which has no images")
