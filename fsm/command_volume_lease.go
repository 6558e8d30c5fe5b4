package fsm

import (
	"fmt"
	"time"

	"orch/fsm/appspec"
)

// ConfirmLease records that the owner of a volume enforces the delay that the specs ask for. A Delay
// of 0 withdraws the promise. The owner enforces the shorter of the old and the new delay until this
// command is committed.
type ConfirmLease struct {
	Key   string           `json:"key" level:"14"`
	Node  string           `json:"node"`
	Epoch uint64           `json:"epoch"`
	Delay appspec.Duration `json:"delay,omitempty"`
}

// Kind implements Command.
func (ConfirmLease) Kind() Kind { return KindConfirmLease }

func (c ConfirmLease) apply(d *draft) (any, error) {
	r, ok := d.Volume(c.Key)
	if !ok || r.Node != c.Node || r.Epoch != c.Epoch {
		return nil, fmt.Errorf("%w: node %s does not own epoch %d of volume %s", ErrStale, c.Node, c.Epoch, c.Key)
	}
	if wanted := d.WantedLease(c.Key); wanted != time.Duration(c.Delay) {
		return nil, fmt.Errorf("%w: the lease of volume %s is for %s, not %s", ErrStale, c.Key, appspec.FormatDuration(wanted), appspec.FormatDuration(time.Duration(c.Delay)))
	}
	switch {
	case d.ConfirmedLease(c.Key) == time.Duration(c.Delay):
	case c.Delay == 0:
		d.editBackup(c.Key).Lease = VolumeLease{}
	default:
		d.editBackup(c.Key).Lease = VolumeLease{Epoch: c.Epoch, Delay: c.Delay}
	}
	return nil, nil
}
