package takeover

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// blockSize is the unit in which file systems usually allocate space.
const blockSize = 4096

// resolvePath follows links, so that paths can be compared. One that does not exist stays as it is.
func resolvePath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil && path != "" {
		return resolved
	}
	return path
}

// isBelow reports whether path is inside dir, and not dir itself.
func isBelow(path, dir string) bool {
	return dir != "" && path != dir && strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// measure checks that all files in dir are readable, and returns their size with holes. It is 0 only if there are
// none. The application may delete files meanwhile.
func measure(ctx context.Context, dir string, except []string) (size int64, err error) {
	if _, err := os.ReadDir(dir); err != nil {
		return 0, err
	}

	linked := map[uint64]bool{}
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		if err == nil && e.Type().IsRegular() {
			err = unix.Access(path, unix.R_OK)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist), path == dir:
			return nil
		case err != nil:
			return &fs.PathError{Op: "read", Path: path, Err: err}
		case slices.Contains(except, path):
			return fs.SkipDir
		}

		if stat := info.Sys().(*syscall.Stat_t); stat.Nlink > 1 && !e.IsDir() {
			if linked[stat.Ino] {
				return nil
			}
			linked[stat.Ino] = true
		}

		size += max(1, (info.Size()+blockSize-1)/blockSize) * blockSize
		return context.Cause(ctx)
	})

	return size, err
}

// pipe passes the output of write to read. An error of write comes first, because it causes that of read.
func pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		written <- err
	}()
	err := read(r)
	r.Close()
	if writeErr := <-written; writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		return writeErr
	}
	return err
}

// writeArchive writes dir as a tar archive, in which the subdirectories of except are empty.
func writeArchive(ctx context.Context, w io.Writer, dir string, except []string) error {
	if len(except) == 0 {
		return export(ctx, w, dir)
	}

	return pipe(func(w io.Writer) error { return export(ctx, w, dir) }, func(r io.Reader) error {
		in, out := tar.NewReader(r), tar.NewWriter(w)
		for {
			header, err := in.Next()
			if err == io.EOF {
				return out.Close()
			}
			if err != nil {
				return err
			}

			path := filepath.Join(dir, header.Name)
			if slices.ContainsFunc(except, func(sub string) bool { return isBelow(path, sub) }) {
				continue
			}

			header.Format = tar.FormatPAX
			if err := out.WriteHeader(header); err != nil {
				return err
			}
			if _, err := io.Copy(out, in); err != nil {
				return err
			}
		}
	})
}
