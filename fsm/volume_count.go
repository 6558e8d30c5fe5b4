package fsm

import (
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
