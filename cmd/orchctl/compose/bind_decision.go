package compose

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/runner/bundles"
	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// decideDirectory sets what a directory becomes, and reports that.
func (cr *converter) decideDirectory(dir *plannedDir) {
	if len(dir.uses) == 0 {
		dir.as = asVolume
		return
	}

	dir.content = cr.contentOf(dir)
	running := cr.runsWithVolume(dir.volume)
	if !running && dir.chosen == "" && dir.assetBuilder() == "" {
		cr.leaveOutCode(dir)
	}

	first := slices.IndexFunc(dir.uses, func(u *bindUse) bool { return !u.inImage })
	if first < 0 {
		return
	}

	at := dir.uses[first].at
	as, reason := cr.kindOf(dir, running)
	if problem := cr.directoryProblem(dir, as, running); problem != "" {
		cr.addError(problem, at...)
		return
	}

	listed := LocalDirectory{dir.name, dir.path, cr.volumesIn(dir), dir.volume, cr.place(at...)}
	if dir.as = as; as == asCopy {
		for _, u := range dir.uses {
			if !u.inImage {
				cr.refuseDatabase(dir, u)
			}
		}
		if dir.chosen == "" && cr.isWritten(dir) {
			cr.binds.Copies = append(cr.binds.Copies, listed)
		}
		return
	}

	if dir.content.occupied {
		cr.binds.Imports = append(cr.binds.Imports, listed)
	}

	const toCopy = "If containers only read it, append ':ro', or set 'x-orch: {as: copy}' in the long form of the mount"
	switch {
	case dir.chosen != "":
		if running && cr.isProjectRoot(dir) {
			cr.addNote(dir.name+" is a volume, so changes to the code in it are not sent, and a new image does not replace it", at...)
		}
	case running && dir.content.occupied && !dir.content.hasData() && !dir.hasPurpose(purposeData):
		cr.addNote(fmt.Sprintf("%s is already a volume, so its local files are not sent. To send them instead, set 'x-orch: {as: copy}' in the long form of the mount",
			dir.name), at...)
	case running:
	case !dir.content.occupied:
		cr.addNote("a missing or empty directory becomes a volume of the project, so files that you put there later are not sent. "+toCopy, at...)
	case reason == "":
		cr.explain(fmt.Sprintf("%s becomes a volume because containers may keep data in it, so later local changes are not sent. %s", dir.name, toCopy), at...)
	default:
		cr.explain(fmt.Sprintf("%s becomes a volume because %s", dir.name, reason), at...)
	}
}

// kindOf returns asVolume or asCopy. For a volume, reason is the evidence of data, if there is any.
func (cr *converter) kindOf(dir *plannedDir, running bool) (as, reason string) {
	c, writable := dir.content, cr.isWritten(dir)
	isCode := cr.isProjectRoot(dir) && !dir.hasPurpose(purposeData)
	switch {
	case dir.chosen != "":
		return dir.chosen, ""
	case running:
		return asVolume, ""
	case cr.runsWithCopy(dir):
		return asCopy, ""
	case !c.occupied && writable:
		return asVolume, ""
	case dir.assetBuilder() != "":
		return asVolume, dir.assetBuilder() + " builds files in it for other services, so later local changes are not sent"
	case isCode && (c.tooLarge || c.unreadable):
		return asCopy, ""
	case c.stateFile != "" && writable:
		return asVolume, "it has data (" + c.stateFile + ")"
	case c.sqliteFile != "" && writable && !isCode:
		return asVolume, "it has data (" + c.sqliteFile + ")"
	case c.unreadable:
		return asVolume, "it has files of another user"
	case c.tooLarge:
		return asVolume, "it is too large to send with each change"
	case !writable || isCode:
		return asCopy, ""
	case dir.hasPurpose(purposeData):
		return asVolume, "it is mounted as a data directory"
	case dir.hasPurpose(purposeUnknown): // it is writable, so it may get data
		return asVolume, ""
	case dir.isPassedOn() && !dir.hasPurpose(purposeConfig): // one service may write files for another
		return asVolume, ""
	}

	return asCopy, ""
}

// isProjectRoot reports whether a directory holds the Compose file or a program's source code.
func (cr *converter) isProjectRoot(dir *plannedDir) bool {
	_, holdsFile := relativeTo(dir.path, cr.project.WorkingDir)
	return holdsFile || hasProjectFile(dir.path) || slices.ContainsFunc(dir.uses, func(u *bindUse) bool {
		build := cr.buildOf(u.service)
		return build != nil && filepath.Clean(build.Context) == dir.path
	})
}

func (u *bindUse) writes() bool { return !u.readOnly && !u.inImage }

// isWritten reports whether a container can write to a directory, also through a parent that is not
// source code.
func (cr *converter) isWritten(dir *plannedDir) bool {
	for _, other := range cr.binds.dirs {
		if slices.ContainsFunc(other.uses, (*bindUse).writes) && cr.covers(other, dir) {
			return true
		}
	}
	return false
}

// covers reports whether a mount of outer counts as one of dir. That of a project's root counts only for itself.
func (cr *converter) covers(outer, dir *plannedDir) bool {
	return outer == dir || (isInside(outer.path, dir.path) && !cr.isProjectRoot(outer))
}

// isPassedOn reports whether one service can write to a directory that another only reads.
func (dir *plannedDir) isPassedOn() bool {
	return slices.ContainsFunc(dir.uses, (*bindUse).writes) && slices.ContainsFunc(dir.uses, func(u *bindUse) bool { return u.readOnly })
}

// buildCommandRE matches the commands that write dependencies or assets beside the source code.
var buildCommandRE = lazyregexp.New(`\b(npm|yarn|pnpm|bun|composer) (run )?(build|watch|install|ci)\b|\b(webpack|esbuild|tailwindcss|sass|gulp)\b`)

// assetBuilder returns a service that only builds files in a directory that another service mounts,
// or "". With separate copies, the other one would never get those files.
func (dir *plannedDir) assetBuilder() string {
	builds := func(u *bindUse) bool {
		command := strings.Join(slices.Concat(u.service.Entrypoint, u.service.Command), " ")
		steps := strings.Split(strings.ReplaceAll(strings.TrimRight(command, "; \n"), "&&", ";"), ";")
		return !u.readOnly && len(u.service.Ports) == 0 && buildCommandRE.MatchString(steps[len(steps)-1])
	}
	if i := slices.IndexFunc(dir.uses, builds); i >= 0 && slices.ContainsFunc(dir.uses, func(u *bindUse) bool { return !builds(u) }) {
		return dir.uses[i].service.Name
	}
	return ""
}

// hasPurpose reports whether a mount that writes to the directory has that purpose, or any mount if
// none writes.
func (dir *plannedDir) hasPurpose(purpose dirPurpose) bool {
	written := slices.ContainsFunc(dir.uses, (*bindUse).writes)
	return slices.ContainsFunc(dir.uses, func(u *bindUse) bool {
		return (u.writes() || !written) && purposeOf(dir.path, u.target) == purpose
	})
}

// leaveOutCode marks the mounts that put source code over an image that is built with it.
func (cr *converter) leaveOutCode(dir *plannedDir) {
	isRoot := cr.isProjectRoot(dir)
	if !isRoot && (!dir.content.occupied || dir.content.stateFile != "" || dir.content.unreadable) {
		return
	}

	for _, u := range dir.uses {
		purpose := purposeOf(dir.path, u.target)
		mayBeCode := isRoot || (purpose != purposeData && purpose != purposeConfig)
		u.inImage = u.files == nil && mayBeCode && cr.isInImage(u.service, dir.path, u.target)
	}

	// Other services may serve what a program writes to a subdirectory, such as its assets.
	shared := !isRoot && slices.ContainsFunc(dir.uses, func(u *bindUse) bool { return !u.inImage })
	for _, u := range dir.uses {
		u.inImage = u.inImage && (u.readOnly || !shared)
		if u.inImage {
			cr.addNote("left out: the image is built with this source code", u.at...)
			if !u.readOnly {
				cr.addUnsavedSource(dir, u)
			}
			cr.refuseDatabase(dir, u)
		}
	}
}

// needsUpgrade is the error for a mount that needs appspec.ComposeLevel.
const needsUpgrade = "this mount needs a cluster that has finished its upgrade: run 'orchctl upgrade' to see what is missing, then 'orchctl upgrade --finish'"

// mustExist reports whether the copy of a directory is expected to have files.
func (cr *converter) mustExist(dir *plannedDir) bool {
	return dir.chosen != "" || (cr.runsWithCopy(dir) && !cr.runsWithEmptyCopy(dir))
}

// hasBecomeReadOnly reports whether the file only reads a directory whose volume a running service writes to.
func (cr *converter) hasBecomeReadOnly(dir *plannedDir) bool {
	return !cr.isWritten(dir) && cr.writesToVolume(dir.volume)
}

// directoryProblem returns why a directory cannot become a volume or a copy, or "".
func (cr *converter) directoryProblem(dir *plannedDir, as string, running bool) string {
	const toVolume = "set 'x-orch: {as: volume}' in the long form of the mount"
	c := dir.content
	switch {
	case as == asCopy && !slices.ContainsFunc(dir.uses, func(u *bindUse) bool { return u.files == nil && !u.inImage }):
		return ""
	case !cr.upgraded():
		return needsUpgrade
	case as == asCopy && c.missing && cr.mustExist(dir):
		return fmt.Sprintf("directory %s does not exist: restore it, or for an empty volume %s", dir.path, toVolume)
	case as == asCopy && c.tooLarge:
		return fmt.Sprintf("%s %v: put code into the image (COPY in the Dockerfile) and remove the mount; for data, %s", dir.name, bundles.ErrTooLarge, toVolume)
	case running && dir.chosen == "" && c.occupied && cr.hasBecomeReadOnly(dir):
		return fmt.Sprintf("%s is already a volume, and ':ro' does not send its local files: choose with 'x-orch: {as: copy}' or 'x-orch: {as: volume}' in the long form of the mount",
			dir.name)
	case as == asCopy || running || dir.chosen != "":
		return ""
	}

	for _, p := range slices.Sorted(maps.Keys(cr.binds.dirs)) {
		if parent := cr.binds.dirs[p]; isInside(p, dir.path) && cr.runsWithVolume(parent.volume) {
			return fmt.Sprintf("%s is part of %s, which is already a volume, and cannot be mounted on its own: mount %[2]s instead. For a separate volume that hides this part, %s",
				dir.name, parent.name, toVolume)
		}
	}

	return ""
}

// runsWithEmptyCopy reports whether a directory was already missing when it was applied.
func (cr *converter) runsWithEmptyCopy(dir *plannedDir) bool {
	digest := bundles.Digest(bundles.EmptyDirectory())
	return slices.ContainsFunc(dir.uses, func(u *bindUse) bool {
		spec, _ := cr.runningSpec(u.service.Name)
		return slices.ContainsFunc(spec.Bundles, func(b appspec.Bundle) bool { return b.Target == u.target && b.Digest == digest })
	})
}
