package docker

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"orch/agent/runner/engine"
)

// Under SELinux a container can only use files that are labelled for containers. Docker labels the
// source of a bind with the option z, which its Mounts API lacks. But it also creates the missing
// source of such a bind, and a volume that was moved away would come back empty. So the source is a
// symbolic link in bindLinksDir: Docker labels what it points to, and fails if that is missing.
const bindLinksDir = ".binds"

// addMounts adds bind mounts to a container. Docker sorts both kinds together, by their targets.
func (d *Engine) addMounts(host *container.HostConfig, mounts []engine.Mount) error {
	d.mu.Lock()
	selinux := d.selinux
	d.mu.Unlock()
	for _, m := range mounts {
		// A host path from the spec keeps its label, which other programs on the host may need.
		if !selinux || m.MustExist {
			host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly})
			continue
		}
		bind, err := d.labelledBind(m)
		if err != nil {
			return fmt.Errorf("label %s for SELinux: %w", m.Source, err)
		}
		host.Binds = append(host.Binds, bind)
	}
	return nil
}

// labelledBind returns SOURCE:TARGET:OPTIONS with the label that all containers share.
func (d *Engine) labelledBind(m engine.Mount) (string, error) {
	if strings.Contains(m.Source+m.Target, ":") {
		return "", fmt.Errorf("neither the source nor the target %s may contain a colon", m.Target)
	}
	if _, err := os.Stat(m.Source); err != nil {
		return "", err
	}

	options := ":z"
	if m.ReadOnly {
		options = ":ro,z"
	}

	if !m.IsVolume() { // the source is removed only with its container, so it needs no link
		return m.Source + ":" + m.Target + options, nil
	}

	dir := filepath.Join(cmp.Or(d.volumes.Dir, filepath.Dir(m.Source)), bindLinksDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}

	link := filepath.Join(dir, fmt.Sprintf("%s-%.8x", filepath.Base(m.Source), sha256.Sum256([]byte(m.Source))))
	if err := os.Symlink(m.Source, link); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}

	return link + ":" + m.Target + options, nil
}
