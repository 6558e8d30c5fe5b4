package registry

import (
	"context"
	"fmt"
	"path"
	"runtime"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// ImageVolumes reads the paths of an image's VOLUME instructions from its registry, sorted. It
// fetches the manifest and the configuration for this machine's architecture, and no layer.
func (k *Keychain) ImageVolumes(ctx context.Context, image string) ([]string, error) {
	ref, err := name.ParseReference(image, name.WeakValidation)
	if err != nil {
		return nil, err
	}

	found, err := remote.Image(ref, remote.WithContext(ctx), remote.WithAuthFromKeychain(k),
		remote.WithPlatform(v1.Platform{OS: "linux", Architecture: runtime.GOARCH}), remote.WithRetryBackoff(remote.Backoff{Steps: 1}))
	if err != nil {
		return nil, fmt.Errorf("read the manifest: %w", err)
	}

	config, err := found.ConfigFile()
	if err != nil {
		return nil, fmt.Errorf("read the configuration: %w", err)
	}

	var paths []string
	for target := range config.Config.Volumes {
		paths = append(paths, path.Join("/", target))
	}
	slices.Sort(paths)
	return slices.Compact(paths), nil
}
