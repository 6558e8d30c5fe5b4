package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// writeFiles writes the files of a container that is about to start, and adds their mounts to its
// spec. Their directory is named after the container and is not accessible to other users of the
// host.
func (r *Runner) writeFiles(spec *Spec, revision fsm.Revision) error {
	files := revision.Spec.Files
	if len(files) == 0 {
		return nil
	}
	dir := filepath.Join(r.cfg.FilesDir, spec.Name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create directory for files: %w", err)
	}
	for i, f := range files {
		path := filepath.Join(dir, strconv.Itoa(i))
		if err := writeFile(spec, path, f, revision.CopyTime(f.Target)); err != nil {
			return fmt.Errorf("files: %s: %w", f.Target, err)
		}
		spec.Mounts = append(spec.Mounts, Mount{Source: path, Target: f.Target, ReadOnly: true})
	}
	return nil
}

// writeFile writes one file. If it cannot set the owner, it leaves that to the engine.
func writeFile(spec *Spec, path string, f appspec.File, modified time.Time) error {
	content, err := f.Bytes()
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(path), os.WriteFile(path, content, 0o600)); err != nil {
		return err
	}
	if err := os.Chtimes(path, modified, modified); err != nil { // the zero time changes nothing
		return err
	}

	public := fs.FileMode(0o444)
	if f.Executable {
		public = 0o555
	}

	if f.Owner != "" {
		return setDeclaredOwner(spec, path, f, public)
	}

	owned := OwnedFile{Path: path, Mode: cmp.Or(f.Mode.Perm(), public&0o700), UnlessRoot: f.Mode == ""}
	if !engine.IsPrivate(int64(owned.Mode)) && os.Geteuid() == 0 { // a container of root then needs no helper
		public, owned.UnlessRoot = owned.Mode, true
	}

	user, _, _ := strings.Cut(spec.User, ":")
	uid, err := strconv.Atoi(user)

	// Without a user in the spec, the image chooses one, and only secrets are given to that user.
	mayNeedNonRootOwner := user != "0" && (user != "" || f.Secret)
	switch {
	case f.Mode == "" && err == nil && uid > 0 && os.Geteuid() == 0: // the group has no access, and need not be looked up
		return errors.Join(os.Chown(path, uid, -1), os.Chmod(path, owned.Mode))
	case f.Mode != "" || mayNeedNonRootOwner:
		spec.OwnedFiles = append(spec.OwnedFiles, owned)
	}

	return os.Chmod(path, public)
}

// setDeclaredOwner gives a file its Owner and its mode. The engine decides whether the container's user can read it.
func setDeclaredOwner(spec *Spec, path string, f appspec.File, public fs.FileMode) error {
	uid, gid := f.Owner.IDs()
	mode := cmp.Or(f.Mode.Perm(), public&0o700)
	if f.Mode == "" && uid == 0 {
		mode = public
	}

	canChown := os.Geteuid() == 0
	if canChown {
		if err := os.Chown(path, uid, gid); err != nil {
			return err
		}
	}

	lacksOwner := uid == appspec.NoID || (uid != 0 && !canChown)
	if lacksOwner || engine.IsPrivate(int64(mode)) {
		kept := map[string]engine.Ownership{".": engine.OwnershipOf(f.Owner, int64(mode))}
		spec.OwnedFiles = append(spec.OwnedFiles, OwnedFile{Path: path, UnlessRoot: true, KeepModes: true, Kept: kept,
			Access: engine.ReadAccess})
	}

	return os.Chmod(path, mode)
}

// sweepFiles removes the files of containers that no longer exist, including those left by an
// earlier run of the daemon. It skips rows that were busy at the time of the listing, which may
// have a newer container.
func (r *Runner) sweepFiles(ctx context.Context, list []Container, busy map[rowKey]bool) {
	dirs, err := os.ReadDir(r.cfg.FilesDir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	busyNow := r.busyRows() // a one-off container may have got its files since the listing
	for _, f := range dirs {
		needed := f.Name() == sharedCopiesDir ||
			slices.ContainsFunc(list, func(c Container) bool { return c.Name == f.Name() })
		for _, rows := range []map[rowKey]bool{busy, busyNow} {
			for k, isBusy := range rows {
				if !needed && isBusy {
					needed = strings.HasPrefix(f.Name(), fmt.Sprintf("%s-%d-", k.service, k.number))
				}
			}
		}
		if !needed {
			err = errors.Join(err, r.removeFiles(ctx, filepath.Join(r.cfg.FilesDir, f.Name())))
		}
	}

	err = errors.Join(err, r.sharedCopies.sweep(func(path string) error { return r.removeAll(ctx, path) }))
	if err != nil && !r.sweepFailed {
		r.log.Warn("failed to remove files of deleted containers, retrying", "reason", err)
	}

	r.sweepFailed = err != nil
}

// fileRemover is an Engine that can remove what the users of its containers own.
type fileRemover interface {
	RemoveAll(ctx context.Context, dir string) error
}

// removeFiles removes the directory of a container.
func (r *Runner) removeFiles(ctx context.Context, dir string) error {
	defer r.sharedCopies.noteRemovedLinks()
	return r.removeAll(ctx, dir)
}

func (r *Runner) removeAll(ctx context.Context, dir string) error {
	if remover, ok := r.engine.(fileRemover); ok {
		return remover.RemoveAll(ctx, dir)
	}
	return os.RemoveAll(dir)
}
