package fsm

import (
	"fmt"
	"strings"
)

// KeepsCopy reports whether the standby copy with that ID is set aside, and not overwritten or deleted, once a newer
// one has replaced it.
func (b BackupRecord) KeepsCopy(id uint64) bool { return id != 0 && id < b.KeepBefore }

// KeptCopySuffix ends the name of the directory in .previous that a standby copy is set aside to.
func KeptCopySuffix(id uint64) string { return fmt.Sprintf("standby-%d", id) }

// KeptCopyPlace describes where a standby copy is once it has been set aside.
func KeptCopyPlace(key string, c StandbyCopy) string {
	return fmt.Sprintf(".previous/%s_*_%s in the volume directory of %s", key, KeptCopySuffix(c.ID), c.Node)
}

// keepStandbyCopies protects the present standby copies of a volume from the next ones, which will not have their data.
func (d *draft) keepStandbyCopies(key string) {
	key = d.BackupKey(key)
	if b, _ := d.BackupRecord(key); b.Standby.ID != 0 && d.AtLevel() >= SafeDefaultsLevel {
		d.editBackup(key).KeepBefore = d.index
	}
}

// keepStandbyCopiesOfLost is keepStandbyCopies before a volume gets other data, if its own cannot be reached.
func (d *draft) keepStandbyCopiesOfLost(r VolumeRecord) {
	if _, lost := d.OwnerLoss(r); lost || r.Missing {
		d.keepStandbyCopies(r.Key)
	}
}

// isSourceOf reports whether a restore reads the last good copy, or the backup that was made of it.
func (b BackupRecord) isSourceOf(from RestoreSource) bool {
	stored := b.History.Newest
	readsItsBackup := from.Backup != "" && strings.HasPrefix(stored.ID, from.Backup) && stored.Copy == b.Standby.ID
	return from.Key == b.Key && (from.Copy == b.Standby.ID || readsItsBackup)
}

// announceKeptCopy tells users where to find the last good copy of b, which has just been replaced or given up.
func (d *draft) announceKeptCopy(b BackupRecord) {
	if b.KeepsCopy(b.Standby.ID) {
		d.addVolumeEvent("standby-kept", b.Key, b.Standby.Node,
			b.Key+": the earlier standby copy goes to "+KeptCopyPlace(b.Key, b.Standby))
	}
}
