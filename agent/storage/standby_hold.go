package storage

import (
	"context"
	"errors"
	"fmt"

	"orch/agent/storage/volumedir"
	"orch/fsm"
)

// heldStandby is a last good copy whose slot is locked for reading.
type heldStandby struct {
	*volumedir.StandbySlot
	key  string
	copy fsm.StandbyCopy
}

// holdStandby returns this node's last good copy of a volume. The directory, whose name is the key,
// is neither written to nor deleted until it is released.
func (nv *Volumes) holdStandby(key string) (held heldStandby, err error) {
	for {
		v := nv.views.Committed()
		b, _ := v.BackupRecord(key)
		if b.Standby.Node != nv.Store.Node {
			return held, fmt.Errorf("%w: node %s has no standby copy of %s", fsm.ErrVolumeConflict, nv.Store.Node, key)
		}
		slot, err := nv.Store.ReadStandby(v.ClusterID, key, b.Standby)
		if err == nil {
			return heldStandby{slot, key, b.Standby}, nil
		}
		if now, _ := nv.views.Committed().BackupRecord(key); now.Standby.ID == b.Standby.ID {
			return held, fmt.Errorf("standby copy of %s on %s: %w", key, nv.Store.Node, err)
		}
	}
}

// observeStandbys reports the last good copies that have disappeared from this node, or are back.
func (nv *Volumes) observeStandbys(ctx context.Context, v *fsm.State) error {
	var errs []error
	for _, b := range v.Backups {
		if b.Standby.Node != nv.Store.Node {
			continue
		}
		has, err := nv.Store.HasStandby(v.ClusterID, b.Key, b.Standby)
		if err == nil && has == b.Standby.Missing {
			err = nv.propose(ctx, fsm.ObserveStandby{Key: b.Key, ID: b.Standby.ID, Node: nv.Store.Node, Missing: !has})
		}
		if !errors.Is(err, fsm.ErrStale) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
