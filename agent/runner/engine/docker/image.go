package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"golang.org/x/sync/errgroup"

	"orch/agent/runner/engine"
)

// Resolve returns the multi-platform digest of an image name. It queries the registry through the
// engine, so the engine's mirrors, proxies and certificates apply. auth has the format of
// PullOptions.RegistryAuth, and is empty for anonymous access.
func (d *Engine) Resolve(ctx context.Context, name, auth string) (digest string, err error) {
	if err := d.connect(ctx); err != nil {
		return "", err
	}
	found, err := d.api().DistributionInspect(ctx, name, auth)
	return found.Descriptor.Digest.String(), err
}

// Platform returns the engine's platform, such as linux/arm64.
func (d *Engine) Platform(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return "", err
	}
	v, err := d.api().ServerVersion(ctx)
	if err != nil {
		return "", fmt.Errorf("get engine platform: %w", classify(err))
	}
	return platform(v.Os, v.Arch, ""), nil
}

// Root returns the engine's data directory, if known. It may be on another host.
func (d *Engine) Root() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.root
}

// digestOf returns an image's digest in the registry that its name refers to. It returns "" for the
// containerd image store, which also gives locally built images a digest.
func (d *Engine) digestOf(image string, digests []string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil || d.UsesContainerdStore() {
		return ""
	}
	for _, known := range digests {
		if digest, ok := strings.CutPrefix(known, reference.FamiliarName(named)+"@"); ok {
			return digest
		}
	}
	return ""
}

func platform(os, architecture, variant string) string {
	return strings.TrimRight(os+"/"+architecture+"/"+variant, "/")
}

// Login checks a user name and password with a registry.
func (d *Engine) Login(ctx context.Context, host, user, password string) error {
	if err := d.connect(ctx); err != nil {
		return err
	}
	_, err := d.api().RegistryLogin(ctx, registry.AuthConfig{Username: user, Password: password, ServerAddress: host})
	return err
}

// Pull pulls an image from its registry. For each progress message it calls progress with the bytes
// done and the total known so far. It has no timeout, so the caller must cancel ctx if the pull
// stalls.
func (d *Engine) Pull(ctx context.Context, name, auth string, progress func(done, all int64)) error {
	if err := d.connect(ctx); err != nil {
		return err
	}
	r, err := d.api().ImagePull(ctx, name, image.PullOptions{RegistryAuth: auth})
	if err != nil {
		return err
	}
	defer r.Close()
	return readProgress(r, progress)
}

// readProgress reads the progress stream of a transfer to its end. A transfer that fails after its
// first byte has status 200 and reports the error in the stream.
func readProgress(r io.Reader, progress func(done, all int64)) error {
	type part struct{ done, all int64 }
	parts := map[string]part{}
	for d := json.NewDecoder(r); ; {
		var line struct {
			ID       string `json:"id"`
			Status   string `json:"status"`
			Stream   string `json:"stream"`
			Error    string `json:"error"`
			Progress struct {
				Current int64 `json:"current"`
				Total   int64 `json:"total"`
			} `json:"progressDetail"`
		}
		switch err := d.Decode(&line); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case line.Error != "":
			return errors.New(line.Error)
		case strings.HasPrefix(line.Stream, "Error unpacking image"): // the only way that the containerd store reports this
			return errors.New(strings.TrimSpace(line.Stream))
		}

		p := parts[line.ID]
		switch line.Status {
		case "Downloading":
			parts[line.ID] = part{line.Progress.Current, max(line.Progress.Total, p.all)}
		case "Download complete", "Pull complete":
			parts[line.ID] = part{p.all, p.all}
		}

		var sum part
		for _, p := range parts {
			sum.done, sum.all = sum.done+p.done, sum.all+p.all
		}
		progress(sum.done, sum.all)
	}
}

// Save returns an image as an archive; the caller closes it.
func (d *Engine) Save(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	r, err := d.api().ImageSave(ctx, []string{name})
	if err != nil {
		return nil, fmt.Errorf("save image %s: %w", name, classify(err))
	}
	return r, nil
}

// Load loads images from an archive, which may omit layers that the engine already has (see CountBaseLayers).
func (d *Engine) Load(ctx context.Context, archive io.Reader) error {
	if err := d.connect(ctx); err != nil {
		return err
	}
	r, err := d.api().ImageLoad(ctx, archive)
	if err != nil {
		return fmt.Errorf("load image: %w", classify(err))
	}
	defer r.Body.Close()
	if !r.JSON {
		_, err := io.Copy(io.Discard, r.Body)
		return err
	}
	if err := readProgress(r.Body, func(int64, int64) {}); err != nil {
		return fmt.Errorf("load image: %w", err)
	}
	return nil
}

// Tag adds a name to an image.
func (d *Engine) Tag(ctx context.Context, id, name string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	if err := d.api().ImageTag(ctx, id, name); err != nil {
		return fmt.Errorf("tag image %s: %w", name, classify(err))
	}
	return nil
}

// Untag removes a name. Removing the last name also removes the image, unless a container uses it.
// Registry digests do not count as names.
func (d *Engine) Untag(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return err
	}

	found, err := d.api().ImageInspect(ctx, name)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect image %s: %w", name, classify(err))
	}

	for _, n := range referencesToRemove(name, found) {
		if _, err := d.api().ImageRemove(ctx, n, image.RemoveOptions{PruneChildren: true}); err != nil &&
			!errdefs.IsNotFound(err) && !errdefs.IsConflict(err) {
			return fmt.Errorf("remove image %s: %w", n, classify(err))
		}
	}

	return nil
}

// referencesToRemove lists what Untag removes, in order. An image's digest references are removed
// with its last tag. The tag comes last, so it remains if a container uses the image.
func referencesToRemove(name string, found image.InspectResponse) (references []string) {
	// Since Docker 28 the containerd store also lists digest references as tags.
	tags := slices.DeleteFunc(slices.Clone(found.RepoTags), func(tag string) bool { return strings.Contains(tag, "@") })
	if len(tags) != 1 {
		return []string{name}
	}
	// That store makes up a digest reference for every tag, and removing it would remove the tag.
	repository := tags[0][:max(0, strings.LastIndex(tags[0], ":"))]
	for _, digest := range found.RepoDigests {
		if !strings.HasPrefix(digest, repository+"@") {
			references = append(references, digest)
		}
	}
	return append(references, name)
}

// Names lists the image names in a repository.
func (d *Engine) Names(ctx context.Context, repository string) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	list, err := d.listImages(ctx)
	for _, i := range list {
		for _, name := range i.RepoTags {
			if strings.HasPrefix(name, repository+":") {
				names = append(names, name)
			}
		}
	}
	return names, err
}

func (d *Engine) listImages(ctx context.Context) ([]image.Summary, error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	list, err := d.api().ImageList(ctx, image.ListOptions{All: true})
	if err != nil {
		return nil, fmt.Errorf("list images: %w", classify(err))
	}
	return list, nil
}

// maxParallelInspects lets a slow engine with many images finish CountBaseLayers in time.
const maxParallelInspects = 8

// CountBaseLayers returns how many of an image's layers, from the bottom, the engine already has in this
// order. An archive may omit those. It returns 0 for the containerd image store, which loads only
// complete archives.
func (d *Engine) CountBaseLayers(ctx context.Context, layers []string) (int, error) {
	if len(layers) == 0 {
		return 0, nil
	}

	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	list, err := d.listImages(ctx)
	if err != nil {
		return 0, err
	}
	if d.UsesContainerdStore() {
		return 0, nil
	}

	shared := make([]int, len(list))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelInspects)

	for i, summary := range list {
		g.Go(func() error {
			found, err := d.api().ImageInspect(ctx, summary.ID)
			isRemovedOrDamaged := errdefs.IsNotFound(err) || errdefs.IsInternal(err)
			if err != nil && !isRemovedOrDamaged {
				return fmt.Errorf("inspect image %s: %w", summary.ID, classify(err))
			}
			for n := 0; n < min(len(layers), len(found.RootFS.Layers)) && layers[n] == found.RootFS.Layers[n]; n++ {
				shared[i]++
			}
			return nil
		})
	}

	err = g.Wait()
	return slices.Max(append(shared, 0)), err
}

// Image resolves an image name on this engine. The result is zero if the image does not exist.
func (d *Engine) Image(ctx context.Context, image string) (engine.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return engine.Image{}, err
	}

	found, err := d.api().ImageInspect(ctx, image)
	if errdefs.IsNotFound(err) {
		return engine.Image{}, nil
	}
	if err != nil {
		return engine.Image{}, fmt.Errorf("inspect image %s: %w", image, classify(err))
	}

	i := engine.Image{
		ID: found.ID, Fingerprint: fingerprint(found), Digest: d.digestOf(image, found.RepoDigests),
		Layers: found.RootFS.Layers, Platform: platform(found.Os, found.Architecture, found.Variant), Size: found.Size,
	}
	if d.UsesContainerdStore() {
		i.Size = cmp.Or(d.unpackedSize(ctx, i.ID), i.Size)
	}

	return i, nil
}

// HasImage reports whether the engine can run image without pulling it.
func (d *Engine) HasImage(ctx context.Context, image string) (bool, error) {
	i, err := d.Image(ctx, image)
	return i.ID != "", err
}
