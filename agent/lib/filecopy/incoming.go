package filecopy

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"time"
)

const (
	// maxNameBytes bounds the memory of a plan. Each entry counts for its name and entryOverhead.
	maxNameBytes  = 64 << 20
	entryOverhead = 96
	// lookupCost is roughly what Docker takes for one lookup. Listing a directory may take as long as the lookups
	// that it saves, because it reads all that is in there.
	lookupCost = 30 * time.Millisecond
	// maxSingleLookups is the number of entries up to which their directory is not listed.
	maxSingleLookups = 8

	setgidBit = 0o2000
	modeBits  = 0o7777
)

// Destination is a file system that can only be read as archives, such as a container's.
type Destination interface {
	// Archive returns the archive of an absolute path without links in its parents, or fs.ErrNotExist.
	Archive(ctx context.Context, name string) (io.ReadCloser, error)
	// CheckWritable returns an error if nothing can be written at such a path.
	CheckWritable(name string) error
}

// Request says where an archive goes.
type Request struct {
	// Dest is the destination as the user wrote it, and Resolved its absolute path without links.
	Dest, Resolved string
	// Loose is set for an archive without a top, whose entries all go into the directory Dest.
	Loose bool
}

// Owner is the owner and the mode of a file.
type Owner struct {
	UID, GID int
	Mode     int64
}

// entry is a path that the archive has, or implies.
type entry struct {
	kind, found pathKind
	owner       Owner // of what was found; for a new directory, what it passes on
	isKnown     bool  // found is valid
	isRegular   bool  // what was found is a regular file
	isWritten   bool
}

// Incoming is the plan for extracting an archive. A file gets the owner and mode of the one that it replaces, or
// else the owner of its directory. Directories that exist stay as they are.
type Incoming struct {
	// Dir is the existing directory in which to extract what WriteArchive writes, and Target the path of the copy.
	Dir, Target string
	Summary     Summary
	// LastFile is the owner of the last regular file, once WriteArchive has returned. It is nil if there is none.
	LastFile *Owner

	archive  func() io.Reader
	dest     Destination
	from, to string            // the top in the archive, and relative to Dir
	entries  map[string]*entry // relative to Dir
	order    []string          // parents first
	size     int
}

// Plan reads the whole archive and checks it against the destination, without changing anything.
func Plan(ctx context.Context, archive func() io.Reader, dest Destination, req Request) (*Incoming, error) {
	p := &Incoming{archive: archive, dest: dest, entries: map[string]*entry{}}

	if err := p.chooseTarget(ctx, req); err != nil {
		return nil, err
	}
	if err := p.eachEntry(func(h *tar.Header, _ io.Reader) error { return p.addEntry(h) }); err != nil {
		return nil, err
	}
	if err := p.findExisting(ctx); err != nil {
		return nil, err
	}

	return p, nil
}

func (p *Incoming) chooseTarget(ctx context.Context, req Request) error {
	top := &tar.Header{Name: contents, Typeflag: tar.TypeDir}
	if !req.Loose {
		var err error
		if top, err = newReader(p.archive()).next(); err == io.EOF {
			return Error("the archive is empty")
		} else if err != nil {
			return err
		}
	}
	source := kindOf(top.FileInfo().Mode())

	found, err := p.lookUp(ctx, req.Resolved)
	if err != nil {
		return err
	}
	if req.Loose && found.found != directory {
		return Errorf("%s is not a directory: a tar archive is extracted into one that exists", req.Dest)
	}

	inside, err := goesInside(source, req.Dest, found.found)
	if err != nil {
		return err
	}

	p.from, p.Target = top.Name, req.Resolved
	if inside && top.Name != contents {
		p.Target = path.Join(req.Resolved, top.Name)
		if found, err = p.lookUp(ctx, p.Target); err != nil {
			return err
		}
	}

	return p.chooseDir(ctx, source, found)
}

// chooseDir extracts inside the target if that is a directory already, because its parent may be read-only.
func (p *Incoming) chooseDir(ctx context.Context, source pathKind, target entry) error {
	if err := checkReplaces(p.Target, source, target.found); err != nil {
		return err
	}

	target.kind = source
	if target.found == directory {
		p.Dir, p.to = p.Target, contents
		p.entries[contents] = &target
		return nil
	}

	p.Dir, p.to = path.Dir(p.Target), path.Base(p.Target)
	parent, err := p.lookUp(ctx, p.Dir)
	if err != nil {
		return err
	}
	if parent.found != directory {
		return Errorf("the directory %s does not exist: create it first", p.Dir)
	}

	parent.kind = directory
	p.entries[contents], p.entries[p.to] = &parent, &target
	p.order = append(p.order, p.to)
	return nil
}

// lookUp reads only the first header of a path's archive.
func (p *Incoming) lookUp(ctx context.Context, name string) (entry, error) {
	e := entry{isKnown: true}

	r, err := p.dest.Archive(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	if err != nil {
		return e, err
	}
	defer r.Close()

	h, err := newReader(r).next()
	if err == io.EOF { // an archive leaves out sockets
		return e, Errorf("%q is a socket, which cannot be replaced", name)
	}
	if err != nil {
		return e, err
	}

	e.setFound(h)
	return e, nil
}

func (e *entry) setFound(h *tar.Header) {
	e.isKnown = true
	e.found = kindOf(h.FileInfo().Mode())
	e.isRegular = h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeLink
	e.owner = Owner{UID: h.Uid, GID: h.Gid, Mode: h.Mode & modeBits}
}

// eachEntry visits the entries of the archive, with names that are relative to Dir.
func (p *Incoming) eachEntry(visit func(h *tar.Header, content io.Reader) error) error {
	for in := newReader(p.archive()); ; {
		h, err := in.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		if err := rename(h, p.from, p.to); err != nil {
			return err
		}
		if err := visit(h, in); err != nil {
			return err
		}
	}
}

func (p *Incoming) addEntry(h *tar.Header) error {
	p.Summary.add(h)
	if !isCopied(h) {
		return nil
	}

	if h.Typeflag == tar.TypeLink {
		linked := p.entries[h.Linkname]
		if linked == nil || linked.kind == directory || h.Linkname == h.Name {
			return Errorf("the archive's hard link %.200q leads to none of its earlier files", h.Name)
		}
	}

	if isDir(h) {
		return p.addPath(h.Name, directory)
	}
	return p.addPath(h.Name, nonDirectory)
}

// addPath adds the parents too. So no entry can be below a link, which might lead anywhere.
func (p *Incoming) addPath(name string, kind pathKind) error {
	if e := p.entries[name]; e != nil && e.kind != kind {
		return Errorf("the archive has %.200q both as a directory and as a file or link", name)
	} else if e != nil {
		return nil
	}

	p.size += len(name) + entryOverhead
	if p.size > maxNameBytes {
		return Errorf("the copy has more than %d files and directories: copy it in parts", len(p.entries))
	}

	if err := p.addPath(path.Dir(name), directory); err != nil {
		return err
	}

	p.entries[name] = &entry{kind: kind}
	p.order = append(p.order, name)
	return nil
}

// findExisting finds what each entry would replace, and whether it may.
func (p *Incoming) findExisting(ctx context.Context) error {
	isListed := false
	if p.to == contents && len(p.order) > maxSingleLookups {
		isListed = p.listDir(ctx) == nil // otherwise single lookups find the rest
	}

	for _, name := range p.order {
		e, absolute := p.entries[name], path.Join(p.Dir, name)

		if !e.isKnown && !isListed && p.entries[path.Dir(name)].found == directory {
			found, err := p.lookUp(ctx, absolute)
			if err != nil {
				return err
			}
			found.kind = e.kind
			*e = found
		}

		if err := checkReplaces(absolute, e.kind, e.found); err != nil {
			return err
		}
		if e.found == directory {
			continue
		}
		if err := p.dest.CheckWritable(absolute); err != nil {
			return err
		}
	}
	return nil
}

func (p *Incoming) listDir(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(p.order))*lookupCost)
	defer cancel()

	r, err := p.dest.Archive(ctx, p.Dir)
	if err != nil {
		return err
	}
	defer r.Close()

	in := newReader(r)
	top, err := in.next()
	if err != nil {
		return err
	}

	for {
		h, err := in.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		if err := rename(h, top.Name, contents); err != nil {
			return err
		}
		if e := p.entries[h.Name]; e != nil {
			e.setFound(h)
		}
	}
}

// WriteArchive writes the archive to extract in Dir. Call it once.
func (p *Incoming) WriteArchive(w io.Writer) error {
	out := tar.NewWriter(w)

	err := p.eachEntry(func(h *tar.Header, content io.Reader) error {
		if !isCopied(h) {
			return nil
		}
		if err := p.writeHeader(out, h); err != nil || h.Typeflag != tar.TypeReg {
			return err
		}
		_, err := io.Copy(out, content)
		return err
	})
	if err != nil {
		return err
	}

	return out.Close()
}

// writeHeader leaves out all that the archive says about owners and privileges.
func (p *Incoming) writeHeader(out *tar.Writer, h *tar.Header) error {
	e := p.entries[h.Name]
	if e.found == directory || (e.kind == directory && e.isWritten) {
		return nil
	}

	implied := &tar.Header{Typeflag: tar.TypeDir, Name: path.Dir(h.Name), Mode: 0o755, ModTime: h.ModTime}
	if err := p.writeHeader(out, implied); err != nil {
		return err
	}

	parent := p.entries[implied.Name].owner
	owner := Owner{UID: parent.UID, GID: parent.GID, Mode: h.Mode & int64(fs.ModePerm)}
	if isDir(h) {
		owner.Mode |= parent.Mode & setgidBit
		e.owner = owner
	} else if e.isRegular && h.Typeflag != tar.TypeSymlink {
		owner = e.owner
	}
	e.isWritten = true

	header := &tar.Header{
		Typeflag: h.Typeflag, Name: h.Name, Linkname: h.Linkname, ModTime: h.ModTime,
		Uid: owner.UID, Gid: owner.GID, Mode: owner.Mode, Format: tar.FormatPAX,
	}
	if h.Typeflag == tar.TypeReg {
		header.Size = h.Size
		p.LastFile = &owner
	}
	return out.WriteHeader(header)
}
