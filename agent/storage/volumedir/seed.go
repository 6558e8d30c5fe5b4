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
// directory files. It ignores all but the volumes of replicas, and the VOLUMEs that no volume stores.
func (s Store) RecordSeed(path, files string) error {
	seedFile := s.seedFile(path)
	if seedFile == "" {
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
	if err := os.MkdirAll(filepath.Dir(seedFile), 0o700); err != nil {
		return err
	}
	return disk.WriteAtomically(seedFile, content)
}

// seedFile returns the file that describes the initial files of the directory at path, or "" if nobody needs that.
func (s Store) seedFile(path string) string {
	parent, name := filepath.Split(path)
	if path != s.Path(name) {
		return filepath.Join(parent, "."+name+".seed") // it is deleted together with the VOLUMEs of its row
	}
	if _, replica, ok := appspec.ParseVolumeKey(name); !ok || replica == 0 {
		return ""
	}
	return filepath.Join(s.Dir, seedsDir, name)
}

// HasData reports whether a replica's volume has files other than those from its image. A
// directory that cannot be read has data.
func (s Store) HasData(key string) bool { return s.HasDataAt(s.Path(key)) }

// HasDataAt is HasData for any directory that RecordSeed accepts.
func (s Store) HasDataAt(path string) bool {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var seed listing
	if content, err := os.ReadFile(s.seedFile(path)); err == nil {
		_ = json.Unmarshal(content, &seed) // without a seed, every file is data
	}
	found, err := listFiles(path, seed.Files)
	return err != nil || (found.Files > 0 && found != seed)
}
