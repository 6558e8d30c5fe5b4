package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm/appspec"
)

// BeginCheckpoint asks for a checkpoint of a project's volumes, in place of one that is still being copied.
// Request is unique for each request, so that a repeated command begins no second one.
type BeginCheckpoint struct {
	Project string           `json:"project" level:"19"`
	Request string           `json:"request"`
	Volumes []string         `json:"volumes"`
	Timeout appspec.Duration `json:"timeout"`
	By      string           `json:"by,omitempty"`
	// NewBackups are those of Volumes whose files get a backup only with the deployment that follows.
	NewBackups []string `json:"new_backups,omitempty" level:"20"`
}

// CancelCheckpoint ends a checkpoint that was not copied in time, and the copies that only it needs.
type CancelCheckpoint struct {
	Project string `json:"project" level:"19"`
	ID      uint64 `json:"id"`
	Reason  string `json:"reason"`
}

// ReportCheckpoint is a node's report that it has stored its copy of a checkpoint's volume, or has failed to.
type ReportCheckpoint struct {
	Project string `json:"project" level:"19"`
	ID      uint64 `json:"id"`
	Key     string `json:"key"`
	Node    string `json:"node"`
	// Backup is the ID of the snapshot, and Series the BackupHistory.Series in its tags.
	Backup string `json:"backup,omitempty"`
	Series uint64 `json:"series,omitempty"`
	// Error is why nothing was stored, and Failures the new BackupFailure.Count. Lost means that the node no
	// longer has the copy.
	Error    string `json:"error,omitempty"`
	Failures int    `json:"failures,omitempty"`
	Lost     bool   `json:"lost,omitempty"`
}

// LoseCheckpoint is a node's report that the repository no longer has the snapshot of a checkpoint's volume.
type LoseCheckpoint struct {
	Project string `json:"project" level:"20"`
	ID      uint64 `json:"id"`
	Key     string `json:"key"`
	Node    string `json:"node"`
}

// Kind implements Command.
func (LoseCheckpoint) Kind() Kind   { return KindLoseCheckpoint }
func (BeginCheckpoint) Kind() Kind  { return KindBeginCheckpoint }
func (CancelCheckpoint) Kind() Kind { return KindCancelCheckpoint }
func (ReportCheckpoint) Kind() Kind { return KindReportCheckpoint }

func (c BeginCheckpoint) author() string { return c.By }

func (c BeginCheckpoint) apply(d *draft) (any, error) {
	if c.Request == "" || len(c.Request) > MaxReason || len(c.Volumes) == 0 || c.Timeout <= 0 {
		return nil, fmt.Errorf("%w: a checkpoint needs a request ID, a volume and a timeout", ErrOutOfRange)
	}
	repeats := func(old Checkpoint) bool { return old.Request == c.Request }
	if slices.ContainsFunc(d.History(c.Project).Checkpoints, repeats) {
		return nil, nil
	}
	err := cmp.Or(d.CheckNoDataRollback(c.Project), d.checkCheckpoint(c.Project, c.Volumes, c.NewBackups))
	if err != nil {
		return nil, err
	}
	d.beginCheckpoint(c.Project, Checkpoint{Request: c.Request}, c.Volumes, time.Duration(c.Timeout))
	return nil, nil
}

// beginCheckpoint adds c, and drops the checkpoints that are useless or too many. Nodes delete the snapshots
// of a dropped one, unless it has BeforeRestore.
func (d *draft) beginCheckpoint(project string, c Checkpoint, volumes []string, timeout time.Duration) {
	d.cancelCheckpoint(project, "another checkpoint began")

	c.ID = d.index
	c.At = d.Stamp
	c.Deadline = d.Stamp + timeout.Milliseconds()
	c.Repository = d.BackupRepository.ID
	for _, key := range slices.Compact(slices.Sorted(slices.Values(volumes))) {
		c.Volumes = append(c.Volumes, CheckpointVolume{Key: key})
	}

	migrates := slices.ContainsFunc(d.ProjectServices(project), func(sv Service) bool {
		runsBeforeCommand := sv.Task.Phase == Running
		isUnfinishedRun := sv.Spec.RunOnce && len(d.rows(sv.Name)) > 0
		return runsBeforeCommand || isUnfinishedRun
	})

	d.editDeployments(project, func(old *Deployment) {
		if migrates && old.checkpointFit() == awaitsCheckpoint {
			old.markCheckpointUnfit() // half of a migration fits no code
		}
	})

	h := d.editHistory(project)
	d.recordCheckpointPurposes(h)
	kept := filter(h.Checkpoints, func(old Checkpoint) bool {
		return !old.Canceled && d.CheckpointStatus(*h, old.ID, d.Stamp) != CheckpointExpired
	})

	sameKind := func(old Checkpoint) bool { return old.BeforeRestore == c.BeforeRestore }
	if len(filter(kept, sameKind)) >= maxCheckpoints {
		protected := d.protectedCheckpoints(*h)
		oldest := slices.IndexFunc(kept, func(old Checkpoint) bool {
			return sameKind(old) && !slices.Contains(protected, old.ID)
		})
		kept = slices.Delete(kept, oldest, oldest+1)
	}
	h.Checkpoints = append(kept, c)
}

// editCheckpoint returns a writable copy of a checkpoint that exists.
func (d *draft) editCheckpoint(project string, id uint64) *Checkpoint {
	list := d.editHistory(project).Checkpoints
	c := &list[slices.IndexFunc(list, func(c Checkpoint) bool { return c.ID == id })]
	c.Volumes = slices.Clone(c.Volumes)
	return c
}

func (c *Checkpoint) editVolume(key string) *CheckpointVolume {
	return &c.Volumes[slices.IndexFunc(c.Volumes, func(v CheckpointVolume) bool { return v.Key == key })]
}

func (c CancelCheckpoint) apply(d *draft) (any, error) {
	if copying, ok := d.History(c.Project).Copying(); !ok || copying.ID != c.ID {
		return nil, fmt.Errorf("%w: checkpoint %d is not being copied", ErrStale, c.ID)
	}
	d.cancelCheckpoint(c.Project, c.Reason)
	return nil, nil
}

// cancelCheckpoint cancels the checkpoint of a project that is being copied, if there is one.
func (d *draft) cancelCheckpoint(project, reason string) {
	copying, ok := d.History(project).Copying()
	if !ok {
		return
	}
	c := d.editCheckpoint(project, copying.ID)
	c.Canceled, c.Failure.Reason = true, truncate(reason)
	for _, v := range copying.Volumes {
		if b, _ := d.BackupRecord(v.Key); b.Run.ForCheckpoint {
			d.interruptStandby(b.Run, reason)
		}
	}
}

// recordCheckpointCopy gives a volume's new standby copy to the checkpoint that was waiting when it began.
func (d *draft) recordCheckpointCopy(key string, standby StandbyCopy) {
	if project, c, awaits := d.AwaitingCheckpoint(key); awaits && standby.ID > c.ID && !standby.Dump {
		d.editCheckpoint(project, c.ID).editVolume(key).Copy = standby
	}
}

// recordCheckpointFailure counts a failed copy against the checkpoint that was waiting for it.
func (d *draft) recordCheckpointFailure(records []BackupRecord, reason string) {
	for _, b := range records {
		if project, c, awaits := d.AwaitingCheckpoint(b.Key); awaits && b.Run.ID > c.ID {
			failure := BackupFailure{At: d.Stamp, Count: c.Failure.Count + 1, Reason: truncate(reason)}
			d.editCheckpoint(project, c.ID).Failure = failure
			return
		}
	}
}

func (r ReportCheckpoint) apply(d *draft) (any, error) {
	old, _ := d.History(r.Project).Checkpoint(r.ID)
	v, listed := old.Volume(r.Key)
	settled := v.Backup != "" || v.Lost
	repeatsFailure := r.Error != "" && !r.Lost && r.Failures <= old.Failure.Count
	switch {
	case !listed || v.Copy.ID == 0 || v.Copy.Node != r.Node:
		return nil, fmt.Errorf("%w: node %s has no copy for checkpoint %d", ErrStale, r.Node, r.ID)
	case settled || repeatsFailure:
		return nil, nil
	case r.Error != "":
		c := d.editCheckpoint(r.Project, r.ID)
		c.Failure = BackupFailure{At: d.Stamp, Count: max(r.Failures, old.Failure.Count), Reason: truncate(r.Error)}
		c.editVolume(r.Key).Lost = r.Lost
	case r.Backup == "" || len(r.Backup) > maxResticID || r.Series == 0:
		return nil, fmt.Errorf("%w: a stored checkpoint needs an ID and a series", ErrOutOfRange)
	default:
		d.editCheckpoint(r.Project, r.ID).editVolume(r.Key).Backup = r.Backup
		if b, recorded := d.BackupRecord(r.Key); recorded && b.History.Series == 0 {
			d.editBackup(r.Key).History.Series = r.Series
		}
	}

	return nil, nil
}

func (r LoseCheckpoint) apply(d *draft) (any, error) {
	h := d.History(r.Project)
	old, _ := h.Checkpoint(r.ID)
	v, _ := old.Volume(r.Key)
	if v.Lost {
		return nil, nil
	}
	// A rollback may have restored that volume already, and must then go on with the others.
	if v.Backup == "" || h.Needs(r.ID) {
		return nil, fmt.Errorf("%w: checkpoint %d is not stored, or is being restored", ErrStale, r.ID)
	}
	c := d.editCheckpoint(r.Project, r.ID)
	c.editVolume(r.Key).Lost = true
	c.Failure = BackupFailure{At: d.Stamp, Count: old.Failure.Count + 1,
		Reason: fmt.Sprintf("snapshot %s of volume %s was deleted from the repository", v.Backup, v.Key)}
	return nil, nil
}
