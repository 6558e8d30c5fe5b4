package docker

import (
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	layerDirPrefix = "orchctl-push-"
	// abandonedAfter is the age at which a directory is taken for that of a killed push.
	abandonedAfter = 24 * time.Hour
)

// createLayerDir creates a directory for the layers of one push. It avoids /tmp, which is in memory on Debian 13.
func createLayerDir() (string, error) {
	if chosen := os.Getenv("TMPDIR"); chosen != "" {
		return os.MkdirTemp(chosen, layerDirPrefix)
	}
	if dir, err := createInCache(); err == nil {
		return dir, nil
	}

	// A systemd unit may have no home directory, and a container no /var/tmp.
	if dir, err := os.MkdirTemp("/var/tmp", layerDirPrefix); err == nil {
		return dir, nil
	}
	return os.MkdirTemp("", layerDirPrefix)
}

// createInCache fails if there is no cache directory yet. Under sudo, a new one would belong to root.
func createInCache() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	removeAbandoned(cache)
	return os.MkdirTemp(cache, layerDirPrefix)
}

// removeAbandoned removes what it can, because no reboot empties the cache directory.
func removeAbandoned(cache string) {
	entries, _ := os.ReadDir(cache)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), layerDirPrefix) {
			continue
		}
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			os.RemoveAll(filepath.Join(cache, entry.Name()))
		}
	}
}
