package apply

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// 'orchctl cp' gives local copies to the user who runs it. Imported like that, they would lock out the program that
// wrote them, so the import gives them back to that program's user.

// fileOwner is the numeric owner of a file in a container.
type fileOwner struct{ uid, gid int }

// findWriter returns the owner of the written files that an imported directory takes the place of. It returns nil if
// there are none, or they are root's, who is never locked out.
func (a *applier) findWriter(dir compose.LocalDirectory, specs []appspec.Spec) *fileOwner {
	if a.projects.level < fsm.SafeDefaultsLevel || a.target().isDisposable() {
		return nil
	}

	for _, spec := range specs {
		volume, isMounted := spec.Volume(dir.Volume)
		if !isMounted || volume.ReadOnly || a.projects.findService(spec.Name).Name == "" {
			continue
		}

		owner, err := a.readWriter(spec, volume.Target)
		if err != nil {
			cli.PrintLine(a.Stderr, "warning: %s keeps its local owner, so check that %s can write to %s: %v",
				dir.Name, spec.Name, volume.Target, err)
		} else if owner.uid != 0 {
			return &owner
		}
	}
	return nil
}

// readWriter returns the owner of a file that a service has written, or root if there is none. It prefers a file in
// target, but the user may also have moved the files there.
func (a *applier) readWriter(spec appspec.Spec, target string) (fileOwner, error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	q := api.WrittenFilesQuery{Service: spec.Name, Mounts: spec.Source.Marks.UnsavedMounts, Covered: []string{target}}
	files, err := a.client.WrittenFiles(ctx, q)
	if err != nil || len(files.Paths) == 0 {
		return fileOwner{}, err
	}

	i := slices.IndexFunc(files.Paths, func(p api.WrittenPath) bool { return isWithin(target, p.Newest) })
	p := files.Paths[max(i, 0)]
	return readOwner(ctx, a.client, api.FilesRequest{Service: spec.Name, Number: p.Number, Path: p.Newest})
}

// readOwner reads only the first header of a file's archive.
func readOwner(ctx context.Context, c *api.Client, file api.FilesRequest) (fileOwner, error) {
	list, err := c.CopyContainers(ctx, file)
	if err != nil {
		return fileOwner{}, err
	}

	i := slices.IndexFunc(list.Containers, func(c api.CopyContainer) bool { return c.Number == file.Number })
	if i < 0 {
		return fileOwner{}, fmt.Errorf("%s/%d has no container", file.Service, file.Number)
	}
	file.Node = list.Containers[i].Node

	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(c.CopyFrom(ctx, file, w)) }()

	header, err := tar.NewReader(r).Next()
	if err != nil {
		return fileOwner{}, err
	}
	return fileOwner{header.Uid, header.Gid}, nil
}
