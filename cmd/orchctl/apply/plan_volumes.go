package apply

import (
	"io"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// sharedVolumeLines keeps the plans of a file from repeating what they say about volumes.
type sharedVolumeLines struct {
	printed []string
	// backups has the names of volumes, by the description of their backup.
	backups map[string][]string
}

func (p planPrinter) printVolumes() {
	for _, v := range p.Volumes {
		volume, backup := volumeNotes(v)
		if !v.Warning && p.showsNote(volume, "volumes") { // dataRisks has the warning
			p.printVolume(volume)
		}

		if p.shared == nil {
			p.once("backup", backup, "volumes")
		} else if p.showsNote(backup, "volumes") {
			p.shared.backups[v.Backup] = append(p.shared.backups[v.Backup], v.Name)
		}
	}
}

func (p planPrinter) printVolume(line string) {
	if p.shared != nil {
		if p.onlyChangesBackups() || slices.Contains(p.shared.printed, line) {
			return
		}
		p.shared.printed = append(p.shared.printed, line)
	}

	p.detail("volume", line)
}

func (p planPrinter) onlyChangesBackups() bool {
	return !p.startsContainer() && !slices.ContainsFunc(displayChanges(p.Changes), func(c api.Change) bool {
		keys := strings.Split(c.Key, ".")
		return len(keys) < 3 || keys[0] != "volumes" || keys[2] != "backup"
	})
}

// printBackups prints one line for the volumes that are backed up in the same way.
func (s *sharedVolumeLines) printBackups(w io.Writer) {
	for _, text := range slices.Sorted(maps.Keys(s.backups)) {
		volumes := slices.Compact(slices.Sorted(slices.Values(s.backups[text])))
		cli.PrintLine(w, "backup: %s: %s", strings.Join(volumes, ", "), text)
	}
}

func volumeNotes(v api.PlanVolume) (volume, backup string) {
	volume = v.Name + " at " + v.Target
	if v.Scope != "" {
		volume += ", scope " + v.Scope
	}
	if v.Backup != "" {
		backup = v.Name + ": " + v.Backup
	}
	return volume + ": " + v.Note, backup
}
