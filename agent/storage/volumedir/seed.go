package volumedir

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"orch/agent/lib/disk"
	"orch/fsm/appspec"
)

// seedsDir describes the files that each replica's volume got from its image, which are not its data.
const seedsDir = ".seeds"

// listing summarizes the names, sizes and times of the files in a directory that are not empty.
// Directories and empty files do not count, because the engine creates them as mount points.
type listing struct {
	Files  int    `json:"files"`
	Digest string `json:"digest"`
}

// listFiles stops after it has found more than limit files.
func listFiles(dir string, limit int) (listing, error) {
	var l listing
	digest := sha256.New()
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}

		info, err := entry.Info()
		if err != nil || info.Size() == 0 {
			return err
		}

		fmt.Fprintf(digest, "%q %d %d\n", name, info.Size(), info.ModTime().UnixNano())
		l.Files++
		if l.Files > limit {
			return fs.SkipAll
		}
		return nil
	})

	l.Digest = fmt.Sprintf("%x", digest.Sum(nil))
	return l, err
}

// maxSeedFiles limits the cost of HasData. A volume that starts with more files always has data.
const maxSeedFiles = 10_000

// RecordSeed notes that the new volume at path starts with its image's files, which are in the
// directory files. It ignores all but the volumes of replicas.
func (s Store) RecordSeed(path, files string) error {
	key := filepath.Base(path)
	if _, replica, ok := appspec.ParseVolumeKey(key); !ok || replica == 0 || path != s.Path(key) {
		return nil
	}
	seed, err := listFiles(files, maxSeedFiles)
	if err != nil || seed.Files == 0 || seed.Files > maxSeedFiles {
		return nil // an unprivileged orchd cannot read every directory
	}
	content, err := json.Marshal(seed)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(s.Dir, seedsDir), 0o700); err != nil {
		return err
	}
	return disk.WriteAtomically(filepath.Join(s.Dir, seedsDir, key), content)
}

// HasData reports whether a replica's volume has files other than those from its image. A
// directory that cannot be read has data.
func (s Store) HasData(key string) bool {
	if _, err := os.Stat(s.Path(key)); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var seed listing
	if content, err := os.ReadFile(filepath.Join(s.Dir, seedsDir, key)); err == nil {
		_ = json.Unmarshal(content, &seed) // without a seed, every file is data
	}
	found, err := listFiles(s.Path(key), seed.Files)
	return err != nil || (found.Files > 0 && found != seed)
}
