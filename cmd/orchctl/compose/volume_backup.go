package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"gopkg.in/yaml.v3"

	"orch/fsm"
)

// backupKeys are the keys of a top-level volume's x-orch that are passed to the spec as they are.
var backupKeys = []string{"backup", "restore_after"}

// chooseBackupService returns the service in whose containers the dump and verify commands of a
// top-level volume run. It returns "" if there are none, so that all its services declare the backup.
func (cr *converter) chooseBackupService(volume string) string {
	extension, _ := cr.project.Volumes[volume].Extensions["x-orch"].(map[string]any)
	backup, _ := extension["backup"].(map[string]any)
	at := []string{"volumes", volume, "x-orch", "backup"}
	var users, writers []string
	for _, name := range slices.Sorted(maps.Keys(cr.project.Services)) {
		mounts := cr.project.Services[name].Volumes
		if i := slices.IndexFunc(mounts, func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeVolume && v.Source == volume }); i >= 0 {
			if users = append(users, name); !mounts[i].ReadOnly {
				writers = append(writers, name)
			}
		}
	}
	chosen, given := backup["service"]
	switch {
	case len(users) == 0:
		return ""
	case given && slices.Contains(users, fmt.Sprint(chosen)):
		return fmt.Sprint(chosen)
	case given:
		cr.addError(fmt.Sprintf("expected a service that mounts the volume (%s), got %q", strings.Join(users, ", "), fmt.Sprint(chosen)), append(at, "service")...)
	case backup["dump"] == nil && backup["verify"] == nil:
		return ""
	case len(writers) == 1:
		return writers[0]
	case len(users) > 1:
		cr.addError(fmt.Sprintf("several services mount the volume (%s): add 'service: NAME' for the one that runs dump and verify", strings.Join(users, ", ")), at...)
	}
	return users[0]
}

// convertBackups adds the backup keys of top-level volumes to the volumes of a draft. They keep
// their lines, so that the errors of the spec point to the top-level volume.
func (cr *converter) convertBackups(s types.ServiceConfig, d specDraft) {
	volumes := mappingValue(d.root, "volumes")
	for _, v := range s.Volumes {
		if volumes == nil || v.Type != types.VolumeTypeVolume {
			continue
		}
		i := slices.IndexFunc(volumes.Content, func(n *yaml.Node) bool { return mappingValue(n, "target").Value == containerPath(v.Target) })
		extension, _ := cr.project.Volumes[v.Source].Extensions["x-orch"].(map[string]any)
		if i < 0 || extension == nil {
			continue
		}
		if chosen := cr.backupServices[v.Source]; chosen != "" && chosen != s.Name {
			if extension["if_lost"] == fsm.IfLostRestore { // it belongs with the backup
				removeMappingKey(volumes.Content[i], "if_lost")
			}
			continue
		}
		for _, key := range backupKeys {
			var n yaml.Node
			if extension[key] == nil || n.Encode(extension[key]) != nil {
				continue
			}
			cr.assignLines(&n, "volumes", v.Source, "x-orch", key)
			if n.Kind == yaml.MappingNode {
				removeMappingKey(&n, "service")
			}
			addMappingKey(volumes.Content[i], key, &n)
		}
	}
}
