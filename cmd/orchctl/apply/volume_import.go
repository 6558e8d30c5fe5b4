package apply

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// importReadyTimeout bounds the wait for a node to put an uploaded directory in place.
const importReadyTimeout = time.Minute

// offerImports returns the directories that the user wants to import into volumes that do not exist
// yet, and adds that to the plans.
func (a *applier) offerImports(dirs []compose.LocalDirectory, specs []appspec.Spec, plans []Result) ([]compose.LocalDirectory, error) {
	if len(dirs) == 0 {
		return nil, nil
	}

	existing, err := a.listVolumes()
	if err != nil {
		return nil, err
	}
	if dirs = a.pendingImports(dirs, specs, existing); len(dirs) == 0 {
		return nil, nil
	}
	if wanted, err := a.chooseImport(dirs); err != nil || !wanted {
		return nil, err
	}

	for _, p := range plans {
		for i, v := range p.Volumes {
			if j := slices.IndexFunc(dirs, func(dir compose.LocalDirectory) bool { return dir.Volume == v.Name }); j >= 0 {
				p.Volumes[i].Note, p.Volumes[i].Warning = "new, with the files of "+dirs[j].Name, false
			}
		}
	}

	return dirs, nil
}

func (a *applier) listVolumes() ([]api.VolumeInfo, error) {
	ctx, cancel := a.requestContext()
	defer cancel()
	return a.client.Volumes(ctx, cli.WithoutSizes)
}

// importDirectories imports each directory on the node of the volumes that are mounted with it.
func (a *applier) importDirectories(dirs []compose.LocalDirectory, specs []appspec.Spec) error {
	if len(dirs) == 0 {
		return nil
	}

	existing, err := a.listVolumes()
	if err != nil {
		return err
	}

	nodes := map[string]string{}
	for _, v := range existing {
		if v.Recorded {
			nodes[v.Name] = v.Node
		}
	}

	for _, dir := range dirs {
		if err := a.reserveVolume(specs, dir.Volume); err != nil {
			return fmt.Errorf("%s: reserve volume %s: %w", dir.At, dir.Volume, err)
		}

		node, err := a.importDirectory(dir, nodeOfGroup(specs, dir.Volume, nodes), a.findWriter(dir, specs))
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%s: %w: import it as root with 'sudo tar -C %q -c . | orchctl volume import %s', and apply again",
				dir.At, err, dir.Path, dir.Volume)
		}
		if err != nil {
			return fmt.Errorf("%s: import %s into volume %s: %w", dir.At, dir.Name, dir.Volume, err)
		}

		nodes[dir.Volume] = node
		fmt.Fprintf(a.Stderr, "imported %s into volume %s on %s\n", dir.Name, dir.Volume, node)
	}

	return nil
}

// reserveVolume gives a new volume to its project, if that is isolated. A scoped user can import only
// into the project's volumes, and no service mounts this one yet.
func (a *applier) reserveVolume(specs []appspec.Spec, volume string) error {
	ctx, cancel := a.requestContext()
	defer cancel()
	for _, spec := range specs {
		for nameInFile, name := range spec.Separated.Volumes {
			if a.isIsolated(spec.Project) && name == volume {
				_, err := a.client.DefineNames(ctx, spec.Project, api.ProjectNames{Volumes: []string{nameInFile}})
				return err
			}
		}
	}
	return nil
}

// pendingImports returns the directories whose volumes the cluster does not have, with the volumes'
// names in the cluster.
func (a *applier) pendingImports(dirs []compose.LocalDirectory, specs []appspec.Spec, existing []api.VolumeInfo) (pending []compose.LocalDirectory) {
	for _, dir := range dirs {
		if dir.Volume = volumeInCluster(specs, dir.Volume); dir.Volume == "" {
			continue
		}
		switch i := slices.IndexFunc(existing, func(v api.VolumeInfo) bool { return v.Matches(dir.Volume) }); {
		case i < 0:
			pending = append(pending, dir)
		case len(existing[i].Users) == 0:
			cli.PrintLine(a.Stderr, "%s: volume %s already exists, so %s is not imported", dir.At, dir.Volume, dir.Name)
		}
	}
	return pending
}

// chooseImport reports whether to import. --yes is no answer, because either choice can be wrong.
func (a *applier) chooseImport(dirs []compose.LocalDirectory) (bool, error) {
	var list strings.Builder
	for _, dir := range dirs {
		cli.PrintLine(&list, "%s: %s has files, and its volume %s is new", dir.At, dir.Name, dir.Volume)
	}

	const choices = "--import-data copies the files (stop the programs that write them first),\n" +
		"and --start-empty starts without them"
	switch {
	case a.startEmpty:
		return false, nil
	case a.dry:
		fmt.Fprintf(a.Stderr, "%s%s\n%s\n", &list, choices, takeOverAdvice)
		return false, nil
	case a.importData:
		return true, nil
	case a.yes || !a.hasTerminal():
		return false, fmt.Errorf("%sno service was changed: %s\n%s", &list, choices, takeOverAdvice)
	}

	fmt.Fprintf(a.Stderr, "%sType import to copy the files (stop the programs that write them first),\n"+
		"or empty to start without them; anything else cancels: ", &list)
	defer a.pauseRenewals()()

	var answer string
	fmt.Fscanln(a.promptInput(), &answer) // no answer cancels
	if answer = strings.ToLower(answer); answer != "import" && answer != "empty" {
		return false, errors.New("no service was changed")
	}

	return answer == "import", nil
}

// nodeOfGroup returns the node of a volume that has to be on the same node as the given one, because
// services mount them together. It returns "" if there is none.
func nodeOfGroup(specs []appspec.Spec, volume string, nodes map[string]string) string {
	group := []string{volume}
	for i := 0; i < len(group); i++ {
		if node := nodes[group[i]]; node != "" {
			return node
		}
		for _, spec := range specs {
			_, mounted := spec.Volume(group[i])
			for _, v := range spec.Volumes {
				if mounted && !slices.Contains(group, v.Name) {
					group = append(group, v.Name)
				}
			}
		}
	}
	return ""
}

// importDirectory imports a directory into a new volume, and returns the volume's node.
func (a *applier) importDirectory(dir compose.LocalDirectory, node string, writer *fileOwner) (string, error) {
	options := api.ImportOptions{Node: node}
	ctx, cancel := a.requestContext()
	defer cancel()

	if _, err := a.client.ImportVolume(ctx, dir.Volume, options, nil); err != nil {
		return "", err
	}

	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := writeDirectory(w, dir.Path, dir.Except, writer)
		w.CloseWithError(err)
		written <- err
	}()

	plan, err := a.client.ImportVolume(a.ctx, dir.Volume, options, r)
	r.Close()
	if writeErr := <-written; writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		return "", writeErr
	}
	if err != nil {
		return "", err
	}

	return plan.Node, await.Imported(a.ctx, a.Session, a.client, plan, importReadyTimeout)
}

// writeDirectory writes a directory as a tar archive with owners, modes and times. The
// subdirectories in except are written empty. After an error the archive has no end marker, so it
// cannot be imported. A writer gets the files of the user who runs orchctl.
func writeDirectory(w io.Writer, dir string, except []string, writer *fileOwner) error {
	archive := tar.NewWriter(w)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.Type()&(fs.ModeSocket|fs.ModeDevice) != 0 {
			return err
		}

		file := filepath.Join(dir, name)
		if err := writeArchiveEntry(archive, file, name, e, writer); err != nil {
			return err
		}
		if e.IsDir() && slices.Contains(except, file) {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return err
	}

	return archive.Close()
}

func writeArchiveEntry(archive *tar.Writer, file, name string, e fs.DirEntry, writer *fileOwner) error {
	info, err := e.Info()
	link := ""
	if err == nil && e.Type() == fs.ModeSymlink {
		link, err = os.Readlink(file)
	}
	if err != nil {
		return err
	}

	header, err := tar.FileInfoHeader(info, link)
	if err != nil {
		return err
	}

	header.Name = name
	if writer != nil && header.Uid == os.Geteuid() {
		header.Uid, header.Gid = writer.uid, writer.gid
		header.Uname, header.Gname = "", ""
	}

	if err := archive.WriteHeader(header); err != nil || !e.Type().IsRegular() {
		return err
	}

	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()

	n, err := io.Copy(archive, f)
	hasGrown := errors.Is(err, tar.ErrWriteTooLong)
	hasShrunk := err == nil && n != header.Size
	if hasGrown || hasShrunk {
		return fmt.Errorf("%s changed while it was read: stop the program that writes it", file)
	}

	return err
}

// volumeInCluster returns the name that a volume of the file has in the specs, or "" if none mounts
// it.
func volumeInCluster(specs []appspec.Spec, nameInFile string) string {
	for _, spec := range specs {
		if v, ok := spec.Volume(cmp.Or(spec.Separated.Volumes[nameInFile], nameInFile)); ok {
			return v.Name
		}
	}
	return ""
}
