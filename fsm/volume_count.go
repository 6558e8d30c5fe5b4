package fsm

import (
	"cmp"
	"fmt"
	"time"
)

// EventVolumeOutdated is the kind of the event for a volume that went back in time.
const EventVolumeOutdated = "volume-outdated"

// VolumeCount dates a volume's directory within its epoch. The owner raises it in the marker first, and
// then in the state, so only a copy from an earlier time has a marker that is behind the state.
type VolumeCount struct {
	Number uint64 `json:"number"`
	At     int64  `json:"at"` // the owner's system time, ms; only for messages
}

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

// CountedBy reports whether a node raises the volume's count.
func (r VolumeRecord) CountedBy(node string) bool {
	return r.Node == node && r.State == VolumeReady && !r.Missing
}

// OutdatedReason describes an Outdated volume, as in "volume db went back in time on n1: ...".
func (r VolumeRecord) OutdatedReason() string {
	format := func(c VolumeCount) string { return time.UnixMilli(c.At).UTC().Format(time.RFC3339) }
	return fmt.Sprintf("went back in time on %s: its directory is from %s, but the node had one from %s",
		r.Node, format(r.FoundCount), format(r.Count))
}

// OutdatedRemedy lists the ways to make an Outdated volume available.
func (r VolumeRecord) OutdatedRemedy() string {
	return fmt.Sprintf("bring back the machine or disk with the newer directory, "+
		"run 'orchctl volume restore %s', or serve the older data with 'orchctl volume accept %[1]s'", r.Key)
}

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

// markOutdated makes a volume unavailable, and stops the containers that already run on it, as they do
// after a snapshot with memory. The node refuses to start their replacements.
func (d *draft) markOutdated(old VolumeRecord, found VolumeCount) {
	if old.Outdated && old.FoundCount == found {
		return
	}
	r := d.editVolume(old.Key)
	r.Outdated, r.FoundCount = true, found
	r.Missing, r.Index = true, d.index
	d.addVolumeEvent(EventVolumeOutdated, r.Key, r.Node, r.Key+" "+r.OutdatedReason())
	for _, row := range d.VolumeRows(r.Key) {
		reachable := row.Node == r.Node || d.nodeUp(row.Node) // the owner may report before it is marked alive
		if reachable && row.Desired == Running && row.Observed != Stopped {
			d.pause(row, "volume "+r.Key+" went back in time")
		}
	}
}

// clearOutdated records that the older directory is gone. The newer one may be back.
func (d *draft) clearOutdated(key string) {
	r := d.editVolume(key)
	r.Outdated, r.FoundCount = false, VolumeCount{}
	r.Index = d.index
	d.retryVolumeRows(key)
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
