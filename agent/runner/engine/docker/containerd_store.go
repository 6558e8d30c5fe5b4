package docker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/BurntSushi/toml"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"
)

const (
	containerdConfigFile  = "/etc/containerd/config.toml"
	defaultContainerdRoot = "/var/lib/containerd"
	// maxCachedSizes limits the cache of unpacked sizes, which is emptied when it is full.
	maxCachedSizes = 1024
	// identityAPIVersion is the first API version that reports where an image came from.
	identityAPIVersion = "1.53"
)

// UsesContainerdStore reports whether the engine keeps its images in containerd, as of the last
// call that reached it. There an image's ID is the digest of its manifest or index, and an
// image is deleted when it loses its last name, even while a container runs from it.
func (d *Engine) UsesContainerdStore() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.containerdStore
}

// DataDirs lists the directories that hold images and containers. They may be on another host.
func (d *Engine) DataDirs() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.containerdRoot == "" {
		return []string{d.root}
	}
	return []string{d.root, d.containerdRoot}
}

// systemContainerdRoot returns the data directory of the host's containerd service. It is empty if
// dockerd runs its own containerd, whose data is below Docker's root. Docker's API does not report
// the directory, and reports containerd's address only since Docker 27.
func systemContainerdRoot(info *system.ContainerdInfo, configFile string) string {
	if info != nil && strings.HasSuffix(info.Address, "/docker/containerd/containerd.sock") {
		return ""
	}
	var config struct{ Root string }
	_, _ = toml.DecodeFile(configFile, &config) // without a readable file the default is the best guess
	return cmp.Or(config.Root, defaultContainerdRoot)
}

// unpackedSize adds up the layers of an image in the containerd store, or returns 0 if that
// fails. The size from inspect is the compressed one there, or the sum of both.
func (d *Engine) unpackedSize(ctx context.Context, id string) int64 {
	d.mu.Lock()
	size := d.unpackedSizes[id]
	d.mu.Unlock()

	if size > 0 {
		return size
	}

	history, err := d.api().ImageHistory(ctx, id)
	if err != nil {
		return 0
	}

	for _, layer := range history {
		size += layer.Size
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.unpackedSizes == nil || len(d.unpackedSizes) >= maxCachedSizes {
		d.unpackedSizes = map[string]int64{}
	}
	d.unpackedSizes[id] = size
	return size
}

// LastTagged returns when an image last got a name: by a build, a pull, a load or a tag.
func (d *Engine) LastTagged(ctx context.Context, name string) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return time.Time{}, err
	}
	found, err := d.api().ImageInspect(ctx, name)
	if err != nil {
		return time.Time{}, fmt.Errorf("inspect image %s: %w", name, classify(err))
	}
	return found.Metadata.LastTagTime, nil
}

// NeverPulled reports whether the engine knows that an image in the containerd store was built or
// loaded, and has not been in a registry. It is false if the engine is too old to tell, or fails.
func (d *Engine) NeverPulled(ctx context.Context, id string) bool {
	d.mu.Lock()
	supported := d.containerdStore && versions.GreaterThanOrEqualTo(d.apiVersion, identityAPIVersion)
	d.mu.Unlock()

	if !supported {
		return false
	}

	// The client library knows neither this version nor the field.
	cli, err := client.NewClientWithOpts(append(slices.Clone(d.opts), client.WithVersion(identityAPIVersion))...)
	if err != nil {
		return false
	}
	defer cli.Close()

	var raw bytes.Buffer
	if _, err := cli.ImageInspect(ctx, id, client.ImageInspectWithRawResponse(&raw)); err != nil {
		return false
	}

	var found struct {
		Identity struct{ Pull []json.RawMessage }
	}
	return json.Unmarshal(raw.Bytes(), &found) == nil && len(found.Identity.Pull) == 0
}
