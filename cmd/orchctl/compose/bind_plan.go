package compose

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/fsm/appspec"
)

// Binds is what the bind mounts of a file need before its specs can be applied.
type Binds struct {
	// Bundles has the archives that the specs refer to, by digest.
	Bundles map[string][]byte
	// Volumes names the volumes that directories become.
	Volumes []string
	// Imports are the directories that become volumes and have content.
	Imports []LocalDirectory
	// Copies are the directories that are sent although containers can write to them. Volume is the
	// name that each had if it was once a volume.
	Copies []LocalDirectory
	// HostPaths are the paths that a node has to allow.
	HostPaths []HostPath
	// SourceTargets are the mounts that are left out, because the image has their source code.
	SourceTargets []SourceTarget
	// Directory is what the relative sources of mounts are relative to.
	Directory string
	// LostWrites are the mounts whose data are lost.
	LostWrites []LostWrite
	// Refusals are the reasons why the specs must not be applied; see Input.ListRefusals.
	Refusals []error
}

// SourceTarget is a path in the containers of a service, which has the name of its spec.
type SourceTarget struct{ Service, Path string }

// LocalDirectory is a directory on this machine that services mount.
type LocalDirectory struct {
	Name   string // as in the file, such as ./data
	Path   string
	Except []string // subdirectories that are volumes of their own
	Volume string   // before any separation of projects
	At     string   // file, line and key
}

// HostPath is a mount of a node's directory or file.
type HostPath struct {
	Mount appspec.Mount
	At    string // file, line and key
}

// The values of 'as' in the x-orch of a bind mount.
const (
	asVolume = "volume"
	asCopy   = "copy"
)

// bindPlan has the decisions about local directories. They are made for the whole file, because
// services share directories.
type bindPlan struct {
	Binds
	dirs map[string]*plannedDir // by path
	// relative has the paths that the file writes relative to the project (true) or to ~ (false).
	relative map[string]bool
	unsaved  map[string]appspec.UnsavedMounts // by the service's name in the file
}

// plannedDir is a directory beside the Compose file that services mount.
type plannedDir struct {
	path, name string // name is as in the file
	volume     string // its name if it is a volume
	uses       []*bindUse
	chosen     string // by x-orch
	as         string // asVolume or asCopy; empty after an error, or if every image has it
	content    dirContent
	digest     string // once it is packed
}

// bindUse is one service's mount of a plannedDir.
type bindUse struct {
	service  types.ServiceConfig
	at       []string
	target   string
	readOnly bool
	inImage  bool           // it is left out
	files    []appspec.File // its earlier form, if it keeps that
}

// planBinds decides what each mounted local directory becomes, and returns the names of those that
// are volumes.
func (cr *converter) planBinds() (volumes []string) {
	cr.binds = bindPlan{Binds: Binds{Bundles: map[string][]byte{}}, dirs: map[string]*plannedDir{}, relative: map[string]bool{}}
	for n, dir := range cr.lines.directories {
		dir, _ = filepath.Abs(dir) // load has reported an error
		cr.findRelativePaths(n, dir)
	}

	for _, s := range cr.servicesInOrder() {
		for i, v := range s.Volumes {
			if v.Type == types.VolumeTypeBind && !isDriveLetter(v) {
				cr.addBindUse(s, v, []string{"services", s.Name, "volumes", strconv.Itoa(i)})
			}
		}
	}

	for _, p := range slices.Backward(slices.Sorted(maps.Keys(cr.binds.dirs))) { // subdirectories first
		dir := cr.binds.dirs[p]
		cr.decideDirectory(dir)
		if dir.as == asVolume {
			volumes = append(volumes, dir.volume)
		}
	}

	slices.Reverse(cr.binds.Imports)
	cr.binds.Volumes, cr.binds.Directory = volumes, cr.project.WorkingDir
	return volumes
}

// findRelativePaths records the paths that are written relative to dir or to the home
// directory. The parser makes them absolute.
func (cr *converter) findRelativePaths(n *yaml.Node, dir string) {
	for _, child := range n.Content {
		cr.findRelativePaths(child, dir)
	}
	// The parser has already reported the variables that are not set.
	text, _ := template.Substitute(n.Value, func(name string) (string, bool) { return cr.project.Environment[name], true })
	switch source, _, _ := strings.Cut(text, ":"); {
	case strings.HasPrefix(source, "."):
		cr.binds.relative[filepath.Join(dir, source)] = true
	case strings.HasPrefix(source, "~"):
		home, _ := os.UserHomeDir()
		cr.binds.relative[filepath.Join(home, source[1:])] = false
	}
}

// localName returns the name of a path that is the same in every checkout, and whether the path is
// meant to be on this machine rather than on a node.
func (cr *converter) localName(source string) (name string, local bool) {
	rel, inProject := relativeTo(cr.project.WorkingDir, source)
	home, _ := os.UserHomeDir()
	switch toProject, written := cr.binds.relative[source]; {
	case written && !toProject:
		rel, _ = relativeTo(home, source)
		return path.Join("~", rel), true
	case inProject && (written || cr.project.WorkingDir != "/"):
		return strings.TrimSuffix("./"+rel, "/."), true
	case written:
		return rel, true
	}
	return source, false
}

// addBindUse records a bind mount if its source is a local directory.
func (cr *converter) addBindUse(s types.ServiceConfig, v types.ServiceVolumeConfig, at []string) {
	source, target := filepath.Clean(v.Source), containerPath(v.Target)
	name, local := cr.localName(source)
	chosen, running := cr.chosenKind(v, at), cr.runsWithVolume(directoryVolume(name))

	var isDirectory bool
	if info, err := os.Stat(source); err == nil {
		isDirectory = info.IsDir()
	} else {
		isDirectory = chosen == asVolume || !looksLikeFile(source, target)
	}

	earlier := cr.earlierFiles(s, v)
	if isEngineSocket(source) {
		return
	}

	belongsToHost := !local && chosen == "" && earlier == nil
	if !running && (!isDirectory || belongsToHost) {
		return
	}

	dir := cr.plannedDirAt(source, name)
	if chosen != "" && dir.chosen != "" && chosen != dir.chosen {
		cr.addError(fmt.Sprintf("another mount of %s has 'as: %s': give both the same value", name, dir.chosen), append(at, "x-orch")...)
	}

	dir.chosen = cmp.Or(dir.chosen, chosen)
	dir.uses = append(dir.uses, &bindUse{service: s, at: at, target: target, readOnly: v.ReadOnly, files: earlier})

	// A subdirectory remains a volume of its own after the mount that made it one is removed.
	spec, _ := cr.runningSpec(s.Name)
	for _, volume := range spec.Volumes {
		if rel, ok := relativeTo(target, volume.Target); ok && cr.runsWithVolume(directoryVolume(name+"/"+rel)) {
			cr.plannedDirAt(filepath.Join(source, rel), name+"/"+rel)
		}
	}
}

func (cr *converter) plannedDirAt(source, name string) *plannedDir {
	if cr.binds.dirs[source] == nil {
		cr.binds.dirs[source] = &plannedDir{path: source, name: name, volume: directoryVolume(name)}
	}
	return cr.binds.dirs[source]
}

// directoryVolume returns the name of the volume for a directory. The hash keeps it apart from named
// volumes and from similar paths.
func directoryVolume(name string) string { return hashedVolumeName(name, "directory "+name) }

// chosenKind returns the value of 'as' in the x-orch of a bind mount.
func (cr *converter) chosenKind(v types.ServiceVolumeConfig, at []string) string {
	extension := v.Extensions["x-orch"]
	keys, _ := extension.(map[string]any)
	as, _ := keys["as"].(string)
	valid := 0
	if _, given := keys["backup"]; given { // see declareMountBackup
		valid++
	}
	if as == asVolume || as == asCopy {
		valid++
	}
	if extension != nil && (valid == 0 || len(keys) != valid) {
		cr.addError(fmt.Sprintf("expected {as: volume} or {as: copy}, or {backup: {}}, got %v", extension), append(at, "x-orch")...)
		return ""
	}
	return as
}

// runningWithVolumes returns the current specs of the file's services that have volumes.
func (cr *converter) runningWithVolumes() (specs []appspec.Spec) {
	for _, name := range cr.project.ServiceNames() {
		if spec, ok := cr.runningSpec(name); ok && len(spec.Volumes) > 0 {
			specs = append(specs, spec)
		}
	}
	return specs
}

// runningMounts returns the mounts of a volume of the project by the file's running services.
func (cr *converter) runningMounts(name string) (mounts []appspec.Volume) {
	for i := range cr.withVolumes {
		spec := &cr.withVolumes[i]
		inCluster := cmp.Or(spec.Separated.Volumes[name], name)
		if j := slices.IndexFunc(spec.Volumes, func(v appspec.Volume) bool { return v.Name == inCluster }); j >= 0 {
			mounts = append(mounts, spec.Volumes[j])
		}
	}
	return mounts
}

// runsWithVolume reports whether a service of the file already mounts a volume of the project.
func (cr *converter) runsWithVolume(name string) bool { return len(cr.runningMounts(name)) > 0 }

// writesToVolume reports whether a running service can write to the volume.
func (cr *converter) writesToVolume(name string) bool {
	return slices.ContainsFunc(cr.runningMounts(name), func(v appspec.Volume) bool { return !v.ReadOnly })
}

// runsWithCopy reports whether a service already has a copy of the directory.
func (cr *converter) runsWithCopy(dir *plannedDir) bool {
	return slices.ContainsFunc(dir.uses, func(u *bindUse) bool {
		spec, _ := cr.runningSpec(u.service.Name)
		return hasBundleAt(spec, u.target) || slices.ContainsFunc(spec.Files, func(f appspec.File) bool {
			isFileOfEarlierForm := u.files != nil && isInside(u.target, f.Target)
			return f.Target == u.target || isFileOfEarlierForm
		})
	})
}

func hasBundleAt(spec appspec.Spec, target string) bool {
	return slices.ContainsFunc(spec.Bundles, func(b appspec.Bundle) bool { return b.Target == target })
}

// volumesIn returns the subdirectories that are volumes, sorted. Whatever mounts the directory also
// mounts them. Binding a subdirectory of a volume instead would be unsafe, because a container could
// replace it with a link to any path of the node.
func (cr *converter) volumesIn(dir *plannedDir) (paths []string) {
	for p, sub := range cr.binds.dirs {
		if sub.as == asVolume && strings.HasPrefix(p, dir.path) && isInside(dir.path, p) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	return paths
}
