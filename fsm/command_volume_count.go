package fsm

import (
	"cmp"
	"fmt"
)

// CountVolumes records the counts that Node has synced to the markers of its volumes.
type CountVolumes struct {
	Node    string          `json:"node" level:"20"`
	At      int64           `json:"at"`
	Volumes []CountedVolume `json:"volumes"`
}

// CountedVolume is one entry of CountVolumes.
type CountedVolume struct {
	Key    string `json:"key"`
	Epoch  uint64 `json:"epoch"`
	Number uint64 `json:"number"`
}

// AcceptVolume makes the directory of a volume that went back in time that of a new epoch, so the newer
// directory is not mounted if it returns. Epoch is the one that the user saw.
type AcceptVolume struct {
	Key   string `json:"key" level:"20"`
	Epoch uint64 `json:"epoch"`
	By    string `json:"by,omitempty"`
}

// Kind implements Command.
func (CountVolumes) Kind() Kind { return KindCountVolumes }
func (AcceptVolume) Kind() Kind { return KindAcceptVolume }

func (c AcceptVolume) author() string { return c.By }

func (c CountVolumes) apply(d *draft) (any, error) {
	for _, counted := range c.Volumes {
		r, _ := d.Volume(counted.Key)
		if r.CountedBy(c.Node) && r.Epoch == counted.Epoch && counted.Number > r.Count.Number {
			d.editVolume(r.Key).Count = VolumeCount{Number: counted.Number, At: c.At}
		}
	}
	return nil, nil
}

func (c AcceptVolume) apply(d *draft) (any, error) {
	r, ok := d.Volume(c.Key)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchVolume, truncate(c.Key))
	}

	h, _ := d.dataRollbackOf(c.Key)
	if err := cmp.Or(d.CheckNoDataRollback(h.Project), d.checkNotRestoring(c.Key)); err != nil {
		return nil, err
	}

	switch {
	case !r.Outdated:
		return nil, nil
	case r.Epoch != c.Epoch:
		return nil, fmt.Errorf("%w: volume %s is at epoch %d, not %d", ErrStale, c.Key, r.Epoch, c.Epoch)
	case r.Moving():
		return nil, d.Copyable(r)
	case !d.nodeUp(r.Node): // it may return with another directory than the user has seen
		return nil, fmt.Errorf("%w: volume %s is on %s: start that node first", ErrNodeDown, c.Key, r.Node)
	}

	d.setOwner(d.editVolume(c.Key), r.Node, VolumeExpected)
	d.addVolumeEvent("volume-accepted", c.Key, r.Node, c.Key+" "+r.OutdatedReason())
	d.retryVolumeRows(c.Key)
	return nil, nil
}

// retryVolumeRows ends the backoff of the containers that could not start on a volume.
func (d *draft) retryVolumeRows(key string) {
	for _, row := range d.VolumeRows(key) {
		if row.Desired == Running && row.Observed == Stopped {
			d.pause(row, "the directory of volume "+key+" has changed")
		}
	}
	d.resumeAll()
}
