package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm/appspec"
)

const (
	// maxCheckpoints limits a project's checkpoints. Those with BeforeRestore are counted separately.
	maxCheckpoints = 10
	// CheckpointPrefix begins the names by which users know checkpoints. No ID of a backup begins with it.
	CheckpointPrefix = "cp-"
)

// Checkpoint is a backup of a project's volumes from before a deployment. Each volume gets a standby copy,
// which its node then stores in the repository.
type Checkpoint struct {
	ID      uint64 `json:"id"` // the index of the command that began it
	Request string `json:"request,omitempty"`
	At      int64  `json:"at"` // timestamp of that command, ms
	// Deadline is the time (ms) at which it is canceled unless all volumes have been copied.
	Deadline   int64  `json:"deadline"`
	Repository string `json:"repository"` // the BackupRepository.ID
	// BeforeRestore marks the checkpoint of a rollback with data, which alone has the writes that were set aside.
	BeforeRestore bool               `json:"before_restore,omitempty"`
	Volumes       []CheckpointVolume `json:"volumes"` // by Key
	Canceled      bool               `json:"canceled,omitempty"`
	// BeforeMigration and BeforeNewImage are Migrated and NewImage of its deployment, which may leave the history first.
	BeforeMigration bool `json:"before_migration,omitempty" level:"21"`
	BeforeNewImage  bool `json:"before_new_image,omitempty" level:"21"`
	// Failure counts its copies and uploads that have failed, and says why it was canceled or lost.
	Failure BackupFailure `json:"failure,omitzero"`
}

// CheckpointVolume is one volume of a checkpoint.
type CheckpointVolume struct {
	Key  string      `json:"key"`
	Copy StandbyCopy `json:"copy,omitzero"`
	// Backup is the ID of restic's snapshot. Lost is set if that is gone, or the copy was before it was stored.
	Backup string `json:"backup,omitempty"`
	Lost   bool   `json:"lost,omitempty"`
}

// CheckpointStatus says how far a checkpoint has come, or why it cannot be restored.
type CheckpointStatus string

// The states of a checkpoint.
const (
	CheckpointCopying   CheckpointStatus = "copying"
	CheckpointUploading CheckpointStatus = "uploading"
	CheckpointStored    CheckpointStatus = "stored"
	CheckpointCanceled  CheckpointStatus = "canceled"
	CheckpointLost      CheckpointStatus = "lost"
	CheckpointExpired   CheckpointStatus = "expired"
)

// Usable reports whether the checkpoint is in the repository, or on its way there.
func (c CheckpointStatus) Usable() bool { return c == CheckpointStored || c == CheckpointUploading }

// CheckpointName returns the name of the checkpoint with that ID, such as cp-4711.
func CheckpointName(id uint64) string { return CheckpointPrefix + strconv.FormatUint(id, 10) }

// Retention returns how long the checkpoint is kept.
func (c Checkpoint) Retention() time.Duration {
	if c.BeforeRestore {
		return 30 * 24 * time.Hour
	}
	return 7 * 24 * time.Hour
}

func (c Checkpoint) has(matches func(CheckpointVolume) bool) bool {
	return slices.ContainsFunc(c.Volumes, matches)
}

func (c Checkpoint) isCopying() bool {
	return !c.Canceled && c.has(func(v CheckpointVolume) bool { return v.Copy.ID == 0 })
}

// IsCopied reports whether all volumes have been copied.
func (c Checkpoint) IsCopied() bool { return c.ID != 0 && !c.Canceled && !c.isCopying() }

// Volume returns the checkpoint's entry for a volume.
func (c Checkpoint) Volume(key string) (CheckpointVolume, bool) {
	if i := slices.IndexFunc(c.Volumes, func(v CheckpointVolume) bool { return v.Key == key }); i >= 0 {
		return c.Volumes[i], true
	}
	return CheckpointVolume{}, false
}

// Checkpoint returns the checkpoint with that ID, unless it has been dropped.
func (h ProjectHistory) Checkpoint(id uint64) (Checkpoint, bool) {
	if i := slices.IndexFunc(h.Checkpoints, func(c Checkpoint) bool { return c.ID == id }); i >= 0 {
		return h.Checkpoints[i], true
	}
	return Checkpoint{}, false
}

// Copying returns the checkpoint that waits for a copy. Only the latest can.
func (h ProjectHistory) Copying() (Checkpoint, bool) {
	if n := len(h.Checkpoints); n > 0 && h.Checkpoints[n-1].isCopying() {
		return h.Checkpoints[n-1], true
	}
	return Checkpoint{}, false
}

// Needs reports whether an unfinished rollback may restore a checkpoint. It then does not expire.
func (h ProjectHistory) Needs(id uint64) bool {
	undo, _ := h.Deployment(h.Latest().Undo)
	return h.Rollback.InProgress() && (h.Rollback.Source == id || undo.NextCheckpoint == id)
}

// CheckpointStatus returns the status of a project's checkpoint at a time (ms).
func (s *State) CheckpointStatus(h ProjectHistory, id uint64, now int64) CheckpointStatus {
	c, kept := h.Checkpoint(id)
	lost := c.has(func(v CheckpointVolume) bool {
		holder, member := s.Node(v.Copy.Node)
		hasLeft := holder.Status == NodeLeft && s.AtLevel() >= IntegrityLevel
		removedBeforeUpload := v.Backup == "" && (!member || hasLeft) // its node had the only copy
		return v.Lost || removedBeforeUpload
	})

	pastRetention := now-c.At >= c.Retention().Milliseconds()
	switch {
	case !kept || (pastRetention && !h.Needs(id)):
		return CheckpointExpired
	case c.Canceled:
		return CheckpointCanceled
	case c.isCopying():
		return CheckpointCopying
	case lost || s.BackupRepository == nil || s.BackupRepository.ID != c.Repository:
		return CheckpointLost
	case c.has(func(v CheckpointVolume) bool { return v.Backup == "" }):
		return CheckpointUploading
	}

	return CheckpointStored
}

// AwaitingCheckpoint returns the checkpoint that waits for a copy of a volume.
func (s *State) AwaitingCheckpoint(key string) (project string, c Checkpoint, ok bool) {
	for _, h := range s.Histories {
		copying, _ := h.Copying()
		if v, listed := copying.Volume(key); !listed || v.Copy.ID != 0 {
			continue
		}
		if owner, _, _ := s.BackupOwner(key); owner.Spec.Project == h.Project || s.AtLevel() >= IntegrityLevel {
			return h.Project, copying, true
		}
	}
	return "", Checkpoint{}, false
}

// CopiedOnlyForCheckpoint reports whether a checkpoint waits for the files of a volume whose backup does not copy
// them: it has ended, has yet to be applied, or is a dump.
func (s *State) CopiedOnlyForCheckpoint(key string) bool {
	_, _, awaited := s.AwaitingCheckpoint(key)
	return awaited && s.AtLevel() >= IntegrityLevel && !s.backsUpFiles(key)
}

// HoldsCheckpoint reports whether a node has a copy of a volume that it has yet to store for a checkpoint.
func (s *State) HoldsCheckpoint(node, key string) bool {
	for _, h := range s.Histories {
		for _, c := range h.Checkpoints {
			if v, listed := c.Volume(key); !listed || v.Copy.Node != node || v.Backup != "" {
				continue
			}
			status := s.CheckpointStatus(h, c.ID, s.Stamp)
			if status == CheckpointCopying || status == CheckpointUploading {
				return true
			}
		}
	}
	return false
}

// scheduled returns the ID and the time (ms) of the latest copy that was made for an ordinary backup: c
// itself, unless it was made only for a checkpoint.
func (c StandbyCopy) scheduled() (id uint64, at int64) {
	if c.ScheduledID != 0 {
		return c.ScheduledID, c.ScheduledAt
	}
	return c.ID, c.At
}

// AwaitsUpload reports whether an ordinary backup is to be made of the standby copy. That of a checkpoint
// serves for it if the copy that it replaced was not stored.
func (b BackupRecord) AwaitsUpload() bool {
	id, _ := b.Standby.scheduled()
	return id > b.History.Newest.Copy
}

// CheckpointCoverage compares a checkpoint with the data of a deployment.
type CheckpointCoverage struct {
	// Volumes are those that it restores.
	Volumes []string
	// Missing are the other volumes that hold data, except for those with checkpoint: off, which are Excluded.
	Missing, Excluded []string
	// Databases are the attached ones, which no checkpoint has.
	Databases []string
}

// IsWhole reports whether the checkpoint has all the data that it should.
func (c CheckpointCoverage) IsWhole() bool { return len(c.Missing)+len(c.Databases) == 0 }

// Lacks lists what keeps the checkpoint from being whole, as in "volume db and database shop".
func (c CheckpointCoverage) Lacks() string {
	var parts []string
	if len(c.Missing) > 0 {
		parts = append(parts, "volume "+strings.Join(c.Missing, ", "))
	}
	for _, name := range c.Databases {
		parts = append(parts, "database "+name)
	}
	return strings.Join(parts, " and ")
}

// CheckpointCoverage returns what a checkpoint of a project restores of a deployment's data.
func (s *State) CheckpointCoverage(project string, d Deployment, id uint64) CheckpointCoverage {
	checkpoint, _ := s.History(project).Checkpoint(id)
	mounted := s.deployedVolumes(project, d)
	var volumes []string
	for _, v := range checkpoint.Volumes {
		_, exists := s.Volume(v.Key)
		_, needed := mounted[v.Key]
		// The volume of a removed service may have been deleted with it.
		if exists || needed || s.AtLevel() < IntegrityLevel {
			volumes = append(volumes, v.Key)
		}
	}
	return s.CoverageOf(project, d, volumes)
}

// CoverageOf returns what restoring these volumes leaves out of a deployment's data.
func (s *State) CoverageOf(project string, d Deployment, volumes []string) CheckpointCoverage {
	c := CheckpointCoverage{Volumes: volumes}
	mounted := s.deployedVolumes(project, d)
	for _, name := range without(sortedKeys(mounted), volumes...) {
		record, _ := s.Volume(mounted[name].Key(1))
		switch {
		case s.AtLevel() < IntegrityLevel: // a rollback then takes no volume for dispensable
			c.Missing = append(c.Missing, name)
		case s.hasCheckpointOff(mounted[name]):
			c.Excluded = append(c.Excluded, name)
		case record.State != VolumeNew:
			c.Missing = append(c.Missing, name)
		}
	}
	for _, a := range AttachedDatabases(s.ProjectServices(project)...) {
		c.Databases = append(c.Databases, a.Database)
	}
	return c
}

// hasCheckpointOff looks at a volume's current setting, which a rollback keeps.
func (s *State) hasCheckpointOff(v appspec.Volume) bool {
	if _, current, declared := s.BackupOwner(v.Name); declared {
		v = current
	}
	return v.Backup != nil && v.Backup.Checkpoint == appspec.CheckpointOff
}

// deployedVolumes returns the volumes that a deployment's revisions mount by name, except for those with scope: node.
func (s *State) deployedVolumes(project string, d Deployment) map[string]appspec.Volume {
	volumes := map[string]appspec.Volume{}
	for _, key := range d.RemovedVolumes {
		if record, exists := s.Volume(key); exists {
			volumes[record.Name()] = appspec.Volume{Name: record.Name()}
		}
	}

	for _, entry := range d.Services {
		sv, _ := s.Service(entry.Name)
		r, kept := sv.keptRevision(entry.Revision)
		recorded := entry.Revision == 0 && len(d.RemovedVolumes) > 0
		if !kept && !recorded && s.AtLevel() >= IntegrityLevel && s.hasService(project, entry.Name) {
			r = sv.Newest() // it is all that is known
		}

		for _, v := range r.Spec.Volumes {
			if s.ScopeOf(v) != appspec.ScopeNode {
				volumes[v.Name] = v
			}
		}
	}

	return volumes
}

// volumesWithData returns the keys of the volumes that a whole checkpoint of a revision has.
func (s *State) volumesWithData(sv Service, revision uint64) (keys []string) {
	r, kept := sv.keptRevision(revision)
	if !kept {
		r = sv.Newest()
	}
	for _, v := range r.Spec.Volumes {
		if record, exists := s.Volume(v.Key(1)); exists && record.State != VolumeNew && !s.hasCheckpointOff(v) {
			keys = append(keys, record.Key)
		}
	}
	return keys
}

// hasOtherData reports whether restoring these volumes is less than a rollback that names none.
func (s *State) hasOtherData(project string, d Deployment, volumes []string) bool {
	if !s.CoverageOf(project, d, volumes).IsWhole() {
		return true
	}
	if s.AtLevel() < IntegrityLevel {
		return false
	}
	isLeftOut := func(name string) bool { return !slices.Contains(volumes, name) }
	return slices.ContainsFunc(s.CheckpointCoverage(project, d, d.NextCheckpoint).Volumes, isLeftOut)
}

// CheckpointObstacle returns what a volume lacks to be in a checkpoint of a project, or "". It does not
// look at backup.checkpoint.
func (s *State) CheckpointObstacle(project, volume string) string {
	return cmp.Or(s.ownershipObstacle(project, volume), s.backupObstacle(volume), s.repositoryObstacle())
}

// CheckpointCopyObstacle is CheckpointObstacle for a volume that is copied whatever backup it has now. Below
// IntegrityLevel, none is.
func (s *State) CheckpointCopyObstacle(project, volume string) string {
	if s.AtLevel() < IntegrityLevel {
		return s.CheckpointObstacle(project, volume)
	}
	return cmp.Or(s.ownershipObstacle(project, volume), s.repositoryObstacle())
}

// ownershipObstacle returns why a volume is not one directory that the project alone uses, or "".
func (s *State) ownershipObstacle(project, volume string) string {
	record, recorded := s.Volume(volume)
	isOneDirectory := recorded && record.Name() == volume
	isShared := func(r VolumeRecord) bool { return !slices.Equal(s.VolumeProjects(r.Name()), []string{project}) }

	if s.IsPreview(project) {
		return "previews have no checkpoints"
	}
	if s.AtLevel() < IntegrityLevel {
		if !isOneDirectory {
			return "it needs scope: cluster"
		}
		if slices.ContainsFunc(s.VolumeGroup(volume), isShared) {
			return "another project mounts it, or a volume that is mounted with it"
		}
		return ""
	}

	isReplica := func(r VolumeRecord) bool { return keyCovers(volume, r.Key) && r.Scope() == appspec.ScopeReplica }
	pausesOthers := func(r VolumeRecord) bool { return s.backsUpFiles(r.Key) && isShared(r) }
	switch {
	case slices.ContainsFunc(s.Volumes, isReplica):
		return "it has scope: replica, and its data would need a volume with scope: cluster"
	case !isOneDirectory:
		return "it needs scope: cluster to be applied first"
	case isShared(record):
		return "another project, or a service without one, owns or mounts it"
	case slices.ContainsFunc(s.VolumeGroup(volume), pausesOthers):
		return "it is copied together with a volume that another project, or a service without one, owns or mounts"
	}

	return ""
}

func (s *State) backupObstacle(volume string) string {
	_, v, declared := s.BackupOwner(volume)
	switch {
	case !declared:
		return "it needs a backup that has been applied, such as backup: {every: 1h}"
	case v.Backup.Method() == appspec.StandbyDump:
		return "it needs a backup without dump"
	}
	return ""
}

func (s *State) backsUpFiles(key string) bool {
	_, v, declared := s.BackupOwner(key)
	return declared && v.Backup.Method() != appspec.StandbyDump
}

func (s *State) repositoryObstacle() string {
	switch {
	case s.StoresBackups():
		return ""
	case s.RepositoryReadOnly() && s.AtLevel() >= IntegrityLevel:
		return "nothing is stored in the repository in the rehearsal of a restore, or until a restore has ended"
	}
	return "it needs a repository, which 'orchctl backup init' sets up"
}

// checkCheckpoint refuses a checkpoint of volumes. Those in anyBackup are copied whatever backup they have now.
func (s *State) checkCheckpoint(project string, volumes, anyBackup []string) error {
	if _, exists := s.Project(project); !exists {
		return fmt.Errorf("%w: %.80q", ErrNoSuchProject, project)
	}
	for _, volume := range volumes {
		obstacleOf := s.CheckpointObstacle
		if slices.Contains(anyBackup, volume) {
			obstacleOf = s.CheckpointCopyObstacle
		}
		if obstacle := obstacleOf(project, volume); obstacle != "" {
			return fmt.Errorf("%w: volume %.80s can have no checkpoint: %s", ErrVolumeConflict, volume, obstacle)
		}
	}
	return nil
}

// checkCopiesCanBegin refuses volumes that cannot be copied now for the checkpoint of a rollback.
func (s *State) checkCopiesCanBegin(project string, volumes []string) error {
	err := s.checkCheckpoint(project, volumes, volumes)
	for _, key := range volumes {
		_, recorded := s.Volume(key)
		removed := !recorded && len(s.VolumeUsers(key)) == 0
		if removed && s.AtLevel() >= IntegrityLevel {
			return fmt.Errorf("%w: volume %s was removed since: bring it back with 'orchctl volume restore %[2]s'",
				ErrVolumeConflict, key)
		}
		_, obstacle := s.FileCopySource(key)
		err = cmp.Or(err, obstacle)
	}
	return err
}
