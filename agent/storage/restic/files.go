package restic

import (
	"archive/tar"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"
)

// treeNode is a line of 'restic ls --json'.
type treeNode struct {
	Type, Path string
	UID, GID   int
	Size       int64
	Mode       fs.FileMode
	Mtime      time.Time
}

// subtree is what a snapshot has at and below one path.
type subtree struct {
	top     treeNode
	count   int             // of the files, directories and symbolic links below top
	special map[string]bool // the paths of all others, which restic 0.14 may dump as empty files
}

// ExportPaths writes some files or directories of a backup as a tar archive, each under the last element
// of its path, and reads no other data. Paths are clean and relative to the volume's top, which is ".".
// The error is fs.ErrNotExist if one is missing. After an error the archive has no end marker.
func (r Repository) ExportPaths(ctx context.Context, w io.Writer, s Snapshot, paths []string) (err error) {
	trees := make([]subtree, len(paths))
	for i, p := range paths { // a missing path must fail before any data are sent
		err = repeatIfFileMissing(func() (err error) {
			trees[i], err = r.listSubtree(ctx, s.ID, path.Join("/", s.Key, p))
			return err
		})
		if err != nil {
			return err
		}
		if trees[i].top.Path == "" {
			return &fs.PathError{Op: "open", Path: p, Err: fs.ErrNotExist}
		}
	}

	return resumeIfFileMissing(w, func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, tree := range trees {
			if err := r.exportSubtree(ctx, out, s.ID, tree); err != nil {
				return err
			}
		}
		return out.Close()
	})
}

// readOutput runs restic without a lock, and passes its output to read while it runs.
func (r Repository) readOutput(ctx context.Context, read func(io.Reader) error, args ...string) error {
	return r.pipeOutput(ctx, invocation{args: args}, read)
}

func (r Repository) pipeOutput(ctx context.Context, in invocation, read func(io.Reader) error) error {
	ctx, cancel := context.WithCancel(ctx)
	output, w := io.Pipe()
	in.args = append(in.args, "--no-lock", "--quiet")
	in.stdout = w
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.CloseWithError(r.run(ctx, in))
	}()
	defer func() { cancel(); output.Close(); <-ended }()
	if err := read(output); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, output) // restic's own error comes last
	return err
}

// forEachNode calls visit for each line of 'restic ls' with these arguments.
func (r Repository) forEachNode(ctx context.Context, visit func(treeNode) error, args ...string) error {
	return r.readOutput(ctx, func(output io.Reader) (err error) {
		for lines := json.NewDecoder(output); err == nil; {
			var node treeNode
			if err = lines.Decode(&node); err == io.EOF {
				return nil
			} else if err == nil {
				err = visit(node)
			}
		}
		return err
	}, append([]string{"ls", "--json", "--recursive"}, args...)...)
}

// listedPath returns a path as JSON has it, with U+FFFD for each byte that is not UTF-8.
func listedPath(p string) string { return string([]rune(p)) }

func (r Repository) listSubtree(ctx context.Context, id, top string) (tree subtree, err error) {
	tree.special = map[string]bool{}
	err = r.forEachNode(ctx, func(node treeNode) error {
		switch {
		case node.Type != "file" && node.Type != "dir" && node.Type != "symlink":
			tree.special[node.Path] = true
		case node.Path == listedPath(top):
			tree.top, tree.top.Path = node, top
		case strings.HasPrefix(node.Path, listedPath(top)+"/"):
			tree.count++
		}
		return nil
	}, id, top)
	return tree, err
}

// exportSubtree writes the header of the top itself, because 'restic dump' has only its content.
func (r Repository) exportSubtree(ctx context.Context, out *tar.Writer, id string, tree subtree) error {
	top := tree.top
	h := &tar.Header{Name: path.Base(top.Path), Mode: int64(top.Mode.Perm()), Uid: top.UID, Gid: top.GID, ModTime: top.Mtime, Format: tar.FormatPAX}
	for mode, bit := range map[fs.FileMode]int64{fs.ModeSetuid: 0o4000, fs.ModeSetgid: 0o2000, fs.ModeSticky: 0o1000} {
		if top.Mode&mode != 0 {
			h.Mode |= bit
		}
	}

	read := func(output io.Reader) error { return copyDumpedTree(out, tar.NewReader(output), tree) }
	switch top.Type {
	case "dir":
		h.Typeflag = tar.TypeDir
	case "file":
		h.Typeflag, h.Size = tar.TypeReg, top.Size
		read = func(output io.Reader) error { _, err := io.Copy(out, output); return err }
	default: // restic cannot dump a link, and only its long listing has the target
		line, err := r.query(ctx, "ls", "--long", "--no-lock", "--quiet", id, top.Path)
		if err != nil {
			return err
		}

		_, target, found := strings.Cut(string(line), top.Path+" -> ")
		if !found {
			return fmt.Errorf("restic ls does not show the target of the symbolic link %q: restore its directory", top.Path)
		}

		h.Typeflag, h.Linkname = tar.TypeSymlink, strings.TrimSuffix(target, "\n")
		return out.WriteHeader(h)
	}

	if err := out.WriteHeader(h); err != nil {
		return err
	}

	return r.pipeOutput(ctx, invocation{args: []string{"dump", id, top.Path}, resumes: true}, read)
}

// copyDumpedTree counts the entries, because restic 0.14 ends its archive without an error at a
// directory that it cannot read.
func copyDumpedTree(out *tar.Writer, in *tar.Reader, tree subtree) error {
	for count := 0; ; {
		h, err := in.Next()
		switch {
		case err == io.EOF && count < tree.count:
			return fmt.Errorf("%w: got %d of the %d entries in %q: run 'restic check'",
				errShortDump, count, tree.count, tree.top.Path)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case tree.special[listedPath(path.Join("/", h.Name))]:
			continue
		}

		h.Name, h.Format = path.Base(tree.top.Path)+strings.TrimPrefix(path.Join("/", h.Name), tree.top.Path), tar.FormatPAX
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			return err
		}
		count++
	}
}
