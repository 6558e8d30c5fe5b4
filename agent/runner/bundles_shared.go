package runner

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sync/singleflight"

	"orch/agent/runner/bundles"
)

const (
	// sharedCopiesDir is in FilesDir, beside the directories of the containers.
	sharedCopiesDir = ".shared"
	// unusedCopyPrefix starts the name of a shared copy that is being removed.
	unusedCopyPrefix = "unused-"
)

// sharedCopies are the copies of read-only bundles that several containers can mount. A container's directory has a
// symbolic link in place of its own copy, so the links say which copies are in use, whatever becomes of the daemon.
// A copy has its name only while it is complete.
type sharedCopies struct {
	filesDir    string
	extractions singleflight.Group

	mu      sync.Mutex // held while a link is created, or a copy is found to have none
	isSwept bool       // no copy has lost a link since the last sweep
}

func (s *sharedCopies) path(name string) string {
	return filepath.Join(s.filesDir, sharedCopiesDir, name)
}

// linkOrExtract makes path a link to the copy with that name. If there is none, extract creates one at path. A copy
// with private files is not shared, because they are given to the user of its container.
func (s *sharedCopies) linkOrExtract(name, path string,
	extract func() (bundles.Permissions, error)) (p bundles.Permissions, err error) {
	if _, err := os.Stat(path); err == nil {
		return extract() // it keeps what exists
	}
	os.Remove(path) // at most a link to a copy that has been deleted

	isDone := false
	s.extractions.Do(name, func() (any, error) {
		isDone = true
		if s.link(name, path) == nil {
			return nil, nil
		}
		if p, err = extract(); err == nil && !p.Private {
			err = s.share(name, path)
		}
		return nil, nil
	})

	if isDone || s.link(name, path) == nil {
		return p, err
	}
	return extract()
}

func (s *sharedCopies) link(name, path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.linkLocked(name, path)
}

func (s *sharedCopies) linkLocked(name, path string) error {
	if _, err := os.Lstat(s.path(name)); err != nil {
		return err
	}
	return os.Symlink(filepath.Join("..", sharedCopiesDir, name), path)
}

// share moves the copy at path to the shared ones, and leaves a link.
func (s *sharedCopies) share(name, path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := os.MkdirAll(s.path(""), 0o700); err != nil {
		return err
	}
	if err := os.Rename(path, s.path(name)); err != nil {
		return err
	}

	err := s.linkLocked(name, path)
	s.isSwept = s.isSwept && err == nil
	return err
}

// renameDir renames the directory of a container, whose links a sweep could otherwise overlook.
func (s *sharedCopies) renameDir(from, to string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return os.Rename(from, to)
}

// noteRemovedLinks makes the next sweep look for unused copies.
func (s *sharedCopies) noteRemovedLinks() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isSwept = false
}

// sweep removes the copies to which no container has a link.
func (s *sharedCopies) sweep(remove func(path string) error) error {
	unused, err := s.renameUnused()
	for _, path := range unused {
		err = errors.Join(err, remove(path))
	}
	if err != nil {
		s.noteRemovedLinks()
	}
	return err
}

// renameUnused returns the new paths, at which nothing finds a copy that is half removed.
func (s *sharedCopies) renameUnused() (unused []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isSwept {
		return nil, nil
	}
	s.isSwept = true

	copies, err := os.ReadDir(s.path(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if len(copies) == 0 {
		return nil, err
	}

	linked, err := s.linkedNames()
	if err != nil {
		return nil, err
	}

	for _, c := range copies {
		if linked[c.Name()] {
			continue
		}

		path := s.path(unusedCopyPrefix + rand.Text())
		if err := os.Rename(s.path(c.Name()), path); err != nil {
			return unused, err
		}
		unused = append(unused, path)
	}
	return unused, nil
}

// linkedNames returns the copies that are in use. It skips what is removed meanwhile.
func (s *sharedCopies) linkedNames() (map[string]bool, error) {
	dirs, err := os.ReadDir(s.filesDir)
	if err != nil {
		return nil, err
	}

	linked := map[string]bool{}
	for _, dir := range dirs {
		if !dir.IsDir() || dir.Name() == sharedCopiesDir {
			continue
		}

		entries, err := os.ReadDir(filepath.Join(s.filesDir, dir.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}

		for _, e := range entries {
			if e.Type() != fs.ModeSymlink {
				continue
			}

			target, err := os.Readlink(filepath.Join(s.filesDir, dir.Name(), e.Name()))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			linked[filepath.Base(target)] = true
		}
	}
	return linked, nil
}
