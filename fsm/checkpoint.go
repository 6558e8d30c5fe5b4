package fsm

import (
	"slices"
	"strconv"
	"time"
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
