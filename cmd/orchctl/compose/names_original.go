package compose

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm"
)

// Names in the cluster allow fewer characters than those of directories and Compose files, so two names can
// have the same result. This file keeps the originals, with which the caller can tell them apart.

// fallbackProject is the project that earlier releases gave to every name of which the conversion leaves nothing.
const fallbackProject = "orch"

// ProjectOrigin says where the name of a project comes from.
type ProjectOrigin struct {
	Name     string
	Original string
	// FromDirectory is set if Original is the name of the project's directory.
	FromDirectory bool
}

// projectOrigin returns the project for the name that a flag, a variable or the file gives, which may be empty.
func projectOrigin(given, dir string) ProjectOrigin {
	base := filepath.Base(dir)
	name := cmp.Or(loader.NormalizeProjectName(given), loader.NormalizeProjectName(base), fallbackProject)
	return ProjectOrigin{Name: name, Original: storableOriginal(cmp.Or(given, base)), FromDirectory: given == ""}
}

// IsExplicit reports whether the user has written the project's own name, and so means that project.
func (o ProjectOrigin) IsExplicit() bool { return !o.FromDirectory && o.Name == o.Original }

// IsFallback reports whether the project has a name that the user has never seen.
func (o ProjectOrigin) IsFallback() bool {
	return o.Name == fallbackProject && loader.NormalizeProjectName(o.Original) == ""
}

// LosesLetters reports whether the conversion has dropped more than punctuation, which makes a collision likely.
func (o ProjectOrigin) LosesLetters() bool {
	isDropped := func(r rune) bool { return r > unicode.MaxASCII }
	return strings.ContainsFunc(o.Original, isDropped) || o.IsFallback()
}

// String describes the original for a message.
func (o ProjectOrigin) String() string {
	if o.FromDirectory {
		return fmt.Sprintf("the directory %q", o.Original)
	}
	return fmt.Sprintf("the name %q", o.Original)
}

// storableOriginal returns a name in a form that fits into an fsm.OriginalName, and is still unique.
func storableOriginal(name string) string {
	valid := strings.ToValidUTF8(name, "\ufffd")
	if valid == name && len(name) <= fsm.MaxOriginalLength {
		return name
	}
	return fmt.Sprintf("%.50s…%.8x", valid, sha256.Sum256([]byte(name)))
}

// writtenProjectName returns the top-level name of the given files, before interpolation.
func (cr *converter) writtenProjectName() (name string) {
	for _, s := range cr.lines.sources[:len(cr.input.Files)] { // an included file does not name the project
		if m := projectKeyRE.FindSubmatch(s.content); m != nil && s.documents == nil {
			name = string(m[1])
		}
		for _, document := range s.documents {
			if n := cr.lines.child(document, "name"); n != nil && n.ShortTag() != "!!null" {
				name = cmp.Or(n.Value, name)
			}
		}
	}
	return name
}

// givenProjectName returns the name that the command, a variable or the files give the project, or "".
func (cr *converter) givenProjectName() string {
	return cmp.Or(cr.input.ProjectName, cr.variables.all["COMPOSE_PROJECT_NAME"],
		cr.variables.expand(cr.writtenProjectName()))
}

// VolumeOrigin says what one mount of a volume is in the file.
type VolumeOrigin struct {
	Service string // the name in Project.Specs
	Target  string
	// Identity differs between mounts that share no data under Compose. For a volume, it is Docker's name.
	Identity string
	// Original and Key are those of an fsm.OriginalName.
	Original, Key string
	// Created is set for a named volume that is not external.
	Created bool
	// Description is the kind and name in the file, such as "volume app_data".
	Description string
	At          string // file, line and key
}

// volumeOrigins returns the mounts of named volumes, and of directories that are volumes.
func (cr *converter) volumeOrigins() (origins []VolumeOrigin) {
	for _, n := range cr.network {
		for i, v := range n.Volumes {
			o := VolumeOrigin{Service: n.name, Target: containerPath(v.Target)}
			declared, isDeclared := cr.project.Volumes[v.Source]
			dir := cr.binds.dirs[filepath.Clean(v.Source)]
			switch {
			case v.Type == types.VolumeTypeVolume && isDeclared:
				o.Identity, o.Description = declared.Name, "volume "+v.Source
				o.Original = storableOriginal(cr.originalVolumeName(v.Source))
				o.Created = !bool(declared.External)
				if declared.Name != cr.project.Name+"_"+v.Source {
					o.Key = storableOriginal(v.Source)
				}
			case v.Type == types.VolumeTypeBind && dir != nil && dir.as == asVolume:
				o.Identity, o.Description = dir.path, "directory "+dir.name
				o.Original = storableOriginal(dir.name)
			default:
				continue
			}

			o.At = cr.place(n.at("volumes", strconv.Itoa(i))...)
			origins = append(origins, o)
		}
	}
	return origins
}

// originalVolumeName returns the name of a top-level volume without the project's prefix, which the parser adds
// and which changes if the directory is renamed.
func (cr *converter) originalVolumeName(key string) string {
	if name := cr.project.Volumes[key].Name; name != cr.project.Name+"_"+key {
		return name
	}
	return key
}

// checkSkippedNames refuses a service that would replace a running service of an inactive profile.
func (cr *converter) checkSkippedNames() {
	for _, skipped := range cr.project.DisabledServiceNames() {
		name := defaultServiceName(skipped)
		i := slices.IndexFunc(cr.network, func(n *serviceNetwork) bool { return n.name == name && !n.declares("name") })
		if i < 0 || extensionOf(cr.project.DisabledServices[skipped])["name"] != nil {
			continue
		}

		n := cr.network[i]
		hasAlias := func(alias string) bool { return slices.Contains(n.running.Aliases, strings.ToLower(alias)) }
		runsAsSkipped := hasAlias(skipped)
		if skipped == name { // that name needs no alias, unlike the other
			runsAsSkipped = !hasAlias(n.Name) && !strings.EqualFold(n.Name, name)
		}
		if n.running.Name != "" && runsAsSkipped {
			cr.refuseSameName(n, skipped)
		}
	}
}

func (cr *converter) refuseSameName(n *serviceNetwork, other string) {
	cr.addError(fmt.Sprintf("its name in the cluster would be %s, like that of %s; "+
		"rename one, or set x-orch: {name: …}", n.name, cr.place("services", other)), n.at()...)
}
