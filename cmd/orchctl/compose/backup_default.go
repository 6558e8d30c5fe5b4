package compose

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// readDefaultBackup reads the backup of the top-level x-orch.
func (cr *converter) readDefaultBackup() {
	keys, _ := cr.project.Extensions["x-orch"].(map[string]any)
	value, given := keys["backup"]
	var n yaml.Node
	if !given || isOff(value) || n.Encode(value) != nil {
		return
	}

	cr.assignLines(&n, "x-orch", "backup")
	for _, key := range []string{"dump", "verify", "service"} {
		if n.Kind == yaml.MappingNode && specfile.MappingValue(&n, key) != nil {
			cr.addError("cannot be a default for all volumes: move it to the x-orch of one volume", "x-orch", "backup", key)
			return
		}
	}

	probe := newSpecDraft(n.Line)
	probe.set(n.Line, "probe", "name")
	probe.set(n.Line, placeholderImage, "image")
	probe.set(n.Line, []appspec.Volume{{Name: "data", Target: "/data"}}, "volumes")
	specfile.AddKey(specfile.MappingValue(probe.root, "volumes").Content[0], "backup", &n)

	spec, faults := specfile.ParseDocument(cr.file, probe.root)
	for _, f := range faults {
		f.Text = strings.Replace(f.Text, "volumes[0]", "x-orch", 1)
		cr.errs = append(cr.errs, f)
	}

	if len(faults) == 0 {
		cr.defaultBackup = spec.Volumes[0].Backup
	}
}

// addDefaultBackup gives a volume of a draft the keys of the project's default that it does not set.
func (cr *converter) addDefaultBackup(volume *yaml.Node, b *declaredBackup) {
	var v appspec.Volume
	if cr.defaultBackup == nil || isOff(b.keys["backup"]) || volume.Decode(&v) != nil { // the spec parser reports the last
		return
	}

	hasDirectoryOnEachNode := v.Scope == appspec.ScopeNode || (v.IfLost == appspec.IfLostBegin && !v.BeginsEmpty())
	switch {
	case hasDirectoryOnEachNode:
		return
	case b.external && v.Backup == nil:
		cr.addNote("the project's default backup does not apply to an external volume: give it its own 'x-orch: {backup: {}}'", b.at[:2]...)
		return
	}

	cr.defaultBackupUsed = true
	var defaults yaml.Node
	_ = defaults.Encode(cr.defaultBackup) // it was decoded from YAML
	cr.assignLines(&defaults, "x-orch", "backup")

	backup := specDraft{volume}.parent(defaults.Line, []string{"backup", ""})
	for i := 0; i+1 < len(defaults.Content); i += 2 {
		key := defaults.Content[i].Value
		isReplacedByDump := key == "quiesce" && specfile.MappingValue(backup, "dump") != nil
		if specfile.MappingValue(backup, key) == nil && !isReplacedByDump {
			specfile.AddKey(backup, key, defaults.Content[i+1])
		}
	}
}

// generatedVolumeBackup returns the project's default for the volumes that are added to a spec later.
// They are copied together with its other volumes, and so take their quiesce.
func (cr *converter) generatedVolumeBackup(spec appspec.Spec) *appspec.Backup {
	if cr.defaultBackup == nil {
		return nil
	}
	backup := *cr.defaultBackup
	for _, v := range spec.Volumes {
		if v.Backup != nil && v.Backup.Method() != appspec.StandbyDump {
			backup.Quiesce = v.Backup.Quiesce
		}
	}
	return &backup
}

// backupPlaces says where a backup key has an effect.
const backupPlaces = "backup belongs in the x-orch of a top-level volume that a service mounts by name, " +
	"in that of a directory's mount in the long form, or for all volumes in the top-level x-orch"

func (cr *converter) noteUnusedBackup(b *declaredBackup) {
	if backup := b.keys["backup"]; backup != nil {
		cr.addNote("ignored, because no active service mounts this volume: "+backupPlaces, append(slices.Clone(b.at), "backup")...)
	}
}

// noteIgnoredBackups reports the backup keys that have had no effect on the specs.
func (cr *converter) noteIgnoredBackups() {
	for _, name := range slices.Sorted(maps.Keys(cr.backups)) {
		if !cr.backups[name].mounted {
			cr.noteUnusedBackup(cr.backups[name])
		}
	}
	if cr.defaultBackup != nil && !cr.defaultBackupUsed && len(cr.anonymous) == 0 {
		cr.addNote("applies to no volume of this file; only a volume for an image's VOLUME would get it", "x-orch", "backup")
	}
	for i, s := range cr.lines.sources {
		for _, document := range s.documents {
			walk(document, nil, func(n *yaml.Node, at []string) {
				if n.Kind == yaml.MappingNode && n.Anchor == "" {
					cr.noteMisplacedBackup(n, at, i >= len(cr.input.Files))
				}
			})
		}
	}
}

// readExtensionRE matches the paths at which x-orch is read, or which only hold YAML anchors.
var readExtensionRE = lazyregexp.New(`^(x-.*|volumes/[^/]+|services/[^/]+(/volumes/\d+)?)/x-orch$|/<</`)

// noteMisplacedBackup reports the keys of a mapping that are meant for backups, where Compose accepts
// anything and nothing reads them.
func (cr *converter) noteMisplacedBackup(n *yaml.Node, at []string, included bool) {
	path := strings.Join(at, "/")
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, text := n.Content[i], ""
		switch {
		case path == "x-orch" && key.Value != "backup" && key.Value != "<<":
			text = "ignored: the top-level x-orch takes only backup"
		case path == "x-orch" && included:
			text = "ignored in an included file: set the default in the file that includes it"
		case key.Value == "backup" && strings.HasSuffix(path, "/x-orch") && !readExtensionRE.MatchString(path),
			key.Value == "x-backup" && len(at) > 0 && n.Content[i+1].Anchor == "":
			text = "ignored: " + backupPlaces
		default:
			continue
		}
		cr.notes = append(cr.notes, note{line: key.Line, key: dottedPath(append(slices.Clone(at), key.Value)),
			text: text})
	}
}
