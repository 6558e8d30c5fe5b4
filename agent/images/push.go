package images

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"sync"

	"orch/fsm"
)

// ErrOffer means that an image can not be brought as it is offered.
var ErrOffer = errors.New("not taken")

// Offer is an image that somebody wants to bring into the cluster.
type Offer struct {
	Name   string
	Key    string // its fingerprint
	Layers []string
	// Platform is what it was built for, Size its bytes in all.
	Platform string
	Size     int64
}

var (
	layerRE = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
	keyRE   = regexp.MustCompile(`^[0-9]{1,3}:[0-9a-f]{2,64}$`)
)

// check says what is wrong with an offer. Layers become names of files, and the key part of a
// name in the engine.
func (o Offer) check() error {
	wrong := slices.IndexFunc(o.Layers, func(l string) bool { return !layerRE.MatchString(l) })
	switch {
	case len(o.Layers) == 0 && o.Platform == "": // all that Docker 28 shows of such an image
		return fmt.Errorf("%w: the engine reports no layers for the image: %s", ErrOffer, incompleteAdvice)
	case len(o.Layers) == 0:
		return fmt.Errorf("%w: the image has no layers", ErrOffer)
	case wrong >= 0:
		return fmt.Errorf("%w: layer %.80q: give its digest, sha256: and 64 hex digits", ErrOffer, o.Layers[wrong])
	case !keyRE.MatchString(o.Key):
		return fmt.Errorf("%w: key %.80q: give the image's fingerprint, as 1: and hex digits", ErrOffer, o.Key)
	}
	return nil
}

// Machine is what a node says before an image is brought: how many of its lowest layers the
// node has, and for what images have to be built.
type Machine struct {
	Layers   int
	Platform string
}

// Machine answers for this node.
func (k *Keeper) Machine(ctx context.Context, layers []string) (m Machine, err error) {
	if k.cfg.Programs {
		return m, fmt.Errorf("%w: %s runs programs and has no images", ErrOffer, k.cfg.Node)
	}
	if m.Platform, err = k.engine.Platform(ctx); err == nil {
		m.Layers, err = k.engine.Stack(ctx, layers)
	}
	return m, err
}

// Wants is what is to be sent of an image.
type Wants struct {
	Has    bool             // nothing: it is here
	Layers map[string]int64 // those that some node lacks, and from which byte on
}

// Offered says what is to be sent of an image; machine asks another node.
func (k *Keeper) Offered(ctx context.Context, o Offer, machine func(ctx context.Context, node string) (Machine, error)) (w Wants, err error) {
	if err := o.check(); err != nil {
		return w, err
	}
	least, err := k.lacking(ctx, o, machine)
	if err != nil {
		return w, err
	}
	if found, err := k.find(ctx, fsm.KeptImage{Key: o.Key, Name: o.Name}); err != nil || found.ID != "" {
		return Wants{Has: err == nil}, err
	}
	it, _, err := k.shelf.take(o.Key, o.Size, o.Layers[least:])
	if err != nil {
		return w, err
	}
	defer it.giveBack()
	w.Layers = map[string]int64{}
	for _, l := range o.Layers[least:] {
		if it.has(l) {
			continue
		}
		w.Layers[l] = 0
		if info, err := os.Stat(it.part(l)); err == nil {
			w.Layers[l] = info.Size()
		}
	}
	return w, nil
}

// lacking is how many of the lowest layers every node has.
func (k *Keeper) lacking(ctx context.Context, o Offer, machine func(ctx context.Context, node string) (Machine, error)) (int, error) {
	var all []string
	for _, n := range k.views.View().Nodes {
		if n.Status == fsm.NodeAlive || n.ID == k.cfg.Node {
			all = append(all, n.ID)
		}
	}
	said, errs := make([]Machine, len(all)), make([]error, len(all))
	var asked sync.WaitGroup
	for i, node := range all {
		asked.Go(func() {
			if node == k.cfg.Node {
				said[i], errs[i] = k.Machine(ctx, o.Layers)
			} else {
				said[i], errs[i] = machine(ctx, node)
			}
		})
	}
	asked.Wait()
	least := len(o.Layers)
	for i, m := range said {
		switch {
		case errs[i] != nil && all[i] == k.cfg.Node:
			return 0, errs[i]
		case errs[i] != nil: // it gets what it lacks when it answers again
		case !fits(o.Platform, m.Platform):
			return 0, fmt.Errorf("%w: %s is built for %s, and %s is %s: build it for both and put it into a registry", ErrOffer, o.Name, o.Platform, all[i], m.Platform)
		default:
			least = min(least, m.Layers)
		}
	}
	return max(0, least), nil
}

// part is where a layer lies of which the end has not come yet.
func (it *item) part(layer string) string { return it.file(layer) + ".part" }

// Layer takes a layer, or the rest of it from a byte on; size is that of the whole. What has
// come stays where the line breaks.
func (k *Keeper) Layer(key, layer string, from, size int64, r io.Reader) error {
	it := k.shelf.begun(key)
	if it == nil {
		return fmt.Errorf("%w: the image has not been offered, or too long ago: push it again", ErrOffer)
	}
	defer it.giveBack()
	if !slices.Contains(it.expected, layer) {
		return fmt.Errorf("%w: layer %.80q is not wanted", ErrOffer, layer)
	}
	if it.has(layer) {
		return nil
	}
	if free, _, err := k.cfg.Room(it.dir); err != nil || size-from > free-spareRoom {
		return errors.Join(err, fmt.Errorf("%w: no room for a layer of %d bytes on %s", ErrOffer, size, k.cfg.Node))
	}
	f, err := os.OpenFile(it.part(layer), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if have, err := f.Seek(0, io.SeekEnd); err != nil || have != from {
		return errors.Join(err, fmt.Errorf("%w: the layer goes on at byte %d, not %d: push it again", ErrOffer, have, from))
	}
	n, err := io.Copy(f, io.LimitReader(r, size-from+1))
	if err != nil {
		return fmt.Errorf("the layer broke off at byte %d of %d: %w", from+n, size, err)
	}
	h := sha256.New()
	if _, err = f.Seek(0, io.SeekStart); err == nil {
		_, err = io.Copy(h, f)
	}
	if err != nil {
		return err
	}
	if got := fmt.Sprintf("sha256:%x", h.Sum(nil)); got != layer {
		return errors.Join(fmt.Errorf("%w: a layer arrived damaged: push it again", ErrOffer), os.Remove(it.part(layer)))
	}
	return it.put(layer, it.part(layer), size)
}

// begun returns the item of an image that is being pushed; the caller gives it back.
func (s *shelf) begun(key string) *item {
	s.mu.Lock()
	defer s.mu.Unlock()
	it := s.items[key]
	if it == nil || it.broken() || it.expected == nil {
		return nil
	}
	it.use(1)
	return it
}

// Pushed loads an image whose layers have come into this node's engine, and makes sure that it
// is the one that was offered. Other nodes get it from here.
func (k *Keeper) Pushed(ctx context.Context, o Offer, config []byte) error {
	if err := o.check(); err != nil {
		return err
	}
	kept := fsm.KeptImage{Key: o.Key, Name: o.Name}
	found, err := k.find(ctx, kept)
	if err != nil || found.ID != "" {
		return err
	}
	it := k.shelf.begun(o.Key)
	if it == nil {
		return fmt.Errorf("%w: the image has not been offered, or too long ago: push it again", ErrOffer)
	}
	defer it.giveBack()
	if missing := slices.IndexFunc(it.expected, func(l string) bool { return !it.has(l) }); missing >= 0 {
		return fmt.Errorf("%w: layer %s has not come: push it again", ErrOffer, it.expected[missing])
	}
	if len(config) == 0 {
		return fmt.Errorf("%w: its configuration has not come: push it again", ErrOffer)
	}
	it.end(config, nil)
	have, err := k.engine.Stack(ctx, o.Layers)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	go func() { w.CloseWithError(it.write(ctx, w, k.name(o.Key), o.Layers, have)) }()
	err = k.load(ctx, o.Key, r)
	r.CloseWithError(err) // ends the writer, where the engine has not read to the end
	if err != nil {
		return err
	}
	if found, err = k.find(ctx, kept); err == nil && found.ID == "" {
		err = errors.Join(fmt.Errorf("%w: what has come is not what was offered", ErrOffer), k.engine.Untag(ctx, k.name(o.Key)))
		it.end(nil, err)
	}
	return err
}
