package compose

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

// backupKeys are the keys of a volume's x-orch that are passed to the spec as they are.
var backupKeys = []string{"backup", "restore_after"}

// declaredBackup is what the x-orch of a top-level volume or of a directory's mount says about backups.
type declaredBackup struct {
	keys map[string]any
	at   []string // of the x-orch
	// service runs dump and verify. It is empty if there are none, so that all services declare the backup.
	service  string
	external bool
	mounted  bool // by the spec of a service
}

// isOff reports whether the value of a backup key turns the project's default off.
func isOff(backup any) bool { return fmt.Sprint(backup) == "false" }

// declareVolumeBackup records the backup keys of a top-level volume, which has that name in specs.
func (cr *converter) declareVolumeBackup(key, name string) {
	var users, writers []string
	for _, service := range slices.Sorted(maps.Keys(cr.project.Services)) {
		mounts := cr.project.Services[service].Volumes
		if i := slices.IndexFunc(mounts, func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeVolume && v.Source == key }); i >= 0 {
			users = append(users, service)
			if !mounts[i].ReadOnly {
				writers = append(writers, service)
			}
		}
	}

	volume := cr.project.Volumes[key]
	b := &declaredBackup{at: []string{"volumes", key, "x-orch"}, external: bool(volume.External)}
	b.keys, _ = volume.Extensions["x-orch"].(map[string]any)

	if len(users) == 0 {
		cr.noteUnusedBackup(b)
	} else if earlier := cr.backups[name]; earlier == nil || earlier.keys["backup"] == nil {
		cr.backups[name] = b
		cr.chooseBackupService(b, users, writers)
	}
}

// declareMountBackups records the backups of bind mounts, once their directories have become volumes.
func (cr *converter) declareMountBackups() {
	for _, s := range cr.servicesInOrder() {
		for i, v := range s.Volumes {
			cr.declareMountBackup(v, []string{"services", s.Name, "volumes", strconv.Itoa(i)})
		}
	}
}

func (cr *converter) declareMountBackup(v types.ServiceVolumeConfig, at []string) {
	keys, _ := v.Extensions["x-orch"].(map[string]any)
	backup, given := keys["backup"]
	b, dir := &declaredBackup{keys: keys, at: append(slices.Clone(at), "x-orch")}, cr.binds.dirs[filepath.Clean(v.Source)]
	switch isVolume := dir != nil && dir.as == asVolume; {
	case !given, !isVolume && isOff(backup), v.Type == types.VolumeTypeVolume: // convertMounts reports the last
	case v.Type != types.VolumeTypeBind:
		cr.addNote("ignored: "+backupPlaces, append(b.at, "backup")...)
	case backup == nil:
		cr.addError(emptyBackup, append(b.at, "backup")...)
	case !isVolume:
		cr.addError("only a volume has backups, and this mount is not one: remove backup, or for a directory with data set 'as: volume'", append(b.at, "backup")...)
	case cr.backups[dir.volume] == nil:
		var users []string
		for _, u := range dir.uses {
			users = append(users, u.service.Name)
		}
		cr.backups[dir.volume] = b
		cr.chooseBackupService(b, users, at[1:2]) // the first service that declares it
	case !reflect.DeepEqual(cr.backups[dir.volume].keys["backup"], backup):
		cr.addError(fmt.Sprintf("another mount of %s has a different backup: declare it only once, or the same way in both", dir.name), append(b.at, "backup")...)
	}
}

const emptyBackup = "has no value: write 'backup: {}' for the defaults, or remove it"

// chooseBackupService sets the service in whose containers the dump and verify commands run.
func (cr *converter) chooseBackupService(b *declaredBackup, users, writers []string) {
	backup, _ := b.keys["backup"].(map[string]any)
	at := append(slices.Clone(b.at), "backup")
	chosen, given := backup["service"]
	switch {
	case given && slices.Contains(users, fmt.Sprint(chosen)):
		b.service = fmt.Sprint(chosen)
	case given:
		cr.addError(fmt.Sprintf("expected a service that mounts the volume (%s), got %q", strings.Join(users, ", "), fmt.Sprint(chosen)), append(at, "service")...)
	case backup["dump"] == nil && backup["verify"] == nil:
	case len(writers) == 1:
		b.service = writers[0]
	case len(users) > 1:
		cr.addError(fmt.Sprintf("several services mount the volume (%s): add 'service: NAME' for the one that runs dump and verify", strings.Join(users, ", ")), at...)
	}
}

// convertBackups adds the declared backups, or else the project's default, to the volumes of a draft.
// The keys keep their lines, so that the errors of the spec point to where they are written.
func (cr *converter) convertBackups(s types.ServiceConfig, d specDraft) {
	for _, volume := range listItems(specfile.MappingValue(d.root, "volumes")) {
		name := specfile.MappingValue(volume, "name")
		if volume.Kind != yaml.MappingNode || name == nil || specfile.MappingValue(volume, "backup") != nil {
			continue
		}

		b := cmp.Or(cr.backups[name.Value], &declaredBackup{})
		b.mounted = true

		if b.service != "" && b.service != s.Name {
			if b.keys["if_lost"] == appspec.IfLostRestore { // it belongs with the backup
				specfile.RemoveKey(volume, "if_lost")
			}
			continue
		}

		for _, key := range backupKeys {
			var n yaml.Node
			hasOwn := specfile.MappingValue(volume, key) != nil
			if b.keys[key] == nil || isOff(b.keys[key]) || hasOwn || n.Encode(b.keys[key]) != nil {
				continue
			}
			cr.assignLines(&n, append(slices.Clone(b.at), key)...)
			if n.Kind == yaml.MappingNode {
				specfile.RemoveKey(&n, "service")
			}
			specfile.AddKey(volume, key, &n)
		}

		cr.addDefaultBackup(volume, b)
	}
}
