package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/agent/storage/volumecopy"
	"orch/agent/storage/volumedir"
	"orch/fsm"
)

// maxCheckYield limits each wait of a check for other copies, so that it ends even if they never do.
const maxCheckYield = time.Second

func checkedCopy(slot *volumedir.StandbySlot) volumecopy.Checked {
	return volumecopy.Checked{Dir: slot.Dir(), StateDir: slot.StateDir()}
}

// checkDueStandby checks one standby copy whose weekly check is due.
func (nv *Volumes) checkDueStandby(ctx context.Context, v *fsm.State) error {
	now := nv.clock.Now()
	return nv.checkNextStandby(ctx, v, func(b fsm.BackupRecord) bool {
		return b.Check.Requested == 0 && b.IsCheckDue(now)
	})
}

// checkRequestedStandby has a loop of its own, so that a user does not wait for a weekly check.
func (nv *Volumes) checkRequestedStandby(ctx context.Context, v *fsm.State) error {
	return nv.checkNextStandby(ctx, v, func(b fsm.BackupRecord) bool { return b.Check.Requested != 0 })
}

func (nv *Volumes) checkNextStandby(ctx context.Context, v *fsm.State, wanted func(fsm.BackupRecord) bool) error {
	var due []fsm.BackupRecord
	for _, b := range v.Backups {
		if b.Standby.Node == nv.Store.Node && !b.Standby.Missing && wanted(b) {
			due = append(due, b)
		}
	}
	if len(due) == 0 || v.AtLevel() < fsm.IntegrityLevel {
		return nil
	}
	b := slices.MinFunc(due, func(a, b fsm.BackupRecord) int { return cmp.Compare(a.Check.At, b.Check.At) })
	err := nv.checkStandby(ctx, v, b)
	if errors.Is(err, fsm.ErrStale) {
		return nil
	}
	return err
}

// checkStandby checks both slots, because the older one is the base of the next copy.
func (nv *Volumes) checkStandby(ctx context.Context, v *fsm.State, b fsm.BackupRecord) error {
	end := fsm.EndStandbyCheck{Key: b.Key, Node: nv.Store.Node, Seen: v.Applied}
	for _, slot := range []int{b.Standby.Slot, 1 - b.Standby.Slot} {
		damage, err := nv.checkSlot(ctx, v.ClusterID, b, slot)
		if ctx.Err() != nil {
			return ctx.Err()
		}

		if damage.Found() {
			report := nv.logDamage(b.Key, slot, damage)
			end.Damage = cmp.Or(end.Damage, report.Reason)
			if err := nv.proposeUntilDecided(ctx, report); err != nil {
				return err
			}
		}

		now, _ := nv.views.Committed().BackupRecord(b.Key)
		switch {
		case errors.Is(err, volumedir.ErrMissing) && slot == now.Standby.Slot:
			return err // observeStandbys reports that, and the next copy is checked
		case errors.Is(err, volumedir.ErrMissing): // it was never filled, or its last copy failed
		case err != nil:
			reason := fmt.Sprintf("%s could not check its standby copy of %s: %v", end.Node, b.Key, err)
			end.Error = fsm.ShortenReason(reason, 0)
		}
	}

	if err := nv.proposeUntilDecided(ctx, end); err != nil {
		return err
	}

	// Otherwise the next pass could find the check still due.
	return nv.waitAtMost(ctx, volumeRequestTimeout, func(v *fsm.State) bool {
		now, _ := v.BackupRecord(b.Key)
		return now.Check.Ended >= end.Seen || now.Standby.Node != end.Node
	})
}

func (nv *Volumes) waitAtMost(ctx context.Context, limit time.Duration, done func(*fsm.State) bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return nv.views.WaitFor(ctx, done)
}

// checkSlot returns volumes.ErrMissing if the slot has no complete copy.
func (nv *Volumes) checkSlot(ctx context.Context, cluster string, b fsm.BackupRecord,
	number int) (volumecopy.Damage, error) {
	slot, err := nv.awaitSlot(ctx, cluster, b.Key, number)
	if err != nil {
		return volumecopy.Damage{}, err
	}

	slot.Release()
	return checkedCopy(slot).Check(ctx, volumecopy.CheckOptions{
		MinFree: nv.Store.Reserve(),
		Yield: func() {
			if b.Check.Requested == 0 { // otherwise a user is waiting
				_ = nv.waitAtMost(ctx, maxCheckYield, nv.hasNoCopyRunning) // it goes on either way
			}
		},
		Hold: func() (release func(), err error) {
			held, err := nv.awaitSlot(ctx, cluster, b.Key, number)
			if err != nil {
				return nil, err
			}
			return held.Release, nil
		},
	})
}

func (nv *Volumes) hasNoCopyRunning(v *fsm.State) bool {
	return !slices.ContainsFunc(v.Backups, func(b fsm.BackupRecord) bool {
		return b.Run.From == nv.Store.Node || b.Run.To == nv.Store.Node
	})
}

// awaitSlot locks a slot for reading, after the copy that is being written to it has ended.
func (nv *Volumes) awaitSlot(ctx context.Context, cluster, key string, number int) (*volumedir.StandbySlot, error) {
	for {
		slot, err := nv.Store.ReadSlot(cluster, key, number)
		if !errors.Is(err, volumedir.ErrBusy) || !backoff.Sleep(ctx, slotRetry) {
			return slot, err
		}
	}
}

// logDamage logs the damaged files, and returns the report for the state, which names only the first.
func (nv *Volumes) logDamage(key string, slot int, damage volumecopy.Damage) fsm.ReportStandbyDamage {
	nv.log.Error("a standby copy is damaged; check this node's disk", "volume", key, "slot", slot,
		"files", damage.Count, "checksums_damaged", damage.List)
	for _, file := range damage.Files {
		nv.log.Warn("damaged file in a standby copy", "volume", key, "slot", slot, "file", file)
	}
	source := fsm.RestoreSource{Key: key, Node: nv.Store.Node}
	reason := fmt.Sprintf("%s is damaged: %s", source.Describe(), damage)
	return fsm.ReportStandbyDamage{Key: key, Node: nv.Store.Node, Slot: slot, Reason: reason}
}

// exportPurpose is why a standby copy is read, which decides whether its damage is repaired at once.
type exportPurpose int

const (
	forRestore exportPurpose = iota
	forVerification
)

// exportChecked writes a copy, or these paths of it, as a tar archive. Damage is always an error. From
// fsm.IntegrityLevel on, that is api.ErrDamagedCopy, and the caller may still use the archive.
func (nv *Volumes) exportChecked(ctx context.Context, held heldStandby, purpose exportPurpose, paths []string,
	w io.Writer) error {
	damage, err := checkedCopy(held.StandbySlot).Export(ctx, w, paths)
	if err != nil || !damage.Found() {
		return err
	}
	report := nv.logDamage(held.key, held.copy.Slot, damage)
	if nv.views.Committed().AtLevel() < fsm.IntegrityLevel {
		// The state cannot record yet that a restore has completed with damage.
		const advice = "; restore a backup with --from ID, or use --as NEW after 'orchctl upgrade --finish'"
		return errors.New(fsm.ShortenReason(report.Reason, len(advice)) + advice)
	}
	report.InRestore = purpose == forRestore
	_ = nv.propose(ctx, report) // if this is lost, the next check finds the damage
	return damageError(report.Reason)
}

// damageError is an api.ErrDamagedCopy whose text names the files.
type damageError string

func (e damageError) Error() string { return string(e) }
func (e damageError) Unwrap() error { return api.ErrDamagedCopy }

// prepareRepairs lets the rounds of a copy repair its slots, if damage was known when it began. Damage
// in the other slot counts too: both are on one disk, and the next backup is made from this one.
func (t *standbyTarget) prepareRepairs(ctx context.Context) error {
	for i, b := range t.records {
		if b.Standby.Node != t.Store.Node || b.UnrepairedDamage() == "" {
			continue
		}
		if err := checkedCopy(t.slots[i]).PrepareRepair(ctx, func() { t.active.Store(true) }); err != nil {
			return fmt.Errorf("repair the standby copy of %s: %w", b.Key, err)
		}
	}
	return nil
}

// impairedStandbys reports the standby copies that are damaged, or could not be checked.
func impairedStandbys(v *fsm.State) (out []api.Impairment) {
	for _, b := range v.Backups {
		impairment := api.Impairment{What: "backup", Subject: b.Key + "/check"}
		switch {
		case b.UnrepairedDamage() != "":
			impairment.Reason = b.UnrepairedDamage()
			impairment.Meaning = fmt.Sprintf("the disk of %s may be failing; %s",
				b.Standby.Node, standbyRepairAdvice(v, b.Key))
		case b.Check.Error != "":
			impairment.Reason = b.Check.Error
			impairment.Meaning = fmt.Sprintf("fix the cause, and try again with 'orchctl volume verify %s'", b.Key)
		default:
			continue
		}
		out = append(out, impairment)
	}
	return out
}

func standbyRepairAdvice(v *fsm.State, key string) string {
	if _, _, declared := v.BackupOwner(key); !declared {
		return "nothing repairs the copy until a service declares a backup of the volume again"
	}
	if _, err := v.StandbySource(key); err != nil {
		return fmt.Sprintf("no new copy can repair it now: %v", err)
	}
	return fmt.Sprintf("no backup is made from the damaged copy; the next copy, or 'orchctl volume backup %s', "+
		"replaces it with the present data; until then, you can restore what you need of it with --as NEW", key)
}
