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

// validate says what is wrong with an offer. Layers become names of files, and the key part of a
// name in the engine.
func (o Offer) validate() error {
	invalid := slices.IndexFunc(o.Layers, func(l string) bool { return !layerRE.MatchString(l) })
	switch {
	case len(o.Layers) == 0 && o.Platform == "": // all that Docker 28 shows of such an image
		return fmt.Errorf("%w: the engine reports no layers for the image: %s", ErrOffer, incompleteAdvice)
	case len(o.Layers) == 0:
		return fmt.Errorf("%w: the image has no layers", ErrOffer)
	case invalid >= 0:
		return fmt.Errorf("%w: layer %.80q: give its digest, sha256: and 64 hex digits", ErrOffer, o.Layers[invalid])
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
func (s *Keeper) Machine(ctx context.Context, layers []string) (m Machine, err error) {
	if s.cfg.Programs {
		return m, fmt.Errorf("%w: %s runs programs and has no images", ErrOffer, s.cfg.Node)
	}
	if m.Platform, err = s.engine.Platform(ctx); err == nil {
		m.Layers, err = s.engine.Stack(ctx, layers)
	}
	return m, err
}

// Wants is what is to be sent of an image.
type Wants struct {
	Has    bool             // nothing: it is here
	Layers map[string]int64 // those that some node lacks, and from which byte on
}

// Offered says what is to be sent of an image; machine asks another node.
func (s *Keeper) Offered(ctx context.Context, o Offer, machine func(ctx context.Context, node string) (Machine, error)) (w Wants, err error) {
	if err := o.validate(); err != nil {
		return w, err
	}
	common, err := s.commonLayers(ctx, o, machine)
	if err != nil {
		return w, err
	}
	if found, err := s.findLocal(ctx, fsm.KeptImage{Key: o.Key, Name: o.Name}); err != nil || found.ID != "" {
		return Wants{Has: err == nil}, err
	}
	entry, _, err := s.cache.acquire(o.Key, o.Size, o.Layers[common:])
	if err != nil {
		return w, err
	}
	defer entry.release()
	w.Layers = map[string]int64{}
	for _, l := range o.Layers[common:] {
		if entry.hasLayer(l) {
			continue
		}
		w.Layers[l] = 0
		if info, err := os.Stat(entry.partialPath(l)); err == nil {
			w.Layers[l] = info.Size()
		}
	}
	return w, nil
}

// commonLayers is how many of the lowest layers every node has.
func (s *Keeper) commonLayers(ctx context.Context, o Offer, machine func(ctx context.Context, node string) (Machine, error)) (int, error) {
	var nodes []string
	for _, n := range s.views.View().Nodes {
		if n.Status == fsm.NodeAlive || n.ID == s.cfg.Node {
			nodes = append(nodes, n.ID)
		}
	}
	replies, errs := make([]Machine, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			if node == s.cfg.Node {
				replies[i], errs[i] = s.Machine(ctx, o.Layers)
			} else {
				replies[i], errs[i] = machine(ctx, node)
			}
		})
	}
	wg.Wait()
	common := len(o.Layers)
	for i, m := range replies {
		switch {
		case errs[i] != nil && nodes[i] == s.cfg.Node:
			return 0, errs[i]
		case errs[i] != nil: // it gets what it lacks when it answers again
		case !platformMatches(o.Platform, m.Platform):
			return 0, fmt.Errorf("%w: %s is built for %s, and %s is %s: build it for both and put it into a registry", ErrOffer, o.Name, o.Platform, nodes[i], m.Platform)
		default:
			common = min(common, m.Layers)
		}
	}
	return max(0, common), nil
}

// partialPath is where a layer lies of which the end has not come yet.
func (entry *cacheEntry) partialPath(layer string) string { return entry.layerPath(layer) + ".part" }

// Layer takes a layer, or the rest of it from a byte on; size is that of the whole. What has
// come stays where the line breaks.
func (s *Keeper) Layer(key, layer string, from, size int64, r io.Reader) error {
	entry := s.cache.acquireUpload(key)
	if entry == nil {
		return fmt.Errorf("%w: the image has not been offered, or too long ago: push it again", ErrOffer)
	}
	defer entry.release()
	if !slices.Contains(entry.expected, layer) {
		return fmt.Errorf("%w: layer %.80q is not wanted", ErrOffer, layer)
	}
	if entry.hasLayer(layer) {
		return nil
	}
	if free, _, err := s.cfg.Room(entry.dir); err != nil || size-from > free-diskReserve {
		return errors.Join(err, fmt.Errorf("%w: no room for a layer of %d bytes on %s", ErrOffer, size, s.cfg.Node))
	}
	f, err := os.OpenFile(entry.partialPath(layer), os.O_CREATE|os.O_RDWR, 0o600)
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
		return errors.Join(fmt.Errorf("%w: a layer arrived damaged: push it again", ErrOffer), os.Remove(entry.partialPath(layer)))
	}
	return entry.addLayer(layer, entry.partialPath(layer), size)
}

// acquireUpload returns the item of an image that is being pushed; the caller gives it back.
func (s *layerCache) acquireUpload(key string) *cacheEntry {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.items[key]
	if entry == nil || entry.hasFailed() || entry.expected == nil {
		return nil
	}
	entry.addUsers(1)
	return entry
}

// Pushed loads an image whose layers have come into this node's engine, and makes sure that it
// is the one that was offered. Other nodes get it from here.
func (s *Keeper) Pushed(ctx context.Context, o Offer, config []byte) error {
	if err := o.validate(); err != nil {
		return err
	}
	kept := fsm.KeptImage{Key: o.Key, Name: o.Name}
	found, err := s.findLocal(ctx, kept)
	if err != nil || found.ID != "" {
		return err
	}
	entry := s.cache.acquireUpload(o.Key)
	if entry == nil {
		return fmt.Errorf("%w: the image has not been offered, or too long ago: push it again", ErrOffer)
	}
	defer entry.release()
	if missing := slices.IndexFunc(entry.expected, func(l string) bool { return !entry.hasLayer(l) }); missing >= 0 {
		return fmt.Errorf("%w: layer %s has not come: push it again", ErrOffer, entry.expected[missing])
	}
	if len(config) == 0 {
		return fmt.Errorf("%w: its configuration has not come: push it again", ErrOffer)
	}
	entry.finish(config, nil)
	have, err := s.engine.Stack(ctx, o.Layers)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	go func() { w.CloseWithError(entry.writeArchive(ctx, w, s.localName(o.Key), o.Layers, have)) }()
	err = s.loadArchive(ctx, o.Key, r)
	r.CloseWithError(err) // ends the writer, where the engine has not read to the end
	if err != nil {
		return err
	}
	if found, err = s.findLocal(ctx, kept); err == nil && found.ID == "" {
		err = errors.Join(fmt.Errorf("%w: what has come is not what was offered", ErrOffer), s.engine.Untag(ctx, s.localName(o.Key)))
		entry.finish(nil, err)
	}
	return err
}
