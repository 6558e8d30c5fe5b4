package docker

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"orch/agent/runner/engine"
)

// archiveCopy adds the entries that give a directory or file, with everything in it, its owners. Modes and times
// are kept.
func archiveCopy(w *tar.Writer, f engine.OwnedFile, user engine.User) error {
	root, err := os.OpenRoot(filepath.Dir(f.Path)) // a container may have put links there
	if err != nil {
		return err
	}
	defer root.Close()

	top := filepath.Base(f.Path)
	return fs.WalkDir(root.FS(), top, func(name string, e fs.DirEntry, err error) error {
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
		if err != nil {
			return err
		}

		now := engine.Ownership{UID: header.Uid, GID: header.Gid, Mode: header.Mode & 0o7777}
		want := ownershipInCopy(f, path.Join(".", strings.TrimPrefix(name, top)), now, user)
		if want == now && !e.IsDir() { // a directory is listed so that it keeps its time
			return nil
		}
		if !e.IsDir() {
			want.Mode &= 0o777
		}

		header.Name, header.Mode = name, want.Mode
		header.Uid, header.Uname = want.UID, ""
		header.Gid, header.Gname = want.GID, ""
		if err := w.WriteHeader(header); err != nil || e.IsDir() {
			return err
		}

		content, err := root.Open(name)
		if err != nil {
			return err
		}
		defer content.Close()

		_, err = io.CopyN(w, content, header.Size)
		return err
	})
}

// ownershipInCopy returns what an entry of a copy is to have, given what it has now.
func ownershipInCopy(f engine.OwnedFile, name string, now engine.Ownership, user engine.User) engine.Ownership {
	fallback := now
	if user.UID != 0 && user.UID != now.UID {
		fallback.UID, fallback.GID = user.UID, user.GID
	}

	kept, isKept := f.Kept[name]
	if !isKept {
		return fallback
	}

	kept.Mode = now.Mode | kept.Mode&engine.Setgid
	isAssigned := os.Geteuid() == 0 || now.UID != os.Geteuid()
	if user.Privileged && isAssigned { // the container may have chosen another owner since
		kept.UID, kept.GID = now.UID, now.GID
	}

	want := kept.Or(fallback)
	if user.IsLockedOut(want, f.Access) {
		want.UID = user.UID
	}
	return want
}
