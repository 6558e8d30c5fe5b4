package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/engine"
	"orch/agent/images"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// An interrupted push is attempted up to maxPushAttempts times, pushRetryDelay apart.
const (
	maxPushAttempts = 5
	pushRetryDelay  = time.Second
)

func (a *app) pushCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "push IMAGE", Short: "Upload a local image to all nodes, without a registry", Args: cobra.ExactArgs(1),
		Long: `Upload a local image to all nodes, without a registry.

Only the layers that some node lacks are uploaded. They are compressed and sent once, and the
nodes copy them from each other. An interrupted upload resumes where it stopped. The image is
read from the Docker Engine selected by $DOCKER_HOST, $DOCKER_CONTEXT or 'docker context use'.`,
		Example: "  docker build -t shop:7 . && orchctl push shop:7\n  DOCKER_HOST=unix:///run/user/1000/docker.sock orchctl push shop:7",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			start := time.Now()
			sent, err := a.uploadImage(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			nodes, err := a.waitForImage(cmd.Context(), c, sent.Key, wait)
			if err != nil {
				return err
			}
			return a.PrintResult(sent, "%s is on %s after %s; uploaded %s",
				args[0], cli.Plural(nodes, "node"), time.Since(start).Round(100*time.Millisecond), units.HumanSize(float64(sent.Sent)))
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Minute, "How long to wait until every node has the image")
	return cmd
}

// pushResult is the JSON output of push.
type pushResult struct {
	Image string `json:"image"`
	Key   string `json:"key"`
	Sent  int64  `json:"sent"` // bytes of uncompressed layers
}

// openLocalImage connects to the local Docker Engine and looks up an image in it.
func openLocalImage(ctx context.Context, name string) (*engine.Docker, engine.Image, error) {
	host, err := dockerHost()
	if err != nil {
		return nil, engine.Image{}, err
	}
	d, err := engine.NewDocker(host)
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

// uploadImage uploads the parts of an image that the cluster lacks.
func (a *app) uploadImage(ctx context.Context, c *api.Client, name string) (pushResult, error) {
	d, image, err := openLocalImage(ctx, name)
	if err != nil {
		return pushResult{}, err
	}
	defer d.Close()
	o := api.ImageOffer{Name: name, Key: image.Fingerprint, Layers: image.Layers, Platform: image.Platform, Size: image.Size}
	out := pushResult{Image: name, Key: o.Key}
	for attempt := 1; ; attempt++ {
		plan, err := c.OfferImage(ctx, o)
		if err == nil && !plan.Has {
			o.Config, err = a.sendLayers(ctx, c, d, image.ID, o, plan.Layers, &out.Sent)
		}
		if err == nil {
			err = c.PushImage(ctx, o)
		}
		var apiErr *api.Error
		if err == nil || errors.As(err, &apiErr) || ctx.Err() != nil || attempt == maxPushAttempts {
			return out, err
		}
		fmt.Fprintf(a.Stderr, "%v; resuming the upload\n", err)
		select {
		case <-time.After(pushRetryDelay):
		case <-ctx.Done():
		}
	}
}

// sendLayers exports the image and uploads the wanted layers, each from its resume offset.
func (a *app) sendLayers(ctx context.Context, c *api.Client, d *engine.Docker, id string, o api.ImageOffer, offsets map[string]int64, sent *int64) ([]byte, error) {
	dir, err := os.MkdirTemp("", "orchctl-push-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	archive, err := d.Save(ctx, id)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	done := 0
	return images.Unpack(archive, dir, o.Layers, func(layer, file string, size int64) error {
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
		done++
		bar := &progressBar{out: a.Stderr, show: cli.IsTerminal(a.Stderr), label: fmt.Sprintf("layer %d of %d", done, len(offsets)), done: from,
			total: size}
		defer bar.clear()
		if err := c.SendLayer(ctx, o.Key, layer, from, size, io.TeeReader(f, bar)); err != nil {
			return err
		}
		*sent += size - from
		return nil
	})
}

// waitForImage waits until every live node has the image, and returns the number of nodes that have
// it.
func (a *app) waitForImage(ctx context.Context, c *api.Client, key string, limit time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for progress := a.newProgress(); ; {
		list, err := c.Images(ctx, false)
		if errors.As(err, new(*api.Error)) {
			return 0, err
		}
		i := slices.IndexFunc(list, func(i api.ImageInfo) bool { return i.Key == key })
		var missing []string
		has, failed := 0, 0
		if err == nil && i >= 0 {
			nodes, err := c.Nodes(ctx)
			for _, copied := range list[i].Nodes {
				alive := slices.ContainsFunc(nodes, func(n api.NodeInfo) bool { return n.ID == copied.Node && n.Status == fsm.NodeAlive })
				if copied.Has {
					has++
				} else if alive || err != nil {
					missing = append(missing, copied.Node+": "+reasonOrUnknown(copied.Reason))
					if copied.Failed {
						failed++
					}
				}
			}
			if len(missing) == 0 && err == nil {
				return has, nil
			}
			if failed > 0 && failed == len(missing) {
				return has, fmt.Errorf("image is on %s; the other transfers failed and will be retried (see 'orchctl images'): %s",
					cli.Plural(has, "node"), strings.Join(missing, "; "))
			}
		}
		progress.show(cmp.Or(strings.Join(missing, "; "), "the node has not listed the image"))
		select {
		case <-time.After(rolloutPollInterval / 5):
		case <-ctx.Done():
			return 0, fmt.Errorf("the image did not reach every node within --wait %s; transfers continue in the background (see 'orchctl images'): %s",
				limit, strings.Join(missing, "; "))
		}
	}
}

// progressBar shows the progress of a transfer on one terminal line.
type progressBar struct {
	out         io.Writer
	show        bool
	label       string
	done, total int64
	lastDrawn   time.Time
}

func (p *progressBar) Write(b []byte) (int, error) {
	p.done += int64(len(b))
	if now := time.Now(); p.show && now.Sub(p.lastDrawn) > rolloutPollInterval {
		p.lastDrawn = now
		fmt.Fprintf(p.out, "\r%s: %s of %s   ", p.label, units.HumanSize(float64(p.done)), units.HumanSize(float64(p.total)))
	}
	return len(b), nil
}

func (p *progressBar) clear() {
	if p.show && !p.lastDrawn.IsZero() {
		fmt.Fprint(p.out, "\r\033[K")
	}
}

// pushMissing offers to push the images that no node or registry has but the local Docker Engine
// does. After a push it computes the plans again.
func (a *app) pushMissing(cmd *cobra.Command, c *api.Client, specs []fsm.Spec, plans []applyResult, yes, force bool) ([]applyResult, error) {
	uploaded := false
	for i, p := range plans {
		if !p.Missing {
			continue
		}
		d, _, err := openLocalImage(cmd.Context(), specs[i].Image)
		if err != nil {
			continue // not available locally either; the plan explains what to do
		}
		d.Close()
		if !yes && !cli.StdinIsTerminal(cmd) {
			continue
		}
		if err := a.Confirm(cmd, yes, fmt.Sprintf("Image %s is not in the cluster, but the local Docker Engine has it. Push it?", specs[i].Image)); err != nil {
			return nil, err
		}
		if _, err := a.uploadImage(cmd.Context(), c, specs[i].Image); err != nil {
			return nil, fmt.Errorf("push %s: %w", specs[i].Image, err)
		}
		uploaded = true
	}
	if !uploaded {
		return plans, nil
	}
	return a.planSpecs(cmd.Context(), c, specs, api.ApplyOptions{Restart: force})
}

// dockerHost returns the engine address that the docker command would use. An empty address means
// $DOCKER_HOST or the default socket.
func dockerHost() (string, error) {
	if os.Getenv("DOCKER_HOST") != "" {
		return "", nil
	}
	dir := os.Getenv("DOCKER_CONFIG")
	if home, err := os.UserHomeDir(); dir == "" && err == nil {
		dir = filepath.Join(home, ".docker")
	}
	return dockerContextHost(dir, os.Getenv("DOCKER_CONTEXT"))
}
