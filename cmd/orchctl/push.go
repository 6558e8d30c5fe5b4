package main

import (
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
	"orch/fsm"
)

// pushTries is how often a push goes on where the line broke, pushPause apart.
const (
	pushTries = 5
	pushPause = time.Second
)

func (a *app) push() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "push IMAGE", Short: "Bring an image from the Docker Engine beside orchctl to every node, without a registry", Args: cobra.ExactArgs(1),
		Long: `Bring an image from the Docker Engine beside orchctl to every node, without a registry.

Only the layers travel that some node lacks, compressed, and once: the nodes hand them to each
other. One that was cut off goes on where it was. The engine is that of $DOCKER_HOST, of
$DOCKER_CONTEXT, or of the context in use ('docker context use').`,
		Example: "  docker build -t shop:7 . && orchctl push shop:7\n  DOCKER_HOST=unix:///run/user/1000/docker.sock orchctl push shop:7",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			began := time.Now()
			sent, err := a.bring(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			nodes, err := a.everywhere(cmd.Context(), c, sent.Key, wait)
			if err != nil {
				return err
			}
			return a.say(sent, "%s is on %d nodes after %s; %s were sent", args[0], nodes, time.Since(began).Round(100*time.Millisecond), units.HumanSize(float64(sent.Sent)))
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Minute, "wait so long until every node has it")
	return cmd
}

// pushed is what a push has done.
type pushed struct {
	Image string `json:"image"`
	Key   string `json:"key"`
	Sent  int64  `json:"sent"` // bytes of layers, unpacked
}

// beside is the engine beside orchctl, and an image as it has that.
func beside(ctx context.Context, name string) (*engine.Docker, engine.Image, error) {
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
		err = fmt.Errorf("the Docker Engine here has no image %s: build it ('docker build -t %s .'), or name the engine that has it with $DOCKER_HOST", name, name)
	}
	if err != nil {
		d.Close()
		return nil, i, err
	}
	return d, i, nil
}

// bring sends what is missing of an image.
func (a *app) bring(ctx context.Context, c *api.Client, name string) (pushed, error) {
	d, image, err := beside(ctx, name)
	if err != nil {
		return pushed{}, err
	}
	defer d.Close()
	o := api.ImageOffer{Name: name, Key: image.Fingerprint, Layers: image.Layers, Platform: image.Platform, Size: image.Size}
	out := pushed{Image: name, Key: o.Key}
	for try := 1; ; try++ {
		wants, err := c.OfferImage(ctx, o)
		if err == nil && !wants.Has {
			o.Config, err = a.sendLayers(ctx, c, d, image.ID, o, wants.Layers, &out.Sent)
		}
		if err == nil {
			err = c.PushImage(ctx, o)
		}
		var said *api.Error
		if err == nil || errors.As(err, &said) || ctx.Err() != nil || try == pushTries {
			return out, err
		}
		fmt.Fprintf(a.stderr, "%v; going on where it was\n", err)
		select {
		case <-time.After(pushPause):
		case <-ctx.Done():
		}
	}
}

// sendLayers saves the image and sends the layers that are wanted, from where they are.
func (a *app) sendLayers(ctx context.Context, c *api.Client, d *engine.Docker, id string, o api.ImageOffer, wants map[string]int64, sent *int64) ([]byte, error) {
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
		from, wanted := wants[layer]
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
		bar := &progress{to: a.stderr, show: terminal(a.stderr), what: fmt.Sprintf("layer %d of %d", done, len(wants)), done: from, all: size}
		defer bar.end()
		if err := c.SendLayer(ctx, o.Key, layer, from, size, io.TeeReader(f, bar)); err != nil {
			return err
		}
		*sent += size - from
		return nil
	})
}

// everywhere waits until every node that is alive has an image, and says how many do.
func (a *app) everywhere(ctx context.Context, c *api.Client, key string, limit time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		list, err := c.Images(ctx, false)
		i := slices.IndexFunc(list, func(i api.ImageInfo) bool { return i.Key == key })
		var lacks []string
		has, lost := 0, 0
		if err == nil && i >= 0 {
			nodes, err := c.Nodes(ctx)
			for _, copied := range list[i].Nodes {
				alive := slices.ContainsFunc(nodes, func(n api.NodeInfo) bool { return n.ID == copied.Node && n.Status == fsm.NodeAlive })
				if copied.Has {
					has++
				} else if alive || err != nil {
					lacks = append(lacks, copied.Node+": "+orNothing(copied.Reason))
					if copied.Failed {
						lost++
					}
				}
			}
			if len(lacks) == 0 && err == nil {
				return has, nil
			}
			if lost > 0 && lost == len(lacks) {
				return has, fmt.Errorf("it is on %d nodes, and can not be had by %s; it is tried again by itself ('orchctl images')", has, strings.Join(lacks, "; "))
			}
		}
		select {
		case <-time.After(waitInterval / 5):
		case <-ctx.Done():
			return 0, fmt.Errorf("not every node has it within --wait %s; they go on by themselves ('orchctl images'): %s", limit, strings.Join(lacks, "; "))
		}
	}
}

// progress is a line on a terminal that says how far a transfer is.
type progress struct {
	to        io.Writer
	show      bool
	what      string
	done, all int64
	at        time.Time
}

func (p *progress) Write(b []byte) (int, error) {
	p.done += int64(len(b))
	if now := time.Now(); p.show && now.Sub(p.at) > waitInterval {
		p.at = now
		fmt.Fprintf(p.to, "\r%s: %s of %s   ", p.what, units.HumanSize(float64(p.done)), units.HumanSize(float64(p.all)))
	}
	return len(b), nil
}

func (p *progress) end() {
	if p.show && !p.at.IsZero() {
		fmt.Fprint(p.to, "\r\033[K")
	}
}

// pushMissing offers to bring the images that no node and no registry has, where the engine
// beside orchctl does, and plans anew then.
func (a *app) pushMissing(cmd *cobra.Command, c *api.Client, specs []fsm.Spec, plans []applied, yes, force bool) ([]applied, error) {
	brought := false
	for i, p := range plans {
		if !p.Missing {
			continue
		}
		d, _, err := beside(cmd.Context(), specs[i].Image)
		if err != nil {
			continue // it is not here either; the plan says what to do
		}
		d.Close()
		if !yes && !atTerminal(cmd) {
			continue
		}
		if err := a.confirm(cmd, yes, fmt.Sprintf("The cluster does not know %s, and the Docker Engine here has it. Push it?", specs[i].Image)); err != nil {
			return nil, err
		}
		if _, err := a.bring(cmd.Context(), c, specs[i].Image); err != nil {
			return nil, fmt.Errorf("push %s: %w", specs[i].Image, err)
		}
		brought = true
	}
	if !brought {
		return plans, nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	return plansOf(ctx, c, specs, api.ApplyOptions{Restart: force})
}

// dockerHost is the engine that the docker command would ask; empty is that of $DOCKER_HOST,
// or the usual one.
func dockerHost() (string, error) {
	if os.Getenv("DOCKER_HOST") != "" {
		return "", nil
	}
	dir := os.Getenv("DOCKER_CONFIG")
	if home, err := os.UserHomeDir(); dir == "" && err == nil {
		dir = filepath.Join(home, ".docker")
	}
	return contextHost(dir, os.Getenv("DOCKER_CONTEXT"))
}
