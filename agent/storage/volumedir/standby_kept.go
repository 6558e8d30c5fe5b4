package volumedir

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"orch/fsm"
)

// KeepStandby sets aside this node's earlier copies of a volume that must be neither overwritten nor deleted; see
// fsm.BackupRecord.KeepsCopy. It returns ErrBusy while such a copy is being read.
func (s Store) KeepStandby(cluster string, b fsm.BackupRecord) error {
	if b.KeepBefore == 0 {
		return nil
	}

	return s.withLock(func() (err error) {
		for slot := range standbySlots {
			err = errors.Join(err, s.keepSlot(s.slotPath(cluster, b.Key, slot), b))
		}
		return err
	})
}

func (s Store) keepSlot(path string, b fsm.BackupRecord) error {
	id, err := readStandbyID(path)
	isCurrent := id == b.Standby.ID || id == b.Run.ID
	if err != nil || isCurrent || !b.KeepsCopy(id) {
		return err
	}

	slot, err := lockSlot(path, b.Key, unix.LOCK_EX)
	if err != nil {
		return err
	}
	defer slot.Release()

	if dirExists(slot.Dir()) { // an interrupted attempt may have renamed it
		if err := s.setPathAside(slot.Dir(), b.Key, expiry(fsm.KeptCopySuffix(id))); err != nil {
			return fmt.Errorf("set standby copy %d of %s aside: %w", id, b.Key, err)
		}
	}
	if err := os.RemoveAll(slot.StateDir()); err != nil {
		return err
	}

	return s.invalidate(path, b.KeepBefore)
}
