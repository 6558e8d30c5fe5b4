package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Folder has each object as a file of its own, called by its key.
type Folder struct{ dir string }

// attrsSuffix ends the name of a file that tells about the one beside it: other programs write such.
const attrsSuffix = ".attrs"

// OpenFolder makes the folder where there is none, for this user alone.
func OpenFolder(dir string) (*Folder, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return &Folder{dir}, nil
}

func (f *Folder) path(key string) string { return filepath.Join(f.dir, filepath.FromSlash(key)) }

// Put stores an object as a whole or not at all, but for a file that ends in .tmp where the process
// ends meanwhile. It does not wait for the disk.
func (f *Folder) Put(ctx context.Context, key, _ string, body []byte) error {
	path := f.path(key)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	tmp, err := os.OpenFile(fmt.Sprintf("%s.%x.tmp", path, time.Now().UnixNano()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = tmp.Write(body)
	if err = errors.Join(err, tmp.Close(), ctx.Err()); err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return nil
}

// Open returns a reader of an object and its size.
func (f *Folder) Open(_ context.Context, key string) (io.ReadSeekCloser, int64, error) {
	file, err := os.Open(f.path(key))
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err == nil && info.IsDir() {
		err = fs.ErrNotExist
	}
	if err != nil {
		file.Close()
		return nil, 0, err
	}
	return file, info.Size(), nil
}

// List goes through the objects whose keys begin with a prefix. It reads each folder once, and
// leaves out what it may not read.
func (f *Folder) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		err := filepath.WalkDir(f.dir, func(path string, d fs.DirEntry, err error) error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil || path == f.dir || strings.HasSuffix(path, attrsSuffix) {
				return nil
			}
			key, err := filepath.Rel(f.dir, path)
			if err != nil {
				return err
			}
			key = filepath.ToSlash(key)
			if d.IsDir() {
				if key += "/"; !strings.HasPrefix(key, prefix) && !strings.HasPrefix(prefix, key) {
					return filepath.SkipDir
				}
				return nil
			}
			if !strings.HasPrefix(key, prefix) {
				return nil
			}
			info, err := d.Info()
			if errors.Is(err, fs.ErrNotExist) { // removed since
				return nil
			}
			if err != nil {
				return err
			}
			if !yield(Object{key, info.ModTime()}, nil) {
				return filepath.SkipAll
			}
			return nil
		})
		if err != nil {
			yield(Object{}, err)
		}
	}
}

// Delete removes an object, and what another program has written aside of it.
func (f *Folder) Delete(_ context.Context, key string) error {
	if err := os.Remove(f.path(key)); err != nil {
		return err
	}
	if err := os.Remove(f.path(key) + attrsSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
