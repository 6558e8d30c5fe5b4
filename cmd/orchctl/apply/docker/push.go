// Package docker builds images with the Docker installation of this machine, and pushes them to a
// cluster. It uses the engine that the docker command would use.
package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/agent/images/imagestore"
	"orch/agent/runner/engine"
	dockerengine "orch/agent/runner/engine/docker"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

// An interrupted push is attempted up to maxPushAttempts times, pushRetryDelay apart.
const (
	maxPushAttempts = 5
	pushRetryDelay  = time.Second
)

// PushResult is the JSON output of 'orchctl push'.
type PushResult struct {
	Image string `json:"image"`
	Key   string `json:"key"`
	Sent  int64  `json:"sent"` // bytes of uncompressed layers
	// Project is the isolated project that has the name, if any.
	Project string `json:"project,omitempty"`
}

// OpenImage connects to the local Docker Engine and looks up an image in it.
func OpenImage(ctx context.Context, name string) (*dockerengine.Engine, engine.Image, error) {
	d, err := connect()
	if err != nil {
		return nil, engine.Image{}, err
	}
	i, err := d.Image(ctx, name)
	if err == nil && i.ID == "" {
		err = fmt.Errorf("image %s not found in the local Docker Engine: build it ('docker build -t %s .'), or select another engine with $DOCKER_HOST",
			name, name)
	}
	if err != nil {
		d.Close()
		return nil, i, err
	}
	return d, i, nil
}

// HasImage reports whether the local Docker Engine responds and has an image.
func HasImage(ctx context.Context, name string) bool {
	d, _, err := OpenImage(ctx, name)
	if err == nil {
		d.Close()
	}
	return err == nil
}

// Push uploads the parts of an image that the cluster lacks. It gets a name in the whole cluster, or
// in an isolated project.
func Push(ctx context.Context, session *cli.Session, c *api.Client, local string, as fsm.ProjectImageName) (PushResult, error) {
	d, image, err := OpenImage(ctx, local)
	if err != nil {
		return PushResult{}, err
	}
	defer d.Close()

	o := api.ImageOffer{Name: as.Name, Project: as.Project, Key: image.Fingerprint, Layers: image.Layers, Platform: image.Platform, Size: image.Size}
	out := PushResult{Image: as.Name, Project: as.Project, Key: o.Key}
	for attempt := 1; ; attempt++ {
		plan, err := c.OfferImage(ctx, o)
		if err == nil && !plan.Has {
			o.Config, err = sendLayers(ctx, session, c, d, image.ID, o, plan.Layers, &out.Sent)
		}
		if err == nil {
			err = c.PushImage(ctx, o)
		}
		if err == nil || errors.As(err, new(*api.Error)) || ctx.Err() != nil || attempt == maxPushAttempts {
			return out, err
		}

		fmt.Fprintf(session.Stderr, "%v; resuming the upload\n", err)
		await.Sleep(ctx, pushRetryDelay) // the next attempt reports an interruption
	}
}

// sendLayers exports the image and uploads the wanted layers, each from its resume offset.
func sendLayers(ctx context.Context, session *cli.Session, c *api.Client, d *dockerengine.Engine, id string, o api.ImageOffer, offsets map[string]int64, sent *int64) ([]byte, error) {
	dir, err := createLayerDir()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	progress := &pushProgress{image: o.Name, layers: int64(len(offsets))}
	defer await.Step(session, progress.describe)()

	archive, err := d.Save(ctx, id)
	if err != nil {
		return nil, err
	}
	defer archive.Close()

	return imagestore.Unpack(archive, dir, o.Layers, func(layer, file string, size int64) error {
		defer os.Remove(file)
		from, wanted := offsets[layer]
		if !wanted {
			return nil
		}

		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()

		if _, err := f.Seek(from, io.SeekStart); err != nil {
			return err
		}

		progress.begin(from, size)
		if err := c.SendLayer(ctx, o.Key, layer, from, size, io.TeeReader(f, progress)); err != nil {
			return err
		}

		*sent += size - from
		return nil
	})
}

// pushProgress counts the bytes of the layer that is being sent.
type pushProgress struct {
	image  string
	layers int64

	layer, sent, size atomic.Int64
}

func (p *pushProgress) begin(offset, size int64) {
	p.sent.Store(offset)
	p.size.Store(size)
	p.layer.Add(1)
}

func (p *pushProgress) Write(b []byte) (int, error) {
	p.sent.Add(int64(len(b)))
	return len(b), nil
}

func (p *pushProgress) describe() string {
	layer := p.layer.Load()
	if layer == 0 {
		return "Docker is exporting image " + p.image
	}

	return fmt.Sprintf("pushing image %s, layer %d of %d: %s of %s", p.image, layer, p.layers,
		units.BytesSize(float64(p.sent.Load())), units.BytesSize(float64(p.size.Load())))
}
