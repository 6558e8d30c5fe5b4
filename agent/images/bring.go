package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"

	"orch/fsm"
)

// errStalled ends a transfer that makes no progress.
var errStalled = fmt.Errorf("nothing came for %s", stall)

// errUnknown: the engine does not say what is here, and that says nothing of it.
var errUnknown = errors.New("the container engine does not answer")

// name is the one under which the engine keeps an image that was brought: with it no clean-up
// of what has no name takes it away.
func (k *Keeper) name(key string) string {
	_, digits, _ := strings.Cut(key, ":")
	return k.cfg.Repository() + ":" + digits[:min(len(digits), 24)]
}

// ofRegistry says whether a key is a digest at a registry, and not a fingerprint.
func ofRegistry(key string) bool { return strings.HasPrefix(key, "sha256:") }

// find looks for an image by every name that it may have here.
func (k *Keeper) find(ctx context.Context, image fsm.KeptImage) (Local, error) {
	if k.cfg.Programs {
		return k.engine.Image(ctx, image.Name)
	}
	kept := k.name(image.Key)
	names := []string{kept}
	if ofRegistry(image.Key) {
		names = append(names, k.registry.Pinned(image.Name, image.Key))
	} else {
		names = append(names, image.Name)
		for _, sv := range k.views.View().Services {
			for _, r := range sv.Revisions {
				if r.Fingerprint == image.Key && r.ImageID != "" {
					names = append(names, r.ImageID)
				}
			}
		}
	}
	for _, name := range names {
		found, err := k.engine.Image(ctx, name)
		if err != nil {
			return Local{}, err
		}
		if found.ID == "" || !ofRegistry(image.Key) && found.Fingerprint != image.Key {
			continue
		}
		// The containerd store deletes an image when the next build takes its only tag.
		if name != kept && (ofRegistry(image.Key) || k.usesContainerdStore()) {
			err = k.engine.Tag(ctx, found.ID, kept)
		}
		return found, err
	}
	return Local{}, nil
}

// bring returns an image, which it fetches where it is not here, and how it came.
func (k *Keeper) bring(ctx context.Context, image fsm.KeptImage, say func(how string)) (Local, string, error) {
	found, err := k.find(ctx, image)
	if err != nil {
		return found, "", fmt.Errorf("%w: %w", errUnknown, err)
	}
	if found.ID != "" {
		return found, "", nil
	}
	if k.cfg.Programs {
		return found, "", fmt.Errorf("no program stands for %s on %s: name one with --process-image", image.Name, k.cfg.Node)
	}
	select {
	case k.slots <- struct{}{}:
		defer func() { <-k.slots }()
	case <-ctx.Done():
		return found, "", ctx.Err()
	}
	began := time.Now()
	from, err := k.fetch(ctx, image, say)
	if errors.Is(err, errKind) { // built on each machine by itself, the name means the same
		if own, oerr := k.engine.Image(ctx, image.Name); oerr == nil && own.ID != "" {
			return own, "", nil
		}
	}
	if err != nil {
		return found, "", err
	}
	if found, err = k.find(ctx, image); err == nil && found.ID == "" {
		err = fmt.Errorf("what came from %s is not %s", from, image.Name)
	}
	if err != nil {
		return found, "", err
	}
	return found, fmt.Sprintf("from %s in %s", from, time.Since(began).Round(100*time.Millisecond)), nil
}

// fetch gets an image from its registry, else from a node that has it.
func (k *Keeper) fetch(ctx context.Context, image fsm.KeptImage, say func(how string)) (from string, err error) {
	if ofRegistry(image.Key) {
		err = k.moving(ctx, func(ctx context.Context, progress func(done, all int64)) error {
			return k.registry.Pull(ctx, image.Name, image.Key, progress)
		}, func(far string) { say("pulling " + image.Name + far) })
		if err == nil || ctx.Err() != nil {
			return "its registry", err
		}
	}
	holders := k.holders(k.views.View(), image)
	if len(holders) == 0 && err == nil {
		return "", fmt.Errorf("no node has %s: 'orchctl push %s' brings it from where it was built", image.Name, image.Name)
	}
	rand.Shuffle(len(holders), func(i, j int) { holders[i], holders[j] = holders[j], holders[i] })
	for _, node := range holders {
		perr := k.moving(ctx, func(ctx context.Context, progress func(done, all int64)) error {
			return k.take(ctx, node, image, progress)
		}, func(far string) { say("taking " + image.Name + " from " + node + far) })
		if perr == nil || ctx.Err() != nil {
			return node, perr
		}
		err = errors.Join(err, fmt.Errorf("from %s: %w", node, perr))
	}
	return "", oneLine(err)
}

// errKind: an image is built for another kind of processor.
var errKind = errors.New("another kind of processor")

// Later is an error of a registry that wants to be left alone until then.
type Later struct {
	Reason error
	At     time.Time
}

func (l Later) Error() string { return l.Reason.Error() }

// oneLine joins the lines of an error that is shown in a table.
func oneLine(err error) error { return line{err} }

type line struct{ error }

func (l line) Error() string { return strings.ReplaceAll(l.error.Error(), "\n", "; ") }
func (l line) Unwrap() error { return l.error }

// holders are the other nodes that have an image and answer.
func (k *Keeper) holders(v *fsm.State, image fsm.KeptImage) (nodes []string) {
	for _, c := range image.Copies {
		if n, ok := v.Node(c.Node); ok && c.Has && c.Node != k.cfg.Node && n.Status != fsm.NodeDead {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// take loads an image of another node, of which only the layers travel that are not here.
func (k *Keeper) take(ctx context.Context, node string, image fsm.KeptImage, progress func(done, all int64)) error {
	about, err := k.peers.About(ctx, node, image.Key)
	if err != nil {
		return err
	}
	if own, err := k.engine.Platform(ctx); err != nil || !fits(about.Platform, own) {
		return errors.Join(err, fmt.Errorf("%w: it has it for %s, and %s is %s: build it for both and put it into a registry", errKind, about.Platform, k.cfg.Node, own))
	}
	have, err := k.engine.Stack(ctx, about.Layers)
	if err != nil {
		return err
	}
	r, err := k.peers.Fetch(ctx, node, image.Key, have)
	if err != nil {
		return err
	}
	defer r.Close()
	return k.load(ctx, image.Key, &counted{r: r, all: about.Size, progress: progress})
}

// load has the engine read an archive with the image of that key. The containerd store keeps an
// image that it failed to unpack, which would then count as present, so that one is removed.
func (k *Keeper) load(ctx context.Context, key string, archive io.Reader) error {
	err := k.engine.Load(ctx, archive)
	if err != nil && ctx.Err() == nil && k.usesContainerdStore() {
		err = errors.Join(err, k.engine.Untag(ctx, k.name(key)))
	}
	return err
}

// fits compares platforms; a variant of a processor is the engine's to judge.
func fits(image, machine string) bool {
	kind := func(p string) string {
		parts := strings.SplitN(p, "/", 3)
		return strings.Join(parts[:min(2, len(parts))], "/")
	}
	return image == "" || kind(image) == kind(machine)
}

// counted tells how much has been read.
type counted struct {
	r         io.Reader
	done, all int64
	progress  func(done, all int64)
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.done += int64(n)
	c.progress(c.done, c.all)
	return n, err
}

// moving runs a transfer until it ends, or makes no progress for too long, however long it
// takes in all; say is told how far it is.
func (k *Keeper) moving(ctx context.Context, transfer func(ctx context.Context, progress func(done, all int64)) error, say func(far string)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(stall, func() { cancel(errStalled) })
	defer watch.Stop()
	say("")
	var told atomic.Int64
	err := transfer(ctx, func(done, all int64) {
		watch.Reset(stall)
		now := time.Now().UnixMilli()
		if last := told.Load(); all > 0 && now-last >= tellEvery.Milliseconds()/2 && told.CompareAndSwap(last, now) {
			say(fmt.Sprintf(", %s of %s", units.HumanSize(float64(min(done, all))), units.HumanSize(float64(all))))
		}
	})
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return errStalled
	}
	return err
}
