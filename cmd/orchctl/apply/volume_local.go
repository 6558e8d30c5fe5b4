package apply

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkData warns of data that the services could not read or would start without. It returns the local
// directories to import.
func (a *applier) checkData(file specFile, specs []appspec.Spec, plans []Result) ([]compose.LocalDirectory, error) {
	a.noteLocalEdits(file.binds.Imports, specs, plans)
	a.warnOfPostgresVersions(specs, plans)
	if err := a.checkUnfinishedTakeOver(plans); err != nil {
		return nil, err
	}
	if !a.target().isDisposable() && !a.startEmpty && a.warnOfDockerVolumes(file, specs, plans) {
		if a.canPrompt() {
			if err := a.askToConfirm("Start without Docker's data?"); err != nil {
				return nil, err
			}
		}
	}
	return a.offerImports(file.binds.Imports, specs, plans)
}

// checkUnfinishedTakeOver keeps a plain apply from starting a service on data that Compose may have changed since.
func (a *applier) checkUnfinishedTakeOver(plans []Result) error {
	var filled []string
	for _, p := range plans {
		for _, v := range p.Volumes {
			if p.Base == 0 && v.HasData {
				filled = append(filled, v.Name)
			}
		}
	}
	if a.takeOver || len(filled) == 0 {
		return nil
	}

	existing, err := a.listVolumes()
	i := slices.IndexFunc(existing, func(v api.VolumeInfo) bool {
		return v.TakeOver.IsUnfinished() && slices.Contains(filled, v.Name)
	})
	if i < 0 {
		return err
	}

	return fmt.Errorf("volume %s is from an unfinished take-over of project %s, and lacks what Compose has "+
		"written since: finish that with 'orchctl apply --take-over', or delete the copy with 'orchctl volume rm %[1]s'"+
		"\nif Compose no longer has the data, first save them with 'orchctl volume export %[1]s', and import them afterwards",
		existing[i].Name, existing[i].TakeOver.Project)
}

// warnOfDockerVolumes shows how to import each new volume that the local Docker has, and reports whether
// there is one.
func (a *applier) warnOfDockerVolumes(file specFile, specs []appspec.Spec, plans []Result) bool {
	inDocker := sync.OnceValue(func() []string { return docker.VolumeNames(a.ctx) })
	needsNoConsent := a.yes || (!a.hasTerminal() && !changesRunningService(plans))
	goesOn := !a.dry && needsNoConsent

	// A scoped user can import only into a volume that the project already has.
	afterApply := goesOn || a.projects.userIsScoped()
	var warned []string
	for i, spec := range specs {
		for _, v := range plans[i].Volumes {
			isNew := v.Scope == appspec.ScopeCluster && v.Node == "" && !plans[i].Idle()
			if !isNew || !spec.Source.Compose || slices.Contains(warned, v.Name) {
				continue
			}

			source := findDockerVolume(inDocker(), file, spec, v.Name)
			if source == "" {
				continue
			}

			existing, _ := a.listVolumes() // a volume whose data is lost has no node either
			if !slices.ContainsFunc(existing, func(e api.VolumeInfo) bool { return e.Matches(v.Name) }) {
				a.warnOfData("%s: volume %s starts empty, although the local Docker has volume %s",
					v.Target, v.Name, source)
				a.dataWarnings.WriteString(importAdvice(specs, source, v.Name, afterApply))
				warned = append(warned, v.Name)
			}
		}
	}

	return len(warned) > 0
}

// findDockerVolume returns the name under which Compose has created a volume of the cluster, or "".
func findDockerVolume(inDocker []string, file specFile, spec appspec.Spec, volume string) string {
	mount, _ := spec.Volume(volume)
	for _, o := range file.volumeOrigins {
		if o.Service != spec.NameInFile() || o.Target != mount.Target {
			continue
		}
		if slices.Contains(inDocker, o.Identity) {
			return o.Identity
		}

		// Compose may run the file as another project than the one that the parser was given.
		prefixed := spec.Project + "_" + o.Original
		if o.Created && o.Key == "" && slices.Contains(inDocker, prefixed) {
			return prefixed
		}
	}
	return ""
}

const takeOverAdvice = "If Compose runs the application here, --take-over moves it with all its data."

// importAdvice returns the commands that copy a Docker volume, before the apply or after it. They use the
// names in the cluster and no project, which may not exist yet.
func importAdvice(specs []appspec.Spec, source, volume string, afterApply bool) string {
	const advice = "  To copy its data, stop the Docker containers that use it, and run this %s:\n"
	command := fmt.Sprintf("    docker run --rm -v %s:/v:ro busybox tar -C /v -c . |\n"+
		"      orchctl volume import %s -p ''", source, volume)
	if !afterApply {
		return fmt.Sprintf(advice+"%s\n  %s\n", "before you apply", command, takeOverAdvice)
	}
	var users string
	for _, spec := range specs {
		if _, mounts := spec.Volume(volume); mounts {
			users += spec.Name + " "
		}
	}
	return fmt.Sprintf(advice+"    orchctl stop %s-p ''\n%s --yes\n    orchctl start %[2]s-p ''\n",
		"after the apply (it replaces the content)", users, command)
}

// The search for an edit reads at most this many entries in all, and of one directory.
const (
	maxSearchedEntries     = 2000
	maxEntriesPerDirectory = 500
)

const maxListedEdits = 5

var plainWordRE = regexp.MustCompile(`^[\w./-]+$`)

// noteLocalEdits says that an edit in a directory that has become a volume has no effect, and how to copy it in.
func (a *applier) noteLocalEdits(dirs []compose.LocalDirectory, specs []appspec.Spec, plans []Result) {
	if len(dirs) == 0 || a.target().isDisposable() {
		return
	}

	since := a.lastApplyTime(specs[0].Project)
	for _, dir := range dirs {
		volume := volumeInCluster(specs, dir.Volume)
		if !hasDataInUse(plans, volume) {
			continue
		}

		edited, complete := findEdits(dir, since)
		if len(edited) == 0 && (complete || !allIdle(plans)) {
			continue
		}

		example := "FILE"
		switch len(edited) {
		case 0:
			cli.PrintLine(a.Stderr, "note: %s is a volume, so changes to its local files are not sent", dir.Name)
		case 1:
			example = edited[0]
			cli.PrintLine(a.Stderr, "note: %s/%s has changed, but is not sent, because %[1]s is a volume", dir.Name, example)
		default:
			cli.PrintLine(a.Stderr, "note: %d files in %s have changed, but are not sent, because it is a volume; "+
				"they include %s", len(edited), dir.Name, strings.Join(edited[:min(len(edited), maxListedEdits)], ", "))
		}

		fmt.Fprint(a.Stderr, a.copyAdvice(specs, volume, dir, example))
	}
}

// hasDataInUse reports whether an existing service mounts a volume that has data.
func hasDataInUse(plans []Result, volume string) bool {
	for _, p := range plans {
		for _, v := range p.Volumes {
			if p.Base != 0 && v.Name == volume && v.HasData {
				return true
			}
		}
	}
	return false
}

// lastApplyTime returns when a file last changed a project, or the zero time if the cluster cannot say.
func (a *applier) lastApplyTime(project string) (last time.Time) {
	ctx, cancel := a.requestContext()
	defer cancel()

	deployments, _ := a.client.Deployments(ctx, project)
	for _, d := range deployments {
		if d.Command == fsm.CommandApply && d.At.After(last) {
			last = d.At
		}
	}

	return last
}

// findEdits returns the text files that were modified after since, and whether it has seen all files.
// It searches breadth-first, because configuration is usually near the top.
func findEdits(dir compose.LocalDirectory, since time.Time) (edited []string, complete bool) {
	if since.IsZero() {
		return nil, false
	}

	complete = true
	queue := []string{"."}
	for seen := 0; len(queue) > 0 && seen < maxSearchedEntries; queue = queue[1:] {
		entries := firstEntries(filepath.Join(dir.Path, queue[0]))
		seen += len(entries)
		complete = complete && len(entries) < maxEntriesPerDirectory

		for _, e := range entries {
			name := path.Join(queue[0], e.Name())
			file := filepath.Join(dir.Path, name)
			if e.Name() == ".git" || slices.Contains(dir.Except, file) {
				continue
			}

			if e.IsDir() {
				queue = append(queue, name)
			} else if e.Mode().IsRegular() && e.ModTime().After(since) && isTextFile(file) {
				edited = append(edited, name)
			}
		}
	}

	slices.Sort(edited)
	return edited, complete && len(queue) == 0
}

// firstEntries returns nothing for a directory that the user cannot read, and so has not edited.
func firstEntries(dir string) []fs.FileInfo {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()

	entries, _ := f.Readdir(maxEntriesPerDirectory)
	return entries
}

// isTextFile keeps the advice from copying a local database over the one in use.
func isTextFile(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()

	start, _ := io.ReadAll(io.LimitReader(f, 512))
	return len(start) > 0 && !bytes.Contains(start, []byte{0})
}

// copyAdvice returns the lines that say how a file of dir gets into its volume.
func (a *applier) copyAdvice(specs []appspec.Spec, volume string, dir compose.LocalDirectory, name string) string {
	for _, spec := range specs {
		v, mounted := spec.Volume(volume)
		if !mounted || v.ReadOnly || spec.RunOnce {
			continue
		}

		command := []string{"orchctl exec -i -p", spec.Project}
		if a.connectionFlags != nil {
			command = append(command, a.connectionFlags()...)
		}
		inService := strings.Join(append(command, spec.NameInFile(), "--"), " ")
		target := path.Join(v.Target, name)
		source := shortPath(filepath.Join(dir.Path, name))

		advice := "  If that is your edit, overwrite the file in the volume:\n"
		if path.Dir(name) != "." {
			advice += fmt.Sprintf("    %s mkdir -p %s < /dev/null\n", inService, quotePath(path.Dir(target)))
		}

		return advice + fmt.Sprintf("    %s tee %s < %s > /dev/null\n", inService, quotePath(target), quotePath(source))
	}

	return "  To copy a file in with 'orchctl exec', a running service has to mount it without ':ro'.\n"
}

// shortPath makes a path relative if it is below the working directory.
func shortPath(file string) string {
	dir, err := os.Getwd()
	if err != nil {
		return file
	}
	return strings.TrimPrefix(file, dir+"/")
}

// quotePath returns a path as one word of a shell command, or a placeholder if it cannot be printed.
func quotePath(file string) string {
	if plainWordRE.MatchString(file) {
		return file
	}
	if fsm.PlainText(file) != file || strings.ContainsFunc(file, unicode.IsControl) {
		return "FILE"
	}
	return "'" + strings.ReplaceAll(file, "'", `'\''`) + "'"
}
