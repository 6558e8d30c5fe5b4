package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// RequestStandby asks for a new standby copy of a key of BackupKeys, whatever its schedule says.
type RequestStandby struct {
	Key string `json:"key" level:"14"`
	By  string `json:"by,omitempty"`
}

// BeginStandby starts copying the StandbyGroup of a key to a node. Seen is the index of the state
// in which the copy was due.
type BeginStandby struct {
	Key  string `json:"key" level:"14"`
	Seen uint64 `json:"seen"`
	To   string `json:"to"`
	// ForCheckpoint is that of StandbyRun.
	ForCheckpoint bool `json:"for_checkpoint,omitempty" level:"19"`
}

// ReportStandby is the target's progress report. Copied means that the containers can be frozen now.
type ReportStandby struct {
	ID     uint64 `json:"id" level:"14"`
	Node   string `json:"node"`
	Bytes  int64  `json:"bytes,omitempty"`
	Copied bool   `json:"copied,omitempty"`
}

// FreezeStandby starts the last round, which has to end by Deadline (ms). With QuiesceStop it stops
// the containers; with QuiescePause it allows the source to pause them.
type FreezeStandby struct {
	ID       uint64 `json:"id" level:"14"`
	Deadline int64  `json:"deadline"`
}

// ConfirmStandby is the source's confirmation that what it has sent is consistent: nothing could
// write during the last round, or the dump has succeeded. It ends the freeze.
type ConfirmStandby struct {
	ID   uint64 `json:"id" level:"14"`
	Node string `json:"node"`
	// PausedMS is how long the containers were paused. Bytes is the size of a dump.
	PausedMS int64 `json:"paused_ms,omitempty"`
	Bytes    int64 `json:"bytes,omitempty"`
}

// FinishStandby is the target's confirmation that the copies are on its disk. It makes them the
// last good copies. Bytes has their sizes, in the order of their keys.
type FinishStandby struct {
	ID    uint64  `json:"id" level:"14"`
	Node  string  `json:"node"`
	Bytes []int64 `json:"bytes"`
}

// AbortStandby ends a copy and its freeze. The last good copy stays. Node is the source or the
// target if it gives up, and empty if the leader does.
type AbortStandby struct {
	ID     uint64    `json:"id" level:"14"`
	Node   string    `json:"node,omitempty"`
	Reason string    `json:"reason"`
	Code   CauseCode `json:"code,omitempty" level:"19"`
}

// ObserveStandby reports whether a node has the last good copy, whose ID it names.
type ObserveStandby struct {
	Key     string `json:"key" level:"14"`
	ID      uint64 `json:"id"`
	Node    string `json:"node"`
	Missing bool   `json:"missing,omitempty"`
}

// DropStandby gives up the last good copy of a volume that no longer has a backup. Its node then
// deletes it.
type DropStandby struct {
	Key string `json:"key" level:"14"`
	ID  uint64 `json:"id"`
}

// Kind implements Command.
func (RequestStandby) Kind() Kind { return KindRequestStandby }
func (BeginStandby) Kind() Kind   { return KindBeginStandby }
func (ReportStandby) Kind() Kind  { return KindReportStandby }
func (FreezeStandby) Kind() Kind  { return KindFreezeStandby }
func (ConfirmStandby) Kind() Kind { return KindConfirmStandby }
func (FinishStandby) Kind() Kind  { return KindFinishStandby }
func (AbortStandby) Kind() Kind   { return KindAbortStandby }
func (ObserveStandby) Kind() Kind { return KindObserveStandby }
func (DropStandby) Kind() Kind    { return KindDropStandby }

func (c RequestStandby) author() string { return c.By }

// standbySourceOf is like StandbySource, for a key that may be anything.
func (d *draft) standbySourceOf(key string) (string, error) {
	if err := checkVolumeKey(key); err != nil {
		return "", err
	}
	if d.BackupKey(key) != key {
		return "", fmt.Errorf("%w: the replicas of volume %s share one dump", ErrVolumeConflict, d.BackupKey(key))
	}
	return d.StandbySource(key)
}

func (c RequestStandby) apply(d *draft) (any, error) {
	if _, err := d.standbySourceOf(c.Key); err != nil {
		return nil, err
	}
	if b, _ := d.BackupRecord(c.Key); !b.Requested {
		d.editBackup(c.Key).Requested = true
		d.addCausedEvent(Event{Kind: "backup-requested", Volume: c.Key}, CauseRequested, c.Key)
	}
	return nil, nil
}

func (c BeginStandby) apply(d *draft) (any, error) {
	from, err := d.standbySourceOf(c.Key)
	if err != nil {
		return nil, err
	}
	if target, ok := d.Node(c.To); !ok || target.Status.gone() {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, truncate(c.To))
	}
	if _, _, awaited := d.AwaitingCheckpoint(c.Key); c.ForCheckpoint && !awaited {
		return nil, fmt.Errorf("%w: no checkpoint waits for volume %s", ErrStale, c.Key)
	}

	keys, method := d.StandbyGroup(c.Key)
	for _, key := range keys {
		if _, err := d.StandbySource(key); err != nil {
			return nil, err
		}

		b := d.editBackup(key)
		anotherStarted := b.Run.ID != 0 || max(b.Standby.ID, b.FailedID) > c.Seen
		if anotherStarted || (c.ForCheckpoint && b.Requested) {
			return nil, fmt.Errorf("%w: another copy of volume %s has started", ErrStale, key)
		}

		r, _ := d.Volume(key)
		b.Requested = false
		b.Run = StandbyRun{ID: d.index, From: from, To: c.To, Method: method, Epoch: r.Epoch, At: d.Stamp, Phase: StandbyCopying, Since: d.Stamp}
		b.Run.ForCheckpoint = c.ForCheckpoint
		if b.Standby.Node == c.To {
			b.Run.Slot = 1 - b.Standby.Slot
		}
	}

	return nil, nil
}

// activeStandby returns the records of a copy in progress, if accepts agrees.
func (d *draft) activeStandby(id uint64, accepts func(StandbyRun) bool) ([]BackupRecord, error) {
	records := d.StandbyRunOf(id)
	if len(records) == 0 || !accepts(records[0].Run) {
		return nil, fmt.Errorf("%w: copy %d has ended, or is in another phase", ErrStale, id)
	}
	return records, nil
}

func (c ReportStandby) apply(d *draft) (any, error) {
	records, err := d.activeStandby(c.ID, func(run StandbyRun) bool { return run.To == c.Node })
	for _, b := range records {
		if b.Run.Phase != StandbyCopying {
			continue
		}
		run := &d.editBackup(b.Key).Run
		run.Bytes, run.Since = c.Bytes, d.Stamp
		if c.Copied && run.Method != appspec.StandbyDump {
			run.Phase = StandbyCopied
		}
	}
	return nil, err
}

func (c FreezeStandby) apply(d *draft) (any, error) {
	records, err := d.activeStandby(c.ID, func(run StandbyRun) bool { return run.Phase == StandbyCopied })
	if err != nil {
		return nil, err
	}
	if key := d.FrozenSibling(c.ID); key != "" {
		return nil, fmt.Errorf("%w: volume %s of the same service is frozen", ErrVolumeConflict, key)
	}

	for _, old := range records {
		b := d.editBackup(old.Key)
		b.Run.Phase = StandbyFrozen
		b.Run.Since = d.Stamp
		b.Run.At = d.Stamp
		b.Run.Deadline = c.Deadline

		key := old.SourceKey()
		if b.Run.Method == appspec.QuiescePause {
			d.editBackup(key).PausedUntil = c.Deadline
			continue
		}

		purpose := "its backup"
		if b.Run.Of != "" {
			purpose = "a preview"
		}

		d.editVolume(key).StoppedForCopy = true
		for _, row := range d.VolumeRows(key) {
			if err := d.checkReplicaStop(row.Service, row.Number); err != nil {
				return nil, err
			}
			if row.Desired == Running || row.NextNode != "" {
				d.pause(row, "volume "+key+" is copied for "+purpose)
			}
		}
	}

	return nil, nil
}

func (c ConfirmStandby) apply(d *draft) (any, error) {
	records, err := d.activeStandby(c.ID, func(run StandbyRun) bool {
		dumping := run.Method == appspec.StandbyDump && run.Phase == StandbyCopying
		return run.From == c.Node && (run.Phase == StandbyFrozen || dumping)
	})
	if err != nil {
		return nil, err
	}

	for _, old := range records {
		run, key := old.Run, old.SourceKey()
		switch run.Method {
		case appspec.QuiescePause:
			run.FreezeMS, d.editBackup(key).PausedUntil = c.PausedMS, d.Stamp
		case appspec.QuiesceStop:
			if !d.VolumeIdle(key) {
				return nil, fmt.Errorf("%w: containers may still write to %s", ErrVolumeConflict, key)
			}
			run.FreezeMS = d.Stamp - run.At
		}

		run.Phase = StandbySyncing
		run.Since = d.Stamp
		run.Bytes = c.Bytes
		d.editBackup(old.Key).Run = run
	}

	d.restartAfterCopy(records)
	return nil, nil
}

// restartAfterCopy ends a freeze, and resumes the containers that QuiesceStop has stopped.
func (d *draft) restartAfterCopy(records []BackupRecord) {
	for _, b := range records {
		if r, _ := d.Volume(b.SourceKey()); r.StoppedForCopy && b.Run.stopsContainers() {
			d.editVolume(r.Key).StoppedForCopy = false
		}
		d.delayNextPreviewCopy(b.Run)
	}
	d.resumeAll()
}

func (c FinishStandby) apply(d *draft) (any, error) {
	records, err := d.activeStandby(c.ID, func(run StandbyRun) bool { return run.To == c.Node && run.Phase == StandbySyncing })
	if err != nil {
		return nil, err
	}
	if len(c.Bytes) != len(records) {
		return nil, fmt.Errorf("%w: copy %d has %d volumes, not %d", ErrVolumeConflict, c.ID, len(records), len(c.Bytes))
	}
	if records[0].Run.Of != "" {
		d.finishPreviewCopy(records)
		return nil, nil
	}

	for i, old := range records {
		run, b := old.Run, d.editBackup(old.Key)
		b.recordRepair(run)
		b.Standby = StandbyCopy{ID: run.ID, Node: run.To, Epoch: run.Epoch, At: run.At, Bytes: c.Bytes[i], Dump: run.Method == appspec.StandbyDump,
			Slot: run.Slot, FreezeMS: run.FreezeMS}
		d.recordCheckpointCopy(old.Key, b.Standby)
		if run.ForCheckpoint {
			b.Standby.ScheduledID, b.Standby.ScheduledAt = old.Standby.scheduled()
		}
		if run.ForCheckpoint && old.Standby.ID == 0 && d.AtLevel() >= IntegrityLevel {
			// The last copy was dropped when the backup ended, and this one must not resume it.
			b.Standby.ScheduledID, b.Standby.ScheduledAt = old.History.Newest.Copy, old.History.Newest.At
		}

		b.Run = StandbyRun{}
		b.CopyFailure = BackupFailure{}
		b.FailedID = 0
		b.FailedOn = ""

		d.announceKeptCopy(old)
		if old.Standby.Node != run.To || old.FailedID != 0 { // routine copies would displace all other events
			d.addVolumeEvent("standby-copied", old.Key, run.To, old.Key)
		}
	}

	return nil, nil
}

func (c AbortStandby) apply(d *draft) (any, error) {
	records, err := d.activeStandby(c.ID, func(run StandbyRun) bool { return c.Node == "" || c.Node == run.From || c.Node == run.To })
	if err == nil {
		d.abortStandby(records, c.Code, c.Reason)
	}
	return nil, err
}

// abortStandby leaves PausedUntil as it is, because the source may not learn of the end before then.
func (d *draft) abortStandby(records []BackupRecord, code CauseCode, reason string) {
	if len(records) > 0 && records[0].Run.Of != "" {
		d.failPreviewData(d.projectOfKey(records[0].Key), reason)
		return
	}

	d.recordCheckpointFailure(records, reason)
	for _, old := range records {
		b := d.editBackup(old.Key)
		if old.Run.ForCheckpoint {
			b.Run = StandbyRun{}
			continue
		}

		b.Run = StandbyRun{}
		b.FailedID = old.Run.ID
		b.FailedOn = old.Run.To
		b.CopyFailure = BackupFailure{At: d.Stamp, Count: old.CopyFailure.Count + 1}
		b.CopyFailure.Reason, b.CopyFailure.Code = d.storedReason(code, truncate(reason))
		d.addCausedEvent(Event{Kind: "standby-failed", Node: old.Run.To, Volume: old.Key}, code, old.Key+": "+reason)
	}

	d.restartAfterCopy(records)
}

func (d *draft) interruptStandby(run StandbyRun, reason string) {
	d.abortStandby(d.StandbyRunOf(run.ID), CauseCopyInterrupted, reason)
}

// abortSupersededStandbys runs after every command. Whatever moves a volume or replaces its
// directory takes precedence over a copy, and does not have to know of it.
func (d *draft) abortSupersededStandbys() {
	d.abortUnwantedPreviewCopies()
	for _, b := range d.Backups {
		if b.Run.ID == 0 {
			continue
		}

		// A dump has no epoch if its key had no record with an owner, as when it stands for all
		// replicas. There is then no single directory whose replacement would supersede it.
		if b.Run.Method == appspec.StandbyDump && b.Run.Epoch == 0 {
			continue
		}

		key := b.SourceKey()
		r, _ := d.Volume(key)
		switch {
		case r.Epoch != b.Run.Epoch:
			d.interruptStandby(b.Run, "the data of volume "+key+" were replaced during the copy")
		case d.checkNotRestoring(key) != nil: // a new copy would replace the one that is being restored
			d.interruptStandby(b.Run, "volume "+key+" is being restored")
		case r.Moving() && b.Run.Method != appspec.StandbyDump:
			d.interruptStandby(b.Run, "volume "+key+" began to move during the copy")
		}
	}
}

// removeBackups drops the records of a volume that is being removed.
func (d *draft) removeBackups(key string) {
	for _, b := range d.Backups {
		for _, removed := range []string{b.Key, b.Run.Of} {
			if keyCovers(key, removed) && b.Run.ID != 0 {
				d.interruptStandby(b.Run, "volume "+removed+" was removed during the copy")
			}
		}
	}
	d.Backups = filter(d.Backups, func(b BackupRecord) bool { return !keyCovers(key, b.Key) })
}

func (c ObserveStandby) apply(d *draft) (any, error) {
	b, _ := d.BackupRecord(c.Key)
	if c.ID == 0 || b.Standby.ID != c.ID || b.Standby.Node != c.Node {
		return nil, fmt.Errorf("%w: %d is not the last good copy of %q", ErrStale, c.ID, truncate(c.Key))
	}
	if b.Standby.Missing != c.Missing {
		d.editBackup(c.Key).Standby.Missing = c.Missing
		if c.Missing {
			d.addVolumeEvent("standby-missing", c.Key, c.Node, c.Key+": the node does not have its standby copy")
		}
	}
	return nil, nil
}

func (c DropStandby) apply(d *draft) (any, error) {
	b, _ := d.BackupRecord(c.Key)
	holdsCheckpoint := d.AtLevel() >= IntegrityLevel && d.HoldsCheckpoint(b.Standby.Node, c.Key)
	if c.ID == 0 || b.Standby.ID != c.ID || holdsCheckpoint || slices.Contains(d.BackupKeys(), c.Key) {
		return nil, fmt.Errorf("%w: the standby copy of %q", ErrStale, truncate(c.Key))
	}
	d.editBackup(c.Key).Standby = StandbyCopy{}
	d.editBackup(c.Key).forgetChecks()
	d.addVolumeEvent("standby-removed", c.Key, b.Standby.Node, c.Key+" no longer has a backup")
	d.announceKeptCopy(b)
	return nil, nil
}

// RequestStandbyCheck asks for a check of a standby copy outside the schedule.
type RequestStandbyCheck struct {
	Key string `json:"key" level:"20"`
	By  string `json:"by,omitempty"`
}

// ReportStandbyDamage is a node's report that files in one of its slots do not match their checksums.
type ReportStandbyDamage struct {
	Key       string `json:"key" level:"20"`
	Node      string `json:"node"`
	Slot      int    `json:"slot,omitempty"`
	Reason    string `json:"reason"`
	InRestore bool   `json:"in_restore,omitempty"`
}

// EndStandbyCheck records the result of a check. Seen is the index of the state in which it began.
type EndStandbyCheck struct {
	Key    string `json:"key" level:"20"`
	Node   string `json:"node"`
	Seen   uint64 `json:"seen"`
	Damage string `json:"damage,omitempty"`
	Error  string `json:"error,omitempty"`
}

// Kind implements Command.
func (RequestStandbyCheck) Kind() Kind { return KindRequestStandbyCheck }
func (ReportStandbyDamage) Kind() Kind { return KindReportStandbyDamage }
func (EndStandbyCheck) Kind() Kind     { return KindEndStandbyCheck }

func (c RequestStandbyCheck) author() string { return c.By }

func (c RequestStandbyCheck) apply(d *draft) (any, error) {
	if _, readable := d.StandbyOf(c.Key); !readable {
		return nil, fmt.Errorf("%w: volume %.80s has no standby copy on a node that is up", ErrVolumeConflict, c.Key)
	}
	d.editBackup(c.Key).Check.Requested = d.index
	return nil, nil
}

// editStandbyOn returns the writable record of a volume whose standby copy is on that node.
func (d *draft) editStandbyOn(key, node string) (*BackupRecord, error) {
	if b, _ := d.BackupRecord(key); b.Standby.ID == 0 || b.Standby.Node != node {
		return nil, fmt.Errorf("%w: node %.80s has no standby copy of %.80s", ErrStale, node, key)
	}
	return d.editBackup(key), nil
}

func (c ReportStandbyDamage) apply(d *draft) (any, error) {
	b, err := d.editStandbyOn(c.Key, c.Node)
	if err != nil {
		return nil, err
	}
	if c.Slot < 0 || c.Slot >= len(b.Damage) || c.Reason == "" {
		return nil, fmt.Errorf("%w: a report of damage needs slot 0 or 1, and a reason", ErrOutOfRange)
	}
	if c.InRestore && d.AtLevel() >= SafeDefaultsLevel { // the other slot may have the files undamaged
		b.KeepBefore = d.index
	}

	damage := &b.Damage[c.Slot]
	if damage.Index != 0 {
		damage.InRestore = damage.InRestore || c.InRestore
		return nil, nil
	}
	*damage = SlotDamage{Index: d.index, Reason: shortenReason(c.Reason, maxDamageText), InRestore: c.InRestore}
	d.addDamageEvent("standby-damaged", c.Key, c.Node, c.Reason)
	return nil, nil
}

func (d *draft) addDamageEvent(kind, key, node, reason string) {
	project, _ := d.VolumeOwner(VolumeRecord{Key: key}.Name())
	d.addCausedEvent(Event{Kind: kind, Node: node, Volume: key, Share: project}, CauseOther, reason)
}

func (c EndStandbyCheck) apply(d *draft) (any, error) {
	b, err := d.editStandbyOn(c.Key, c.Node)
	if err != nil {
		return nil, err
	}

	check := &b.Check
	if c.Seen <= check.Ended {
		return nil, fmt.Errorf("%w: a later check of the standby copy of %s has ended", ErrStale, c.Key)
	}

	check.Ended = c.Seen
	check.At = d.Stamp
	check.Damage = cmp.Or(shortenReason(c.Damage, maxDamageText), b.UnrepairedDamage())
	check.Error = truncate(c.Error)
	if check.Failure() == "" {
		check.Passed = d.Stamp
	}
	if c.Seen >= check.Requested {
		check.Requested = 0
	}

	return nil, nil
}
