package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// maxRestoredVolumes bounds the volumes of one restore.
	maxRestoredVolumes = 64
	// maxEndedRestores bounds the restores that stay in the state after they have ended.
	maxEndedRestores = 16
)

// BeginRestore asks Node to stage new directories for the volumes. Request is unique for each
// request, so that a repeated command begins no second restore.
type BeginRestore struct {
	Request string           `json:"request" level:"14"`
	Node    string           `json:"node"`
	Volumes []RestoredVolume `json:"volumes"`
	// Automatic and LossIndex are those of VolumeRestore.
	Automatic bool   `json:"automatic,omitempty"`
	LossIndex uint64 `json:"loss_index,omitempty"`
	By        string `json:"by,omitempty"`
	// Rollback is the DataRollback.Index if the restore is a step of that rollback.
	Rollback uint64 `json:"rollback,omitempty" level:"19"`
}

// ReportRestore is the target's confirmation that the new directories are complete and on its disk.
type ReportRestore struct {
	ID   uint64 `json:"id" level:"14"`
	Node string `json:"node"`
	// Damage is that of VolumeRestore. It fails a restore that would replace available data.
	Damage string `json:"damage,omitempty" level:"20"`
}

// FreezeRestore pauses every container that mounts a volume of a restore.
type FreezeRestore struct {
	ID uint64 `json:"id" level:"14"`
}

// FinishRestore switches the owner and epoch of the volumes, and resumes their containers on Node.
type FinishRestore struct {
	ID   uint64 `json:"id" level:"14"`
	Node string `json:"node"`
}

// AbortRestore ends a restore and resumes the paused containers on the data that they had. Node is
// the target if it gives up, and empty if the leader does or a user cancels.
type AbortRestore struct {
	ID     uint64 `json:"id" level:"14"`
	Node   string `json:"node,omitempty"`
	Reason string `json:"reason"`
	By     string `json:"by,omitempty"`
}

// Kind implements Command.
func (BeginRestore) Kind() Kind  { return KindBeginRestore }
func (ReportRestore) Kind() Kind { return KindReportRestore }
func (FreezeRestore) Kind() Kind { return KindFreezeRestore }
func (FinishRestore) Kind() Kind { return KindFinishRestore }
func (AbortRestore) Kind() Kind  { return KindAbortRestore }

func (c BeginRestore) author() string { return c.By }
func (c AbortRestore) author() string { return c.By }

func (c BeginRestore) apply(d *draft) (any, error) {
	if slices.ContainsFunc(d.Restores, func(r VolumeRestore) bool { return r.Request == c.Request }) {
		return nil, nil
	}

	r := VolumeRestore{ID: d.index, Request: c.Request, Node: c.Node, Volumes: slices.Clone(c.Volumes), Phase: RestoreStaging,
		Since: d.Stamp, Automatic: c.Automatic, LossIndex: c.LossIndex}
	if err := c.check(&d.State); err != nil {
		return nil, err
	}
	if err := d.RestoreConflict(r); err != nil {
		return nil, err
	}

	if last, _ := d.LastRestore(r.Volumes[0].Key); last.Phase == RestoreFailed && last.Volumes[0].Epoch == r.Volumes[0].Epoch {
		r.Failures = last.Failures
	}

	for _, v := range r.Volumes {
		record, _ := d.Volume(v.Key)
		if record.Node != "" && !d.nodeUp(record.Node) {
			r.OwnerLost = true
		}
		d.addVolumeEvent("volume-restoring", v.Key, r.Node, fmt.Sprintf("%s from %s", v.Key, v.From.Describe()))
	}

	d.Restores, d.Changed = append(withoutOldRestores(d.Restores), r), d.index
	return nil, nil
}

// withoutOldRestores returns a copy of the list that has room for one more ended restore.
func withoutOldRestores(list []VolumeRestore) (kept []VolumeRestore) {
	surplus := len(list) - len(filter(list, VolumeRestore.Active)) - maxEndedRestores + 1
	for _, r := range list {
		if surplus > 0 && !r.Active() {
			surplus--
			continue
		}
		kept = append(kept, r)
	}
	return kept
}

func (c BeginRestore) check(s *State) error {
	if c.Request == "" || len(c.Request) > MaxReason || len(c.Volumes) == 0 || len(c.Volumes) > maxRestoredVolumes {
		return fmt.Errorf("%w: a restore needs a request ID and 1 to %d volumes", ErrOutOfRange, maxRestoredVolumes)
	}
	if !s.nodeUp(c.Node) {
		return fmt.Errorf("%w: %q", ErrNodeDown, truncate(c.Node))
	}

	for i, v := range c.Volumes {
		err := cmp.Or(checkVolumeKey(v.Key), checkVolumeKey(v.From.Key), s.checkRestoreDuringRollback(c, v.Key),
			s.checkNotRestoring(v.Key))
		if err != nil {
			return err
		}

		record, _ := s.Volume(v.Key)
		standby, readable := s.StandbyOf(v.From.Key)
		outOfOrder := i > 0 && c.Volumes[i-1].Key >= v.Key
		sourceLength := len(v.From.Backup) + len(v.From.Node) + len(v.From.Project) + len(v.From.NameInFile)
		switch {
		case outOfOrder || sourceLength > MaxReason:
			return fmt.Errorf("%w: volume %s is out of order, or its source is invalid", ErrOutOfRange, v.Key)
		case v.From.Backup == "" && (!readable || standby != v.From):
			return fmt.Errorf("%w: the standby copy of %s has been replaced or lost", ErrStale, v.From.Key)
		case record.Moving():
			return fmt.Errorf("%w: volume %s is moving to %s: try again when the move has finished", ErrVolumeConflict, v.Key, record.Move.To)
		case v.From.Dump && keyCovers(v.From.Key, v.Key):
			return fmt.Errorf("%w: %s is a dump, which cannot replace the volume's files: write it to standard output with --stdout, or to a new volume with --as NEW",
				ErrVolumeConflict, v.From.Describe())
		}
	}

	if !c.Automatic {
		return nil
	}

	record, _ := s.Volume(c.Volumes[0].Key)
	if volumes, err := s.AutomaticRestore(record); err != nil || !slices.Equal(volumes, c.Volumes) {
		return fmt.Errorf("%w: that is not the automatic restore of volume %s", ErrStale, record.Key)
	}

	return nil
}

// RestoreConflict returns why the volumes of a restore must not be replaced now, or nil.
func (s *State) RestoreConflict(r VolumeRestore) error {
	for _, v := range r.Volumes {
		record, _ := s.Volume(v.Key)
		if record.Epoch != v.Epoch {
			return fmt.Errorf("%w: volume %s has been created, moved or replaced meanwhile", ErrStale, v.Key)
		}

		if err := s.checkImportScope(v.Key); err != nil {
			return err
		}
		if _, recorded := s.Volume(v.Key); !recorded && len(s.VolumeRows(v.Key)) > 0 {
			return fmt.Errorf("%w: containers use %s as a directory of their own node", ErrVolumeConflict, v.Key)
		}
		if !r.Automatic {
			continue
		}

		loss, lost := s.OwnerLoss(record)
		switch delay, wanted := s.LeaseDelay(v.Key); {
		case !lost || loss.Index != r.LossIndex:
			return fmt.Errorf("%w: node %s is back, or has been", ErrStale, record.Node)
		case !wanted || s.Stamp-loss.Since < delay.Milliseconds():
			return fmt.Errorf("%w: if_lost and restore_after of volume %s do not allow it now", ErrStale, v.Key)
		}
	}

	return nil
}

// activeRestore returns a restore that has not ended. If node is given, it must be the target.
func (d *draft) activeRestore(id uint64, node string) (VolumeRestore, error) {
	r, active := d.ActiveRestore(id)
	wrongTarget := node != "" && r.Node != node
	if !active || wrongTarget {
		return r, fmt.Errorf("%w: restore %d has ended", ErrStale, id)
	}
	return r, nil
}

// setRestorePhase stores r with a new phase, and freezes or releases its volumes accordingly.
func (d *draft) setRestorePhase(r VolumeRestore, phase RestorePhase) {
	r.Phase, r.Since = phase, d.Stamp
	d.Restores, d.Changed = slices.Clone(d.Restores), d.index
	d.Restores[slices.IndexFunc(d.Restores, func(other VolumeRestore) bool { return other.ID == r.ID })] = r
	for _, key := range r.Keys() {
		if record, recorded := d.Volume(key); recorded && record.Restoring != (phase == RestoreFrozen) {
			d.editVolume(key).Restoring = phase == RestoreFrozen
		}
	}
}

func (c ReportRestore) apply(d *draft) (any, error) {
	r, err := d.activeRestore(c.ID, c.Node)
	if err != nil || r.Phase != RestoreStaging {
		return nil, err
	}
	r.Damage = shortenReason(c.Damage, maxDamageText)
	d.setRestorePhase(r, RestoreStaged)
	if r.Damage != "" && d.replacesAvailableData(r) {
		const advice = "; choose a backup with --from ID, or restore into a new volume with --as NEW"
		return AbortRestore{ID: r.ID, Reason: ShortenReason(r.Damage, len(advice)) + advice}.apply(d)
	}
	return nil, nil
}

func (c FreezeRestore) apply(d *draft) (any, error) {
	r, err := d.activeRestore(c.ID, "")
	if err != nil {
		return nil, err
	}
	if r.Phase != RestoreStaged {
		return nil, fmt.Errorf("%w: restore %d is %s", ErrStale, c.ID, r.Phase)
	}
	if err := d.RestoreConflict(r); err != nil {
		return nil, err
	}

	d.setRestorePhase(r, RestoreFrozen)
	for _, key := range r.Keys() {
		for _, row := range d.VolumeRows(key) {
			if row.Desired == Running || row.NextNode != "" {
				d.pause(row, fmt.Sprintf("volume %s is being restored", key))
			}
		}
	}

	return nil, nil
}

func (c FinishRestore) apply(d *draft) (any, error) {
	r, err := d.activeRestore(c.ID, c.Node)
	if err != nil {
		return nil, err
	}
	if err := d.RestoreConflict(r); err != nil {
		return nil, err
	}
	if !d.nodeUp(r.Node) {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, r.Node)
	}
	if !d.RestoreIdle(r) {
		return nil, fmt.Errorf("%w: containers may still write to %s", ErrVolumeConflict, r.Volumes[0].Key)
	}

	for _, v := range r.Volumes {
		d.switchToRestored(r, v)
		if !r.Automatic {
			d.recordRollbackRestore(v.Key)
		}
	}

	if r.Automatic && r.Damage != "" {
		d.addDamageEvent("volume-restored-damaged", r.Volumes[0].Key, r.Node, r.Damage)
	}

	r.Failures = 0
	d.setRestorePhase(r, RestoreDone)
	d.resumeAll()
	return nil, nil
}

// switchToRestored makes the staged directory that of the volume's next epoch.
func (d *draft) switchToRestored(r VolumeRestore, v RestoredVolume) {
	old, recorded := d.Volume(v.Key)
	if !recorded {
		d.addVolume(v.Key, "", VolumeNew)
	}
	if b, _ := d.BackupRecord(v.Key); !b.isSourceOf(v.From) {
		d.keepStandbyCopiesOfLost(old)
	}

	record := d.editVolume(v.Key)
	d.setOwner(record, r.Node, VolumeExpected)
	record.Incoming, record.Replaces = r.Incoming(), old.Epoch
	reason := fmt.Sprintf("%s from %s; the data are %s old", v.Key, v.From.Describe(), v.From.Age(d.Stamp))
	if old.Node != "" && (r.OwnerLost || !d.nodeUp(old.Node)) {
		record.LostEpoch = old.Epoch
		reason += fmt.Sprintf("; later writes are only on %s, which keeps them in .previous", old.Node)
	}
	if v.From.Backup != "" && d.AtLevel() >= ProjectLevel {
		d.recordOrigin(v)
	}
	d.addVolumeEvent("volume-restored", v.Key, r.Node, reason)
}

func (c AbortRestore) apply(d *draft) (any, error) {
	r, err := d.activeRestore(c.ID, c.Node)
	if err != nil {
		return nil, err
	}
	r.Reason, r.Failures = truncate(c.Reason), r.Failures+1
	d.setRestorePhase(r, RestoreFailed)
	for _, key := range r.Keys() {
		d.addVolumeEvent("volume-restore-failed", key, r.Node, key+": "+c.Reason)
	}
	d.resumeAll()
	return nil, nil
}
