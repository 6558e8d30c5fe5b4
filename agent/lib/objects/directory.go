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

// Directory stores each object as a file that is named after its key.
type Directory struct{ dir string }

// attrsSuffix marks the metadata files that other programs write next to an object.
const attrsSuffix = ".attrs"

// OpenDirectory opens dir, and creates it with mode 0700 if it does not exist.
func OpenDirectory(dir string) (*Directory, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return &Directory{dir}, nil
}

func (d *Directory) path(key string) string { return filepath.Join(d.dir, filepath.FromSlash(key)) }

// Put writes an object atomically. A crash may leave a .tmp file behind. It does not sync to disk.
func (d *Directory) Put(ctx context.Context, key, _ string, body []byte) error {
	path := d.path(key)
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

// Open returns a reader for an object, and its size.
func (d *Directory) Open(_ context.Context, key string) (io.ReadSeekCloser, int64, error) {
	file, err := os.Open(d.path(key))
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

// List iterates over the objects whose keys start with prefix. It reads each directory once, and
// skips those that it cannot read.
func (d *Directory) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		err := filepath.WalkDir(d.dir, func(path string, entry fs.DirEntry, err error) error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil || path == d.dir || strings.HasSuffix(path, attrsSuffix) {
				return nil
			}

			key, err := filepath.Rel(d.dir, path)
			if err != nil {
				return err
			}

			key = filepath.ToSlash(key)
			if entry.IsDir() {
				if key += "/"; !strings.HasPrefix(key, prefix) && !strings.HasPrefix(prefix, key) {
					return filepath.SkipDir
				}
				return nil
			}

			if !strings.HasPrefix(key, prefix) {
				return nil
			}

			info, err := entry.Info()
			if errors.Is(err, fs.ErrNotExist) { // deleted in the meantime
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

// Delete removes an object, and any metadata file that another program wrote for it.
func (d *Directory) Delete(_ context.Context, key string) error {
	if err := os.Remove(d.path(key)); err != nil {
		return err
	}
	if err := os.Remove(d.path(key) + attrsSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
