package apply

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// Limits of a search in mounted files, because a mount may hold any amount of data.
const (
	maxVisitedFileSize = 1 << 20
	maxVisitedEntries  = 200 // of a directory that is not sent as a bundle
)

// mountedFile is a text file that a service mounts from this machine.
type mountedFile struct {
	path    string // in the container
	content []byte
	// isMount is set if the file is mounted by itself, and not as a part of a directory.
	isMount bool
	// isImported is set if it is in a directory that becomes a volume.
	isImported bool
}

type fileVisitor func(mountedFile)

// visitMountedFiles calls visit for each of a service's mounted text files. What cannot be read is left out.
func visitMountedFiles(spec appspec.Spec, binds compose.Binds, visit fileVisitor) {
	for _, f := range spec.Files {
		content, _ := f.Bytes() // the spec is valid
		visit.file(f.Target, "", content)
	}

	for _, b := range spec.Bundles {
		visit.bundle(b.Target, binds.Bundles[b.Digest])
	}

	visitImported := fileVisitor(func(f mountedFile) {
		f.isImported = true
		visit(f)
	})
	for _, dir := range binds.Imports {
		for _, v := range spec.Volumes {
			if v.Name == dir.Volume || v.Name == spec.Separated.Volumes[dir.Volume] {
				visitImported.localPath(v.Target, dir.Path)
			}
		}
	}

	for _, m := range spec.Mounts { // the path is a node's, which is often this machine
		visit.localPath(m.Target, m.Source)
	}
}

// file visits the file with that name in the mount at target. The name of the mount itself is empty.
func (visit fileVisitor) file(target, name string, content []byte) {
	content = content[:min(len(content), maxVisitedFileSize)]
	if len(content) > 0 && bytes.IndexByte(content, 0) < 0 {
		visit(mountedFile{path: path.Join(target, name), content: content, isMount: name == ""})
	}
}

func (visit fileVisitor) bundle(target string, archive []byte) {
	unread := bytes.NewReader(archive)
	r := tar.NewReader(unread)
	for {
		header, err := r.Next()
		if err != nil {
			return
		}

		_, name, _ := strings.Cut(header.Name, "/") // the first element stands for the mount itself
		visit.file(target, name, archive[len(archive)-unread.Len():][:header.Size])
	}
}

// localPath visits a file, or the first entries of a directory.
func (visit fileVisitor) localPath(target, source string) {
	root, err := filepath.EvalSymlinks(source)
	if err != nil {
		return
	}

	entries := 0
	_ = filepath.WalkDir(root, func(file string, e fs.DirEntry, err error) error {
		entries++
		if entries > maxVisitedEntries {
			return filepath.SkipAll
		}
		if err != nil || !isSmallFile(e) {
			return nil
		}

		if f, err := os.Open(file); err == nil {
			defer f.Close()
			content, _ := io.ReadAll(io.LimitReader(f, maxVisitedFileSize))
			visit.file(target, strings.TrimPrefix(file, root), content)
		}
		return nil
	})
}

// isSmallFile is false for the files of /proc, which have no size and whose reading may block.
func isSmallFile(e fs.DirEntry) bool {
	info, err := e.Info()
	return err == nil && info.Mode().IsRegular() && info.Size() > 0 && info.Size() <= maxVisitedFileSize
}
