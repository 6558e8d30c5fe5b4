package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// maxAutoPause is the longest pause after which checkpoint: auto still takes a volume if no migration is due.
const maxAutoPause = 2 * time.Second

// Release is what an apply is about to deploy, as far as that decides its checkpoint.
type Release struct {
	// Modes has the file's backup.checkpoint by volume, which counts instead of the current one.
	Modes map[string]string
	// Methods has the appspec.Backup.Method of each volume in the file, or "" for one without a backup.
	Methods  map[string]string
	Migrates bool
}

// Checkpoint returns the volumes of a project's checkpoint before a migration, given Release.Modes.
func Checkpoint(v *fsm.State, project string, modes map[string]string) CheckpointPlan {
	return CheckpointBefore(v, project, Release{Modes: modes, Migrates: true})
}

// CheckpointBefore returns the volumes of a project's checkpoint before a release.
func CheckpointBefore(v *fsm.State, project string, release Release) CheckpointPlan {
	p := CheckpointPlan{Volumes: []string{}, SlowPauses: map[string]appspec.Duration{}}
	if v.IsPreview(project) {
		return p
	}

	c := checkpointChoice{v, project, release}
	for _, name := range c.volumesWithData() {
		if c.mode(name) == appspec.CheckpointOff {
			p.Off = append(p.Off, name)
			continue
		}
		if obstacle := cmp.Or(c.obstacle(name), c.downtimeObstacle(name)); obstacle != "" {
			p.Skipped = append(p.Skipped, SkippedVolume{name, obstacle, c.isRequired(name), c.hasBackup(name)})
			continue
		}

		p.Volumes = append(p.Volumes, name)
		p.Required = p.Required || c.isRequired(name)
		p.Failure = cmp.Or(p.Failure, knownFailure(v, name))
		if pause := lastPause(v, name); pause > maxAutoPause && c.addsDowntime(name) {
			p.SlowPauses[name] = appspec.Duration(pause)
		}
	}

	for _, a := range fsm.AttachedDatabases(v.ProjectServices(project)...) {
		p.Databases = append(p.Databases, a.Database)
	}

	h := v.History(project)
	for _, earlier := range h.Checkpoints {
		if v.CheckpointStatus(h, earlier.ID, v.Stamp) == fsm.CheckpointUploading {
			p.Failure = cmp.Or(p.Failure, earlier.Failure.Reason)
		}
	}

	return p
}

// ContinuedCheckpoint returns the plan of an apply that continues the latest deployment, and keeps that one's
// checkpoint. fresh is the plan of a new checkpoint.
func ContinuedCheckpoint(h fsm.ProjectHistory, fresh CheckpointPlan) CheckpointPlan {
	p := CheckpointPlan{Volumes: []string{}, Continues: h.Latest().Number, Off: fresh.Off, Databases: fresh.Databases}
	taken, _ := h.Checkpoint(h.Latest().Request.Checkpoint)
	for _, skipped := range fresh.Skipped {
		if _, has := taken.Volume(skipped.Name); !has {
			p.Skipped = append(p.Skipped, SkippedVolume{Name: skipped.Name, Reason: skipped.Reason,
				HasBackup: skipped.HasBackup})
		}
	}
	return p
}

// NewBackups returns fsm.BeginCheckpoint.NewBackups for the volumes of a plan.
func NewBackups(v *fsm.State, project string, p CheckpointPlan) (names []string) {
	for _, name := range p.Volumes {
		if v.CheckpointObstacle(project, name) != "" {
			names = append(names, name)
		}
	}
	return names
}

// NextCheckpoint is the checkpoint that a project's next migration would get.
type NextCheckpoint struct {
	Project string `json:"project"`
	// Whole is set if no volume is skipped, no database is attached, and no failure is known.
	Whole bool `json:"whole"`
	CheckpointPlan
}

// NextCheckpoints describes those of the projects that have services, except for previews.
func NextCheckpoints(v *fsm.State, projects []fsm.Project) []NextCheckpoint {
	list := []NextCheckpoint{}
	if v.AtLevel() < fsm.DeploymentLevel {
		return list
	}
	for _, project := range projects {
		if !project.IsPreview() && len(v.ProjectServices(project.Name)) > 0 {
			p := Checkpoint(v, project.Name, nil)
			whole := len(p.Skipped)+len(p.Databases) == 0 && p.Failure == ""
			list = append(list, NextCheckpoint{project.Name, whole, p})
		}
	}
	return list
}

// checkpointChoice decides which volumes a checkpoint gets.
type checkpointChoice struct {
	v       *fsm.State
	project string
	Release
}

// volumesWithData returns the sorted names of the volumes that a project's services have used, except for
// those with scope: node. After 'orchctl down', only the file mounts them.
func (c checkpointChoice) volumesWithData() (names []string) {
	mounted := map[string]bool{}
	for _, sv := range c.v.ProjectServices(c.project) {
		for _, x := range sv.Spec.Volumes {
			mounted[x.Name] = true
			if c.v.ScopeOf(x) == "" && len(c.v.DataLocations(x.Name)) > 0 { // it has no record
				names = append(names, x.Name)
			}
		}
	}

	for _, r := range c.v.Volumes {
		_, hasMode := c.Modes[r.Name()]
		_, hasMethod := c.Methods[r.Name()]
		inFile := (hasMode || hasMethod) && r.Project == c.project
		if (inFile || mounted[r.Name()]) && r.State != fsm.VolumeNew {
			names = append(names, r.Name())
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

func (c checkpointChoice) mode(volume string) string {
	mode, inFile := c.Modes[volume]
	if owner, current, _ := c.v.BackupOwner(volume); owner.Spec.Project == c.project && !inFile {
		return current.Backup.Checkpoint
	}
	return mode
}

func (c checkpointChoice) hasBackup(volume string) bool {
	owner, _, _ := c.v.BackupOwner(volume)
	return owner.Spec.Project == c.project || c.Methods[volume] != ""
}

func (c checkpointChoice) isRequired(volume string) bool {
	return c.mode(volume) == appspec.CheckpointRequired
}

// obstacle returns why neither a volume's current backup nor that of the file gives it a checkpoint, or "".
func (c checkpointChoice) obstacle(volume string) string {
	current := c.v.CheckpointObstacle(c.project, volume)
	method := c.Methods[volume]
	if current == "" || method == "" {
		return current
	}
	if obstacle := c.v.CheckpointCopyObstacle(c.project, volume); obstacle != "" {
		return obstacle
	}
	switch {
	case method == appspec.StandbyDump:
		return "it needs a backup without dump"
	case method == appspec.QuiesceStop && c.isInUse(volume): // until then, its containers would only be paused
		return "its backup has quiesce: stop, and so needs to be applied first"
	}
	return ""
}

func (c checkpointChoice) isInUse(volume string) bool { return !c.v.VolumeIdle(volume) }

// addsDowntime reports whether the copy of a volume holds up containers although no checkpoint: required asks
// for that. A volume that is copied together with a required one costs nothing more.
func (c checkpointChoice) addsDowntime(volume string) bool {
	group, _ := c.v.FileCopyGroup(volume)
	group = append(group, volume)
	return slices.ContainsFunc(group, c.isInUse) && !slices.ContainsFunc(group, c.isRequired)
}

// downtimeObstacle returns why checkpoint: auto leaves out a volume, or "".
func (c checkpointChoice) downtimeObstacle(volume string) string {
	const remedy = "it needs checkpoint: required, because "
	if !c.addsDowntime(volume) {
		return ""
	}
	if _, method := c.v.FileCopyGroup(volume); method == appspec.QuiesceStop {
		return remedy + "its copy stops containers"
	}
	if pause := lastPause(c.v, volume); pause > maxAutoPause && !c.Migrates {
		return fmt.Sprintf("%sits last copy paused containers for %s", remedy, pause.Round(100*time.Millisecond))
	}
	return ""
}

func lastPause(v *fsm.State, volume string) time.Duration {
	b, _ := v.BackupRecord(volume)
	return time.Duration(b.Standby.FreezeMS) * time.Millisecond
}

// knownFailure returns why the copy or the upload of a volume is likely to fail, or "".
func knownFailure(v *fsm.State, volume string) string {
	record, _ := v.Volume(volume)
	_, lost := v.OwnerLoss(record)
	if _, err := v.FileCopySource(volume); err != nil && (lost || record.Missing) {
		return strings.TrimPrefix(err.Error(), fsm.ErrVolumeConflict.Error()+": ")
	}
	b, _ := v.BackupRecord(volume)
	if b.CopyFailure.Count > 0 && b.CopyFailure.Code != fsm.CauseCopyInterrupted {
		return fmt.Sprintf("the last copy of volume %s failed: %s", volume, b.CopyFailure.Reason)
	}
	return b.History.Failure.Reason
}
