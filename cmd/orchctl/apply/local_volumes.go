package apply

import (
	"fmt"
	"slices"
	"sync"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/compose"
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
