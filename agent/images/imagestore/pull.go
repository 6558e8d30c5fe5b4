package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"

	"orch/fsm"
	"orch/fsm/appspec"
)

// errStalled aborts a transfer that makes no progress.
var errStalled = fmt.Errorf("transfer made no progress for %s", appspec.FormatDuration(stallTimeout))

// errEngineUnavailable means that the engine could not be queried, so the image may or may not be
// present.
var errEngineUnavailable = errors.New("the container engine is not responding")

// localName returns the tag under which the engine stores a fetched image. The tag protects it from
// the pruning of dangling images.
func (s *Store) localName(key string) string {
	_, hex, _ := strings.Cut(key, ":")
	return s.cfg.Repository() + ":" + hex[:min(len(hex), 24)]
}

// isRegistryDigest reports whether key is a registry digest rather than a fingerprint.
func isRegistryDigest(key string) bool { return strings.HasPrefix(key, "sha256:") }

// registryNames returns every name under which a revision uses a digest, so that one project cannot
// decide where another's image is pulled from. Those of isolated projects come last.
func (s *Store) registryNames(image fsm.KeptImage) (names []string) {
	v := s.views.View()
	for _, isolated := range []bool{false, true} {
		for _, sv := range v.Services {
			for _, r := range slices.Backward(sv.Revisions) {
				if r.Digest == image.Key && v.IsIsolated(sv.Spec.Project) == isolated && !slices.Contains(names, r.Spec.Image) {
					names = append(names, r.Spec.Image)
				}
			}
		}
	}
	if len(names) == 0 {
		return []string{image.Name}
	}
	return names
}

// findLocal looks up an image in the engine, and gives it orch's tag if it needs that.
func (s *Store) findLocal(ctx context.Context, image fsm.KeptImage) (LocalImage, error) {
	found, name, err := s.lookUpLocal(ctx, image)
	if err != nil || found.ID == "" || s.cfg.ProcessEngine {
		return found, err
	}
	// The containerd store deletes an image when the next build takes its only tag. A project's
	// image loses its tag to the next project's build.
	needsTag := isRegistryDigest(image.Key) || s.usesContainerdStore() || len(image.ProjectNames) > 0
	if localName := s.localName(image.Key); needsTag && name != localName {
		err = s.engine.Tag(ctx, found.ID, localName)
	}
	return found, err
}

// lookUpLocal tries every name that an image may have in the engine, and also returns the one that it has.
func (s *Store) lookUpLocal(ctx context.Context, image fsm.KeptImage) (LocalImage, string, error) {
	if s.cfg.ProcessEngine {
		found, err := s.engine.Image(ctx, image.Name)
		return found, image.Name, err
	}

	names := []string{s.localName(image.Key)}
	if isRegistryDigest(image.Key) {
		for _, name := range s.registryNames(image) {
			names = append(names, s.registry.Pinned(name, image.Key))
		}
	} else {
		names = append(names, image.Name)
		for _, sv := range s.views.View().Services {
			for _, r := range sv.Revisions {
				if r.Fingerprint == image.Key && r.ImageID != "" && !slices.Contains(names, r.ImageID) {
					names = append(names, r.ImageID)
				}
			}
		}
	}

	for _, name := range names {
		found, err := s.engine.Image(ctx, name)
		if err != nil {
			return LocalImage{}, "", err
		}

		isOtherImage := !isRegistryDigest(image.Key) && found.Fingerprint != image.Key
		isUnfinished := name == found.ID && s.isLoadingUpload(image.Key)
		if found.ID == "" || isOtherImage || isUnfinished {
			continue
		}
		return found, name, nil
	}

	return LocalImage{}, "", nil
}

// ensureImage returns the local image once it is on disk, fetching it if necessary. The string describes the
// fetch and is empty if there was none.
func (s *Store) ensureImage(ctx context.Context, image fsm.KeptImage, report func(string)) (LocalImage, string, error) {
	found, status, err := s.findOrFetch(ctx, image, report)
	if err != nil || image.On(s.cfg.Node).Has {
		return found, status, err
	}
	if err := s.cfg.Sync(); err != nil { // it may have been built here, or have just got its tag
		return LocalImage{}, "", err
	}
	return found, status, nil
}

func (s *Store) findOrFetch(ctx context.Context, image fsm.KeptImage, report func(status string)) (LocalImage, string, error) {
	found, err := s.findLocal(ctx, image)
	if err != nil {
		return found, "", fmt.Errorf("%w: %w", errEngineUnavailable, err)
	}
	if found.ID != "" {
		return found, "", nil
	}
	if s.cfg.ProcessEngine {
		return found, "", fmt.Errorf("no executable is configured for image %s on %s: set one with --process-image", image.Name, s.cfg.Node)
	}

	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return found, "", ctx.Err()
	}

	start := time.Now()
	from, err := s.fetchImage(ctx, image, report)
	if errors.Is(err, errPlatformMismatch) && s.acceptsLocalBuild(image) {
		localBuild, oerr := s.engine.Image(ctx, image.Name)
		if oerr == nil && localBuild.ID != "" && !s.views.View().IsForeignImage(appspec.Spec{Image: image.Name}, localBuild.Fingerprint) {
			return localBuild, "", nil
		}
	}
	if err != nil {
		return found, "", err
	}

	if found, err = s.findLocal(ctx, image); err == nil && found.ID == "" {
		err = fmt.Errorf("the image received from %s is not %s", from, image.Name)
	}
	if err != nil {
		return found, "", err
	}

	return found, fmt.Sprintf("from %s in %s", from, time.Since(start).Round(100*time.Millisecond)), nil
}

// acceptsLocalBuild reports whether this node's build of the same name can replace an image for another platform.
// For an earlier revision it cannot, because the name may have a newer build by now.
func (s *Store) acceptsLocalBuild(image fsm.KeptImage) bool {
	v := s.views.View()
	isCurrent := image.IsPushed() || slices.Contains(v.NeededImages(), image.Key)
	return isCurrent && len(image.ProjectNames) == 0 && !hasNewerBuild(v, image)
}

// hasNewerBuild reports whether a service went from an image to another of the same name, even if it has returned.
func hasNewerBuild(v *fsm.State, image fsm.KeptImage) bool {
	isOtherBuild := func(r fsm.Revision) bool { return r.Spec.Image == image.Name && r.ImageKey() != image.Key }
	return slices.ContainsFunc(v.Services, func(sv fsm.Service) bool {
		first := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.ImageKey() == image.Key })
		return first >= 0 && slices.ContainsFunc(sv.Revisions[first:], isOtherBuild)
	})
}

// fetchImage pulls an image from its registry, or else copies it from a node that has it.
func (s *Store) fetchImage(ctx context.Context, image fsm.KeptImage, report func(status string)) (from string, err error) {
	if isRegistryDigest(image.Key) {
		for _, name := range s.registryNames(image) {
			perr := s.runTransfer(ctx, func(ctx context.Context, progress func(done, total int64)) error {
				return s.pull(ctx, name, image.Key, progress)
			}, func(progressText string) { report("pulling " + name + progressText) })
			if perr == nil || ctx.Err() != nil {
				return "its registry", perr
			}
			err = errors.Join(err, perr)
		}
	}

	holders := s.nodesWithImage(s.views.View(), image)
	if len(holders) == 0 && err == nil {
		if node, found := s.nodeWithoutReport(image); found {
			return "", fmt.Errorf("%s %w whether it has image %s", node, errNotReported, image.Name)
		}
		return "", fmt.Errorf("no node has image %s: run 'orchctl push %s' on the machine that built it",
			image.Name, fsm.CommandArgument(image.Name, "IMAGE"))
	}

	rand.Shuffle(len(holders), func(i, j int) { holders[i], holders[j] = holders[j], holders[i] })
	for _, node := range holders {
		perr := s.runTransfer(ctx, func(ctx context.Context, progress func(done, total int64)) error {
			return s.fetchFromPeer(ctx, node, image, progress)
		}, func(progressText string) { report("copying " + image.Name + " from " + node + progressText) })
		if perr == nil || ctx.Err() != nil {
			return node, perr
		}
		err = errors.Join(err, fmt.Errorf("from %s: %w", node, perr))
	}

	return "", toSingleLine(err)
}

func (s *Store) pull(ctx context.Context, name, digest string, progress func(done, total int64)) error {
	names := []string{s.registry.Pinned(name, digest), s.localName(digest)}
	return s.cfg.Receive(ctx, names, func() error { return s.registry.Pull(ctx, name, digest, progress) })
}

// errPlatformMismatch means that an image was built for another CPU architecture.
var errPlatformMismatch = errors.New("platform mismatch")

// RetryLaterError is returned for a registry that must not be contacted again before At.
type RetryLaterError struct {
	Reason error
	At     time.Time
}

func (l RetryLaterError) Error() string { return l.Reason.Error() }

// toSingleLine joins the lines of an error so that it fits in a table cell.
func toSingleLine(err error) error { return singleLineError{err} }

type singleLineError struct{ error }

func (l singleLineError) Error() string { return strings.ReplaceAll(l.error.Error(), "\n", "; ") }
func (l singleLineError) Unwrap() error { return l.error }

// nodesWithImage returns the other nodes that have the image and are not dead.
func (s *Store) nodesWithImage(v *fsm.State, image fsm.KeptImage) (nodes []string) {
	for _, c := range image.Copies {
		if n, ok := v.Node(c.Node); ok && c.Has && c.Node != s.cfg.Node && n.Status != fsm.NodeDead {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// errNotReported means that another node may have the image, and still be writing it to disk.
var errNotReported = errors.New("has not yet reported")

// nodeWithoutReport returns another live node that has said nothing about the image.
func (s *Store) nodeWithoutReport(image fsm.KeptImage) (node string, found bool) {
	for _, n := range s.views.View().Nodes {
		hasReported := slices.ContainsFunc(image.Copies, func(c fsm.ImageCopy) bool { return c.Node == n.ID })
		if n.ID != s.cfg.Node && n.Status == fsm.NodeAlive && !hasReported {
			return n.ID, true
		}
	}
	return "", false
}

// fetchFromPeer loads an image from another node. Only the layers that are missing here are
// transferred.
func (s *Store) fetchFromPeer(ctx context.Context, node string, image fsm.KeptImage, progress func(done, total int64)) error {
	remote, err := s.peers.Inspect(ctx, node, image.Key)
	if err != nil {
		return err
	}
	if localPlatform, err := s.engine.Platform(ctx); err != nil || !platformMatches(remote.Platform, localPlatform) {
		return errors.Join(err, fmt.Errorf("%w: the image is built for %s, but node %s is %s: build it for both platforms and push it to a registry", errPlatformMismatch, remote.Platform, s.cfg.Node, localPlatform))
	}
	have, err := s.engine.CountBaseLayers(ctx, remote.Layers)
	if err != nil {
		return err
	}
	r, err := s.peers.Fetch(ctx, node, image.Key, have)
	if err != nil {
		return err
	}
	defer r.Close()
	return s.loadArchive(ctx, image.Key, &progressReader{r: r, total: remote.Size, progress: progress})
}

// loadArchive loads an archive with the image of the given key into the engine. The containerd
// store keeps an image that it failed to unpack. That image would count as present, so it is
// removed.
func (s *Store) loadArchive(ctx context.Context, key string, archive io.Reader) error {
	err := s.load(ctx, s.localName(key), archive)
	if err != nil && ctx.Err() == nil && s.usesContainerdStore() {
		err = errors.Join(err, s.engine.Untag(ctx, s.localName(key)))
	}
	return err
}

// load adds an archive whose image has that name to the engine, and to its disk.
func (s *Store) load(ctx context.Context, name string, archive io.Reader) error {
	return s.cfg.Receive(ctx, []string{name}, func() error { return s.engine.Load(ctx, archive) })
}

// platformMatches compares OS and architecture. The CPU variant is left to the engine.
func platformMatches(image, node string) bool {
	osArch := func(p string) string {
		parts := strings.SplitN(p, "/", 3)
		return strings.Join(parts[:min(2, len(parts))], "/")
	}
	return image == "" || osArch(image) == osArch(node)
}

// progressReader reports how many bytes have been read.
type progressReader struct {
	r           io.Reader
	done, total int64
	progress    func(done, total int64)
}

func (pr *progressReader) Read(p []byte) (int, error) {
	n, err := pr.r.Read(p)
	pr.done += int64(n)
	pr.progress(pr.done, pr.total)
	return n, err
}

// runTransfer runs a transfer and passes its progress to report. It aborts the transfer after
// stallTimeout without progress. The total time is not limited.
func (s *Store) runTransfer(ctx context.Context, transfer func(ctx context.Context, progress func(done, total int64)) error, report func(progressText string)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stallTimer := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stallTimer.Stop()
	report("")
	var lastReport atomic.Int64
	err := transfer(ctx, func(done, total int64) {
		stallTimer.Reset(stallTimeout)
		now := time.Now().UnixMilli()
		if last := lastReport.Load(); total > 0 && now-last >= progressInterval.Milliseconds()/2 && lastReport.CompareAndSwap(last, now) {
			report(fmt.Sprintf(", %s of %s", units.HumanSize(float64(min(done, total))), units.HumanSize(float64(total))))
		}
	})
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return errStalled
	}
	return err
}
