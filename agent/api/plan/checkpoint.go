package plan

import (
	"cmp"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// CheckpointPlan says which volumes of a project an apply takes a checkpoint of.
type CheckpointPlan struct {
	// ID is set once the checkpoint has begun.
	ID      uint64   `json:"id,omitempty"`
	Volumes []string `json:"volumes"`
	// Skipped are the volumes with data that can have none, except for those with checkpoint: off.
	Skipped []SkippedVolume `json:"skipped,omitempty"`
	// Off are the volumes with data and checkpoint: off, and Databases the attached ones. No checkpoint has them.
	Off       []string `json:"off,omitempty"`
	Databases []string `json:"databases,omitempty"`
	// SlowPauses has the last pause of those of Volumes that checkpoint: auto takes only before a migration.
	SlowPauses map[string]appspec.Duration `json:"slow_pauses,omitempty"`
	// Required is set if one of Volumes has checkpoint: required. Only then does a failure stop an orchctl of 1.0.0.
	Required bool `json:"required,omitempty"`
	// Failure is why the project's backups or checkpoints are not being stored, if that is known.
	Failure string `json:"failure,omitempty"`
	// Continues is the interrupted deployment that the apply continues. That one has the checkpoint.
	Continues uint64 `json:"continues,omitempty"`
}

// NotRestored describes the project's data that the checkpoint lacks, each with the reason.
func (p CheckpointPlan) NotRestored() (list []string) {
	for _, database := range p.Databases {
		name := fsm.CommandArgument(database, "NAME")
		list = append(list, "database "+name+" (it is attached: see 'orchctl postgres restore')")
	}
	for _, volume := range p.Skipped {
		list = append(list, "volume "+volume.Name+" ("+volume.Reason+")")
	}
	for _, volume := range p.Off {
		list = append(list, "volume "+volume+" (it has checkpoint: off)")
	}
	return list
}

// SkippedVolume is a volume that can have no checkpoint.
type SkippedVolume struct {
	Name     string `json:"name"`
	Reason   string `json:"reason"` // what it needs
	Required bool   `json:"required,omitempty"`
	// HasBackup is set if it has a backup, now or in the file, so that its user expects a checkpoint.
	HasBackup bool `json:"has_backup,omitempty"`
}

// CheckpointInfo describes a checkpoint.
type CheckpointInfo struct {
	ID      uint64               `json:"id"`
	Name    string               `json:"name"` // for 'volume restore --from'
	Status  fsm.CheckpointStatus `json:"status"`
	Volumes []string             `json:"volumes"`
	// At is the time of its oldest data, and Age the time since then.
	At  time.Time        `json:"at,omitzero"`
	Age appspec.Duration `json:"age,omitempty"`
	// Reason is its last failure, unless it is stored.
	Reason string `json:"reason,omitempty"`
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
		info.At, info.Age = time.UnixMilli(at).UTC(), appspec.Duration(fsm.RestoreSource{At: at}.Age(now))
	}
	if info.Status != fsm.CheckpointStored {
		info.Reason = c.Failure.Reason
	}

	return info
}

// ListedCheckpoint says what a checkpoint in the list of one volume's backups is worth for the whole project.
type ListedCheckpoint struct {
	Status fsm.CheckpointStatus `json:"status"`
	// MissingVolumes and MissingDatabases are the project's data that it does not restore.
	MissingVolumes   []string `json:"missing_volumes,omitempty"`
	MissingDatabases []string `json:"missing_databases,omitempty"`
}

// ListedCheckpoints describes, by name, the checkpoints of a volume that follow a kept deployment of these projects.
func ListedCheckpoints(v *fsm.State, projects []fsm.Project, key string, now int64) map[string]ListedCheckpoint {
	listed := map[string]ListedCheckpoint{}
	for _, project := range projects {
		h := v.History(project.Name)
		for _, d := range h.Deployments { // the last one before a checkpoint counts
			c, _ := h.Checkpoint(d.NextCheckpoint)
			if _, has := c.Volume(key); !has || d.IsRemoval() {
				continue
			}
			coverage := v.CheckpointCoverage(h.Project, d, c.ID)
			listed[fsm.CheckpointName(c.ID)] = ListedCheckpoint{Status: v.CheckpointStatus(h, c.ID, now),
				MissingVolumes: coverage.Missing, MissingDatabases: coverage.Databases}
		}
	}
	return listed
}
