package imagestore

import (
	"cmp"
	"context"
	"crypto/rand"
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

// ErrUploadRejected means that an image cannot be uploaded as offered.
var ErrUploadRejected = errors.New("upload rejected")

// Offer describes an image that a client wants to upload to the cluster.
type Offer struct {
	Name   string
	Key    string // its fingerprint
	Layers []string
	// Platform is the platform that it was built for. Size is its total size in bytes.
	Platform string
	Size     int64
	Project  string // the isolated project that gets the name, if any
}

var (
	layerRE = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
	keyRE   = regexp.MustCompile(`^[0-9]{1,3}:[0-9a-f]{2,64}$`)
)

// validate checks an offer. Layer digests are used as file names, and the key as part of a tag.
func (o Offer) validate() error {
	invalid := slices.IndexFunc(o.Layers, func(l string) bool { return !layerRE.MatchString(l) })
	switch {
	case len(o.Layers) == 0 && o.Platform == "": // all that Docker 28 shows of such an image
		return fmt.Errorf("%w: the engine reports no layers for the image: %s", ErrUploadRejected, incompleteAdvice)
	case len(o.Layers) == 0:
		return fmt.Errorf("%w: the image has no layers", ErrUploadRejected)
	case invalid >= 0:
		return fmt.Errorf("%w: layer %.80q: expected a digest, sha256: followed by 64 hex digits", ErrUploadRejected, o.Layers[invalid])
	case !keyRE.MatchString(o.Key):
		return fmt.Errorf("%w: key %.80q: expected an image fingerprint, such as 1: followed by hex digits", ErrUploadRejected, o.Key)
	}
	return nil
}

// Machine is a node's response before an upload: how many of the image's lowest layers it has, and
// its platform.
type Machine struct {
	Layers   int
	Platform string
}

// Machine returns this node's platform and how many of the lowest layers it has.
func (s *Store) Machine(ctx context.Context, layers []string) (m Machine, err error) {
	if s.cfg.ProcessEngine {
		return m, fmt.Errorf("%w: node %s uses the process engine, which does not support images", ErrUploadRejected, s.cfg.Node)
	}
	if m.Platform, err = s.engine.Platform(ctx); err == nil {
		m.Layers, err = s.engine.CountBaseLayers(ctx, layers)
	}
	return m, err
}

// UploadPlan lists the parts of an image that the client must upload.
type UploadPlan struct {
	Has    bool             // the image is already present; nothing needs uploading
	Layers map[string]int64 // layers that some node lacks, with the offset to resume at
}

// PrepareUpload returns the parts of an image that must be uploaded. It calls queryNode for each of
// the other live nodes.
func (s *Store) PrepareUpload(ctx context.Context, o Offer, queryNode func(ctx context.Context, node string) (Machine, error)) (plan UploadPlan, err error) {
	if err := o.validate(); err != nil {
		return plan, err
	}

	s.previewTags.Delete(s.localName(o.Key)) // the push may rely on it
	common, err := s.commonLayers(ctx, o, queryNode)
	if err != nil {
		return plan, err
	}
	if found, err := s.findLocal(ctx, fsm.KeptImage{Key: o.Key, Name: o.Name}); err != nil || found.ID != "" {
		return UploadPlan{Has: err == nil}, err
	}

	entry, _, err := s.cache.acquire(o.Key, o.Size, o.Layers[common:])
	if err != nil {
		return plan, err
	}
	defer entry.release()

	plan.Layers = map[string]int64{}
	for _, l := range o.Layers[common:] {
		if entry.hasLayer(l) {
			continue
		}
		plan.Layers[l] = 0
		if info, err := os.Stat(entry.partialPath(l)); err == nil {
			plan.Layers[l] = info.Size()
		}
	}

	return plan, nil
}

// commonLayers returns how many of the image's lowest layers every live node has.
func (s *Store) commonLayers(ctx context.Context, o Offer, queryNode func(ctx context.Context, node string) (Machine, error)) (int, error) {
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
				replies[i], errs[i] = queryNode(ctx, node)
			}
		})
	}
	wg.Wait()

	common := len(o.Layers)
	for i, m := range replies {
		switch {
		case errs[i] != nil && nodes[i] == s.cfg.Node:
			return 0, errs[i]
		case errs[i] != nil: // that node fetches what it lacks when it is reachable again
		case !platformMatches(o.Platform, m.Platform):
			return 0, fmt.Errorf("%w: %s is built for %s, but node %s is %s: build it for both platforms and push it to a registry",
				ErrUploadRejected, o.Name, o.Platform, nodes[i], m.Platform)
		default:
			common = min(common, m.Layers)
		}
	}

	return max(0, common), nil
}

// partialPath returns the path of a layer whose upload is incomplete.
func (entry *cacheEntry) partialPath(layer string) string { return entry.layerPath(layer) + ".part" }

// UploadLayer receives a layer starting at offset from. Size is the size of the whole layer. If the
// connection breaks, the bytes received so far are kept.
func (s *Store) UploadLayer(key, layer string, from, size int64, r io.Reader) error {
	entry := s.cache.acquireUpload(key)
	if entry == nil {
		return fmt.Errorf("%w: the upload was not started or has expired: push the image again", ErrUploadRejected)
	}
	defer entry.release()

	if !slices.Contains(entry.expected, layer) {
		return fmt.Errorf("%w: layer %.80q was not requested", ErrUploadRejected, layer)
	}
	if entry.hasLayer(layer) {
		return nil
	}
	if free, _, err := s.cfg.DiskSpace(entry.dir); err != nil || size-from > free-diskReserve {
		return errors.Join(err, fmt.Errorf("%w: not enough disk space for a layer of %d bytes on %s", ErrUploadRejected, size, s.cfg.Node))
	}

	f, err := os.OpenFile(entry.partialPath(layer), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	if have, err := f.Seek(0, io.SeekEnd); err != nil || have != from {
		return errors.Join(err, fmt.Errorf("%w: expected the layer to resume at byte %d, got %d: push the image again", ErrUploadRejected, have, from))
	}

	n, err := io.Copy(f, io.LimitReader(r, size-from+1))
	if err != nil {
		return fmt.Errorf("layer upload interrupted at byte %d of %d: %w", from+n, size, err)
	}

	h := sha256.New()
	if _, err = f.Seek(0, io.SeekStart); err == nil {
		_, err = io.Copy(h, f)
	}
	if err != nil {
		return err
	}
	if got := fmt.Sprintf("sha256:%x", h.Sum(nil)); got != layer {
		return errors.Join(fmt.Errorf("%w: a layer does not match its digest: push the image again", ErrUploadRejected), os.Remove(entry.partialPath(layer)))
	}

	return entry.addLayer(layer, entry.partialPath(layer), size)
}

// acquireUpload returns the entry of an upload in progress, or nil. The caller must release it.
func (c *layerCache) acquireUpload(key string) *cacheEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.items[key]
	if entry == nil || entry.hasFailed() || entry.expected == nil {
		return nil
	}
	entry.addUsers(1)
	return entry
}

// FinishUpload loads an uploaded image into this node's engine and verifies that it matches the
// offer. Other nodes then fetch it from this node.
func (s *Store) FinishUpload(ctx context.Context, o Offer, config []byte) error {
	if err := o.validate(); err != nil {
		return err
	}

	kept := fsm.KeptImage{Key: o.Key, Name: o.Name}
	if o.Project != "" {
		kept.ProjectNames = []fsm.ProjectImageName{{Project: o.Project, Name: o.Name}}
	}

	found, err := s.findLocal(ctx, kept)
	if err != nil {
		return err
	}
	if found.ID != "" {
		return s.cfg.Sync() // it may have been built here
	}

	entry := s.cache.acquireUpload(o.Key)
	if entry == nil {
		return fmt.Errorf("%w: the upload was not started or has expired: push the image again", ErrUploadRejected)
	}
	defer entry.release()

	if missing := slices.IndexFunc(entry.expected, func(l string) bool { return !entry.hasLayer(l) }); missing >= 0 {
		return fmt.Errorf("%w: layer %s was not uploaded: push the image again", ErrUploadRejected, entry.expected[missing])
	}
	if len(config) == 0 {
		return fmt.Errorf("%w: the image configuration is missing: push the image again", ErrUploadRejected)
	}

	entry.finish(config, nil)
	if err = s.loadUpload(ctx, entry, o); err != nil {
		entry.finish(nil, err) // other nodes must not get what has not been verified
	}

	return err
}

// loadUpload gives an upload its tag only after verifying it, because the client chooses the key, and
// a registry digest with the same digits has the same tag. If the engine finishes an aborted load, the
// garbage collection removes the temporary tag.
func (s *Store) loadUpload(ctx context.Context, entry *cacheEntry, o Offer) error {
	have, err := s.engine.CountBaseLayers(ctx, o.Layers)
	if err != nil {
		return err
	}

	temporary := s.cfg.Repository() + ":upload-" + rand.Text()
	defer func() {
		if err := s.engine.Untag(context.WithoutCancel(ctx), temporary); err != nil && !errors.Is(err, ErrOnlyUntagged) {
			s.log.Warn("failed to remove the tag of an upload; will retry", "image", temporary, "reason", err)
		}
	}()

	r, w := io.Pipe()
	go func() { w.CloseWithError(entry.writeArchive(ctx, w, temporary, o.Layers, have)) }()
	s.loadingUploads.Store(temporary, o.Key)
	err = s.load(s.cfg.Lifetime, temporary, r) // the engine would finish a canceled load, after the sync
	s.loadingUploads.Delete(temporary)
	r.CloseWithError(err) // unblocks the writer if the engine stopped reading early
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}

	loaded, err := s.engine.Image(ctx, temporary)
	if err != nil {
		return err
	}
	if loaded.Fingerprint != o.Key {
		return fmt.Errorf("%w: the uploaded image does not match its fingerprint", ErrUploadRejected)
	}
	if err := s.engine.Tag(ctx, loaded.ID, s.localName(o.Key)); err != nil {
		return err
	}

	return s.cfg.Sync()
}

// isLoadingUpload reports whether the engine may list an upload with that key which is not yet on disk.
func (s *Store) isLoadingUpload(key string) bool {
	for _, loading := range s.loadingUploads.Range {
		if loading == key {
			return true
		}
	}
	return false
}

// Import loads an archive that Send has written, and verifies it like an upload.
func (s *Store) Import(ctx context.Context, o Offer, archive io.Reader) error {
	if err := o.validate(); err != nil {
		return err
	}
	entry, _, err := s.cache.acquire(o.Key+" import "+rand.Text(), o.Size, nil)
	if err != nil {
		return err
	}
	defer entry.release()
	defer entry.finish(nil, os.ErrClosed) // nobody else reads it, so its files go at once
	config, err := Unpack(archive, entry.dir, o.Layers, entry.addLayer)
	entry.finish(config, err)
	if err != nil {
		return err
	}
	return s.loadUpload(ctx, entry, o)
}
