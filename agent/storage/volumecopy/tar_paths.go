package volumecopy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// exportPaths is like Copier.Export, but writes only some files or directories of dir, each under the last
// element of its path. The path "." is dir itself. The error is fs.ErrNotExist if a path is missing or
// leads through a symbolic link.
func exportPaths(ctx context.Context, w io.Writer, dir string, paths []string, check *exportCheck) error {
	root, err := openRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	parents := make([]int, len(paths))
	for i, p := range paths { // a missing path must fail before any data are sent
		if parents[i], err = openParent(int(root.Fd()), p); vanished(err) {
			return &fs.PathError{Op: "open", Path: p, Err: fs.ErrNotExist}
		} else if err != nil {
			return fmt.Errorf("%q: %w", p, err)
		}
		defer unix.Close(parents[i])
	}

	e := &exporter{ctx: ctx, out: &tarWriter{w: bufio.NewWriterSize(w, blockSize)}, linked: map[inodeID]firstName{}}
	e.check = check

	for i, p := range paths {
		if check != nil {
			check.top = p
		}
		top := &entryPath{name: filepath.Base(filepath.Join(dir, p)), depth: 1}
		if err := e.writeEntry(parents[i], path.Base(p), top); err != nil {
			return top.wrap(err)
		}
	}

	return e.out.finish()
}

// openParent opens the directory that has the last element of an existing path below root.
func openParent(root int, p string) (int, error) {
	names := strings.Split(p, "/")
	dir, err := openDirectory(root, ".")
	for i := 0; err == nil; i++ {
		parent := dir
		if names[i] == ".." {
			err = unix.ENOENT
		} else if i < len(names)-1 {
			dir, err = openDirectory(parent, names[i])
		} else if _, err = statAt(parent, names[i]); err == nil {
			return parent, nil
		}
		unix.Close(parent)
	}
	return -1, err
}
