package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// maxAutoPause is the longest pause after which a volume still gets a checkpoint with checkpoint: auto.
const maxAutoPause = 2 * time.Second

// CheckpointPlan says which volumes of a project an apply takes a checkpoint of.
type CheckpointPlan struct {
	// ID is set once the checkpoint has begun.
	ID      uint64   `json:"id,omitempty"`
	Volumes []string `json:"volumes"`
	// Skipped are the volumes with data that can have none, except for those with checkpoint: off.
	Skipped []SkippedVolume `json:"skipped,omitempty"`
	// Required is set if one of Volumes has checkpoint: required.
	Required bool `json:"required,omitempty"`
	// Failure is why the project's backups or checkpoints are not being stored, if that is known.
	Failure string `json:"failure,omitempty"`
	// Continues is the interrupted deployment that the apply continues. That one has the checkpoint.
	Continues uint64 `json:"continues,omitempty"`
}

// SkippedVolume is a volume that can have no checkpoint.
type SkippedVolume struct {
	Name     string `json:"name"`
	Reason   string `json:"reason"` // what it needs
	Required bool   `json:"required,omitempty"`
}

// CheckpointInfo describes a checkpoint.
type CheckpointInfo struct {
	ID      uint64               `json:"id"`
	Name    string               `json:"name"` // for 'volume restore --from'
	Status  fsm.CheckpointStatus `json:"status"`
	Volumes []string             `json:"volumes"`
	// At is the time of its oldest data, and Age the time since then.
	At  time.Time    `json:"at,omitzero"`
	Age fsm.Duration `json:"age,omitempty"`
	// Reason is its last failure, unless it is stored.
	Reason string `json:"reason,omitempty"`
}

// Checkpoint returns the volumes of a project's checkpoint. modes has the backup.checkpoint of the file that
// is being applied, by volume, which counts instead of the current one.
func Checkpoint(v *fsm.State, project string, modes map[string]string) CheckpointPlan {
	p := CheckpointPlan{Volumes: []string{}}
	if v.IsPreview(project) {
		return p
	}
	for _, name := range volumesWithData(v, project, modes) {
		mode, inFile := modes[name]
		if owner, current, _ := v.BackupOwner(name); owner.Spec.Project == project && !inFile {
			mode = current.Backup.Checkpoint
		}
		required := mode == fsm.CheckpointRequired
		obstacle := v.CheckpointObstacle(project, name)
		if obstacle == "" && !required {
			obstacle = slowCopyObstacle(v, name)
		}
		switch {
		case mode == fsm.CheckpointOff:
		case obstacle != "":
			p.Skipped = append(p.Skipped, SkippedVolume{name, obstacle, required})
		default:
			p.Volumes, p.Required = append(p.Volumes, name), p.Required || required
			b, _ := v.BackupRecord(name)
			p.Failure = cmp.Or(p.Failure, b.History.Failure.Reason)
		}
	}
	for _, c := range v.History(project).Checkpoints {
		if v.CheckpointStatus(v.History(project), c.ID, v.Stamp) == fsm.CheckpointUploading {
			p.Failure = cmp.Or(p.Failure, c.Failure.Reason)
		}
	}
	return p
}

// volumesWithData returns the sorted names of the volumes that a project's services have used, except for
// those with scope: node. After 'orchctl down', only the file mounts them.
func volumesWithData(v *fsm.State, project string, inFile map[string]string) (names []string) {
	for _, r := range v.Volumes {
		if _, mounted := inFile[r.Name()]; mounted && r.Project == project && r.State != fsm.VolumeNew {
			names = append(names, r.Name())
		}
	}
	for _, sv := range v.ProjectServices(project) {
		for _, x := range sv.Spec.Volumes {
			if record, _ := v.Volume(x.Key(1)); v.ScopeOf(x) != fsm.ScopeNode && record.State != fsm.VolumeNew {
				names = append(names, x.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func slowCopyObstacle(v *fsm.State, volume string) string {
	const remedy = "it needs checkpoint: required, because "
	b, _ := v.BackupRecord(volume)
	if _, method := v.StandbyGroup(volume); method == fsm.QuiesceStop {
		return remedy + "its copy stops containers"
	} else if pause := time.Duration(b.Standby.FreezeMS) * time.Millisecond; pause > maxAutoPause {
		return fmt.Sprintf("%sits last copy paused containers for %s", remedy, pause.Round(100*time.Millisecond))
	}
	return ""
}

// DescribeCheckpoint returns nil for the ID 0.
func DescribeCheckpoint(v *fsm.State, project string, id uint64, now int64) *CheckpointInfo {
	if id == 0 {
		return nil
	}
	h := v.History(project)
	c, _ := h.Checkpoint(id)
	info := &CheckpointInfo{ID: id, Name: fsm.CheckpointName(id), Status: v.CheckpointStatus(h, id, now),
		Volumes: []string{}}
	var at int64
	for _, volume := range c.Volumes {
		info.Volumes, at = append(info.Volumes, volume.Key), min(cmp.Or(at, volume.Copy.At), volume.Copy.At)
	}
	if c.IsCopied() {
		info.At, info.Age = time.UnixMilli(at).UTC(), fsm.Duration(fsm.RestoreSource{At: at}.Age(now))
	}
	if info.Status != fsm.CheckpointStored {
		info.Reason = c.Failure.Reason
	}
	return info
}
