package restic

import (
	"os"
	"path/filepath"
	"sync"

	"orch/agent/lib/disk"
)

const (
	cacheName = "cache"
	// cacheBootFile names the boot in which the cache was filled.
	cacheBootFile = "cache-boot"
)

// cacheResets keeps one restic from starting while the cache is being removed for another.
var cacheResets sync.Mutex

// dropCacheOfEarlierBoot removes a cache that a power cut may have damaged. restic does not sync it, and
// older releases fail on a damaged file there instead of downloading it again.
func dropCacheOfEarlierBoot(stateDir string) error {
	cacheResets.Lock()
	defer cacheResets.Unlock()
	boot := disk.BootID("/")
	path := filepath.Join(stateDir, cacheBootFile)
	if recorded, _ := os.ReadFile(path); string(recorded) == boot {
		return nil
	}
	if err := os.RemoveAll(filepath.Join(stateDir, cacheName)); err != nil {
		return err
	}
	_ = os.WriteFile(path, []byte(boot), 0o600) // on a full disk, the next run starts without a cache too
	return nil
}
