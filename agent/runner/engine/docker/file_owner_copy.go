package docker

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// archiveCopy adds the entries that assign a directory or file, with everything in it, to another
// owner. Modes are kept.
func archiveCopy(w *tar.Writer, source string, uid, gid int) error {
	root, err := os.OpenRoot(filepath.Dir(source)) // a container may have put links there
	if err != nil {
		return err
	}
	defer root.Close()

	return fs.WalkDir(root.FS(), filepath.Base(source), func(name string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrPermission) && e != nil && e.IsDir() { // an earlier attempt has assigned it
			return nil
		}
		if err != nil {
			return err
		}
		if !e.IsDir() && !e.Type().IsRegular() {
			return nil
		}

		info, err := e.Info()
		if err != nil {
			return err
		}

		header, err := tar.FileInfoHeader(info, "")
		if err != nil || header.Uid == uid {
			return err
		}

		header.Name, header.Mode = name, int64(info.Mode().Perm())
		header.Uid = uid
		header.Gid = gid
		header.Uname = ""
		header.Gname = ""

		if err := w.WriteHeader(header); err != nil || e.IsDir() {
			return err
		}

		f, err := root.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()

		_, err = io.CopyN(w, f, header.Size)
		return err
	})
}
