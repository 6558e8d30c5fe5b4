package docker

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// ImageData returns the first VOLUME of a container's image that no volume stores and that has been written to, or "".
// Directories for caches, logs and temporary files do not count.
func (d *Engine) ImageData(ctx context.Context, id string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return "", err
	}

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return "", fmt.Errorf("inspect container: %w", classify(err))
	}

	keepDir := d.volumes.keepDir(c.Config.Labels)
	if keepDir == "" || d.volumes.HasData == nil {
		return "", nil
	}

	var written []string
	for _, m := range c.Mounts {
		source := bindSource(m.Source)
		if filepath.Dir(source) != keepDir {
			continue
		}

		target := strings.ReplaceAll(m.Destination, linksTarget+"/"+rootLink, "") // see dockerMounts
		if !appspec.IsScratchDirectory(target) && d.volumes.HasData(source) {
			written = append(written, target)
		}
	}

	if len(written) == 0 {
		return "", nil
	}
	return slices.Min(written), nil
}
