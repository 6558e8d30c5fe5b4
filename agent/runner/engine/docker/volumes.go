package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

// ConfigureVolumes must be called before the engine is used. Without it, a VOLUME outside the
// spec's volumes is deleted with its container.
func (d *Engine) ConfigureVolumes(c VolumeConfig) { d.volumes = c }

// ImageVolumes returns the paths of an image's VOLUME instructions, sorted.
func (d *Engine) ImageVolumes(ctx context.Context, image string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	found, err := d.inspectImage(ctx, image)
	return found.volumes, err
}

// imageConfig is the image information needed to create a container.
type imageConfig struct {
	name, id string // name is passed to Docker, and is a tag or the ID
	user     string
	volumes  []string

	entrypoint, command []string
	hasRelativeVolume   bool // a VOLUME was written without the leading slash
}

func (d *Engine) inspectImage(ctx context.Context, name string) (imageConfig, error) {
	found, err := d.api().ImageInspect(ctx, name)
	if err != nil {
		return imageConfig{}, fmt.Errorf("inspect image %s: %w", name, classifyCreate(err))
	}
	image := imageConfig{name: name, id: found.ID}
	if found.Config != nil {
		image.user, image.volumes = found.Config.User, imageVolumePaths(found.Config.Volumes)
		image.entrypoint, image.command = found.Config.Entrypoint, found.Config.Cmd
		for target := range found.Config.Volumes {
			if !path.IsAbs(target) {
				image.hasRelativeVolume = true
			}
		}
	}
	return image, nil
}

// resolveImage finds the image by name, so that users recognize it in listings. It uses the ID
// instead if the name now refers to another image and the requested one still exists.
func (d *Engine) resolveImage(ctx context.Context, s engine.Spec) (imageConfig, error) {
	named, err := d.inspectImage(ctx, s.Image)
	if err != nil && !errdefs.IsNotFound(err) {
		return named, err
	}
	if s.ImageID == "" || named.id == s.ImageID {
		return named, err
	}
	if exact, err := d.inspectImage(ctx, s.ImageID); !errdefs.IsNotFound(err) {
		return exact, err
	}
	return named, err
}

// containerPlan is a spec together with the settings derived from its image.
type containerPlan struct {
	engine.Spec
	image  imageConfig
	layout volumeLayout
}

// planContainer decides where each VOLUME of the image is stored. It changes nothing.
func (d *Engine) planContainer(ctx context.Context, s engine.Spec) (containerPlan, error) {
	image, err := d.resolveImage(ctx, s)
	if err != nil {
		return containerPlan{}, err
	}

	own := volumeLayout{mounts: s.Mounts, tmpfs: s.Tmpfs}
	if !s.ImageTmp {
		own.tmpfs = append([]string{"/tmp"}, s.Tmpfs...)
	}

	l := volumeLayout{mounts: slices.Clone(own.mounts), tmpfs: own.tmpfs, imageVolumes: image.volumes}
	keepDir := d.volumes.keepDir(s.Labels)
	for _, target := range image.volumes {
		if own.covers(target) {
			continue
		}

		n, nested := own.enclosingVolume(target)
		if nested && stateBelow(n.volume.Source, n.subpath()) != dirOccupied {
			// Keep the path free for the data that an older container still has in an anonymous
			// volume.
			holders, err := d.anonymousHolders(ctx, n)
			if err != nil {
				return containerPlan{}, err
			}
			nested = len(holders) == 0
		}

		if nested {
			l.nested = append(l.nested, n)
		} else if keepDir != "" {
			l.mounts = append(l.mounts, keptMount(keepDir, target))
		}
	}

	return containerPlan{withEntrypointOnce(s, image), image, l}, nil
}

// linksSource is the host directory that is mounted at linksTarget, or "" if none is needed.
func (d *Engine) linksSource(l volumeLayout) string {
	if len(l.nested) == 0 {
		return ""
	}
	return filepath.Join(cmp.Or(d.volumes.Dir, filepath.Dir(l.nested[0].volume.Source)), linksDir)
}

// prepareVolumes creates the directories that a container mounts and that are missing.
func (d *Engine) prepareVolumes(ctx context.Context, p containerPlan) error {
	var seeded []string
	for _, m := range p.layout.mounts {
		if !m.IsVolume() || !isMissing(m.Source) {
			continue
		}

		promoted, err := d.promoteKept(p, m)
		if !promoted && err == nil {
			err = d.seedVolume(ctx, p, m.Target, filepath.Dir(m.Source), func(staged string) error {
				d.recordSeed(m.Source, staged) // first, so that nobody takes the image's files for data
				return renameNew(staged, m.Source)
			})
			if err == nil && len(p.layout.nested) > 0 {
				seeded = append(seeded, m.Source)
			}
		}
		if err != nil && !errors.Is(err, errOccupied) { // errOccupied means that another container was faster
			return fmt.Errorf("create volume %s from %s in the image: %w", m.Source, m.Target, err)
		}
	}

	for _, n := range p.layout.nested {
		if err := d.seedNested(ctx, p, n); err != nil && !errors.Is(err, errOccupied) {
			d.volumes.log().Warn("a VOLUME of the image could not be created in its volume; the container starts without it",
				"container", p.Name, "path", n.target, "reason", err)
		}
	}

	for _, dir := range seeded {
		d.recordSeed(dir, dir) // a nested VOLUME may have added files
	}

	p.layout.makeMountPoints()
	if links := d.linksSource(p.layout); links != "" {
		return makeLinks(links)
	}

	return nil
}

func (d *Engine) recordSeed(volume, files string) {
	if d.volumes.Seeded == nil {
		return
	}
	if err := d.volumes.Seeded(volume, files); err != nil {
		d.volumes.log().Warn("failed to record the initial files of a volume; they count as its data", "directory", volume, "reason", err)
	}
}

// promoteKept turns the directory that has held a container's VOLUME into the new volume at that
// path. It leaves a symlink, so that a rollback to the spec without the volume still finds the
// data.
func (d *Engine) promoteKept(p containerPlan, volume engine.Mount) (promoted bool, err error) {
	keepDir := d.volumes.keepDir(p.Labels)
	if keepDir == "" {
		return false, nil
	}

	kept := keptMount(keepDir, path.Clean(volume.Target)).Source
	if info, err := os.Lstat(kept); err != nil || !info.IsDir() {
		return false, nil
	}

	link, err := filepath.Rel(keepDir, volume.Source)
	if err == nil {
		err = renameNew(kept, volume.Source)
	}
	if err != nil {
		return false, err
	}
	if err := os.Symlink(link, kept); err != nil {
		return true, err
	}

	return true, errors.Join(disk.SyncDir(keepDir), disk.SyncDir(filepath.Dir(volume.Source)))
}

// seedNested creates the directory of a nested VOLUME if it is missing, because programs expect it
// to exist. A mount point left by an anonymous volume counts as missing, because only root could
// write to it.
func (d *Engine) seedNested(ctx context.Context, p containerPlan, n nestedVolume) error {
	state := stateBelow(n.volume.Source, n.subpath())
	if state != dirMissing && state != dirMountPoint {
		return nil
	}
	return d.seedVolume(ctx, p, n.target, filepath.Dir(n.volume.Source), func(staged string) error {
		if state == dirMountPoint && stateBelow(staged, ".") == dirMountPoint {
			return nil // nothing would change, and another container may have it open
		}
		return renameBelow(staged, n.volume.Source, n.subpath())
	})
}
