package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// MoveVolume starts moving a volume, and those of its group at the same location, to a node. Seen
// is the record's Index. A move to the owner cancels the one in progress. With Abandon nothing is
// copied: only this volume is assigned to the node, immediately, and uses the directory that exists
// there or a new one.
type MoveVolume struct {
	Key      string `json:"key" level:"11"`
	Seen     uint64 `json:"seen"`
	To       string `json:"to"`
	Abandon  bool   `json:"abandon,omitempty"`
	ForDrain bool   `json:"for_drain,omitempty"`
	Reason   string `json:"reason,omitempty"`
	By       string `json:"by,omitempty"`
}

// ReportMove is the target's progress report. Copied means that the containers can be stopped now.
type ReportMove struct {
	ID     uint64 `json:"id" level:"11"`
	Node   string `json:"node"`
	Bytes  int64  `json:"bytes,omitempty"`
	Total  int64  `json:"total,omitempty"`
	Copied bool   `json:"copied,omitempty"`
}

// FreezeMove pauses every container that mounts a volume of a move.
type FreezeMove struct {
	ID uint64 `json:"id" level:"11"`
}

// FinishMove is the target's confirmation that it has a verified copy of the idle volumes on disk.
// It switches the owner and epoch, and resumes the paused containers there.
type FinishMove struct {
	ID   uint64 `json:"id" level:"11"`
	Node string `json:"node"`
	// Copied are the keys that it has a copy of. Only a volume that is still new may be left out.
	Copied []string `json:"copied,omitempty"`
}

// AbortMove ends a move and resumes the paused containers where they were. Node is the target
// if it gives up, and empty if the leader does.
type AbortMove struct {
	ID     uint64 `json:"id" level:"11"`
	Node   string `json:"node,omitempty"`
	Reason string `json:"reason"`
}

// Kind implements Command.
func (MoveVolume) Kind() Kind { return KindMoveVolume }
func (ReportMove) Kind() Kind { return KindReportMove }
func (FreezeMove) Kind() Kind { return KindFreezeMove }
func (FinishMove) Kind() Kind { return KindFinishMove }
func (AbortMove) Kind() Kind  { return KindAbortMove }

func (v MoveVolume) author() string { return v.By }

func (v MoveVolume) apply(d *draft) (any, error) {
	r, ok := d.Volume(v.Key)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchVolume, truncate(v.Key))
	}
	if err := d.checkNotRestoring(v.Key); err != nil {
		return nil, err
	}

	target, ok := d.Node(v.To)
	alreadyThere := r.Node == v.To && !r.Moving() && !r.Missing
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(v.To))
	case !v.Abandon && (r.Move.To == v.To || alreadyThere):
		return nil, nil
	case !v.Abandon && r.Node == v.To && r.Moving():
		return AbortMove{ID: r.Move.ID, Reason: "cancelled by a move to " + v.To}.apply(d)
	case r.Index > v.Seen:
		return nil, fmt.Errorf("%w: volume %s", ErrStale, v.Key)
	case target.Status != NodeAlive:
		return nil, fmt.Errorf("%w: %s is %s", ErrNodeDown, v.To, target.Status)
	case target.Rebooting:
		return nil, fmt.Errorf("%w: node %s is being rebooted: try again when it is back", ErrVolumeConflict, v.To)
	case target.Leaving():
		return nil, fmt.Errorf("%w: node %s is drained: run 'orchctl node undrain %[2]s' first", ErrVolumeConflict, v.To)
	case v.Abandon:
		return nil, v.abandon(d, r)
	case d.Claimable(r):
		d.setOwner(d.editVolume(r.Key), v.To, VolumeNew)
		d.addVolumeEvent("volume-created", r.Key, v.To, r.Key)
		return nil, nil
	case !r.Moving() && !r.Missing && d.SameLocation(r.Node, v.To):
		d.reassign(r.Key, v.To)
		d.addVolumeEvent("volume-moved", r.Key, v.To,
			fmt.Sprintf("%s: %s has the same directory, nothing was copied", r.Key, r.Node))
		return nil, nil
	}

	if err := d.Copyable(r); err != nil {
		return nil, err
	}

	for _, member := range d.MoveGroup(r) {
		if err := d.Copyable(member); err != nil {
			return nil, err
		}
		if member.Node == v.To {
			continue
		}
		if err := d.CheckReplicaTarget(member.Key, v.To); err != nil && v.ForDrain { // the API checks a user's move
			return nil, err
		}

		d.editVolume(member.Key).Move = VolumeMove{ID: d.index, To: v.To, Phase: MoveCopying, Since: d.Stamp, ForDrain: v.ForDrain}
		d.addVolumeEvent("volume-moving", member.Key, member.Node,
			fmt.Sprintf("%s to %s: %s", member.Key, v.To, v.Reason))
	}

	return nil, nil
}

func (v MoveVolume) abandon(d *draft, r VolumeRecord) error {
	if r.Moving() {
		return d.Copyable(r)
	}
	if r.Node == v.To && r.State == VolumeReady && !r.Missing {
		return nil // there is nothing to give up
	}

	if r.State != VolumeNew { // its node may have been lost before it could report the data
		d.noteReplicaData(r)
	}

	if v.By != "" { // the leader abandons a volume only if other replicas have its data
		d.keepStandbyCopies(r.Key)
	}

	d.setOwner(d.editVolume(r.Key), v.To, VolumeNew)
	reason := r.Key + " continues with what this node has"
	if r.Node != "" {
		reason += "; its data on " + r.Node + " were abandoned"
	}
	d.addVolumeEvent("volume-abandoned", r.Key, v.To, reason)

	// A container on the target may also have a deleted directory mounted.
	for _, row := range d.VolumeRows(r.Key) {
		if n, _ := d.Node(row.Node); !n.Status.gone() && row.Desired == Running {
			d.pause(row, "the data of volume "+r.Key+" were abandoned")
		}
	}

	d.resumeAll()
	return nil
}

// activeMove returns the records of a move in progress. If node is given, it must be the target.
func (d *draft) activeMove(id uint64, node string) ([]VolumeRecord, error) {
	records := d.MoveOf(id)
	if len(records) == 0 || (node != "" && records[0].Move.To != node) {
		return nil, fmt.Errorf("%w: move %d has ended", ErrStale, id)
	}
	return records, nil
}

func (d *draft) updateMove(records []VolumeRecord, next VolumeMove) {
	for _, r := range records {
		if r.Move != next {
			d.editVolume(r.Key).Move = next
		}
	}
}

func (m ReportMove) apply(d *draft) (any, error) {
	records, err := d.activeMove(m.ID, m.Node)
	if err != nil {
		return nil, err
	}
	next := records[0].Move
	next.Bytes = m.Bytes
	next.Total = m.Total
	next.Since = d.Stamp
	if m.Copied && next.Phase == MoveCopying {
		next.Phase = MoveCopied
	}
	d.updateMove(records, next)
	return nil, nil
}

func (m FreezeMove) apply(d *draft) (any, error) {
	records, err := d.activeMove(m.ID, "")
	if err != nil {
		return nil, err
	}

	next := records[0].Move
	if next.Phase != MoveCopied {
		return nil, fmt.Errorf("%w: move %d is %s", ErrStale, m.ID, next.Phase)
	}

	for _, r := range records {
		if key := d.MoveLeavesBehind(r); key != "" && d.AtLevel() >= ProjectLevel {
			return nil, fmt.Errorf("%w: volume %s is not part of move %d", ErrStale, key, m.ID)
		}
		for _, row := range d.VolumeRows(r.Key) {
			if err := d.checkReplicaStop(row.Service, row.Number); err != nil {
				return nil, err
			}
		}
	}

	next.Phase = MoveFrozen
	next.Since = d.Stamp
	next.Bytes = 0
	d.updateMove(records, next)

	for _, r := range records {
		for _, row := range d.VolumeRows(r.Key) {
			if row.Desired == Running || row.NextNode != "" {
				d.pause(row, fmt.Sprintf("volume %s moves to %s", r.Key, next.To))
			}
		}
	}

	return nil, nil
}

// pause drains and stops a row's container. The row stays, with its number, port and build.
func (d *draft) pause(row Container, reason string) {
	sv, _ := d.Service(row.Service)
	i, _ := findContainer(d.Containers, row.Service, row.Number)
	r := d.touchRow(i)
	r.Paused, r.NextNode, r.NextPort = true, "", 0
	d.setReason(r, "", truncate(reason))
	if r.Desired == Running {
		r.Desired, r.DrainDeadline = Draining, d.Stamp
		if sv.Spec.Protocol != appspec.TCP || d.AtLevel() >= ProjectLevel {
			r.DrainDeadline += sv.Spec.PauseDrain().Milliseconds()
		}
	}
	if r.Observed == Stopped {
		r.Desired = Stopped
	}
	d.addEvent("pausing", r.Service, r.Number, r.Node, reason)
}

// resume starts the next generation of a paused row whose container has ended, on the node of its
// volumes. While they are frozen the row stays as it is.
func (d *draft) resume(r *Container) {
	if d.RowFrozen(*r) {
		r.Desired = Stopped
		return
	}

	sv, _ := d.Service(r.Service)
	if sv.Removing || sv.Stopped {
		d.removeRow(*r)
		return
	}

	node, reason := r.Node, "its volume is on this node"
	if d.Reboot.Index == d.index {
		reason = "it was paused for a reboot"
	}

	for _, v := range d.RowVolumes(*r) {
		if _, member := d.Node(v.Node); member && !d.SameLocation(v.Node, r.Node) {
			node, reason = v.Node, "moved with its volume from node "+r.Node
		}
	}
	if d.checkVolumePlacement(sv.SpecOf(*r), r.Number, node) != nil {
		d.removeRow(*r) // it was added during the move, and has another volume that must move first
		return
	}

	d.setHealthy(r, false)
	r.Paused, r.PausedEarly = false, false
	r.Began = d.Stamp
	d.startGeneration(r, node, "", reason)
	d.addEvent("resumed", r.Service, r.Number, r.Node, reason)
}

func (d *draft) resumeAll() {
	for _, row := range d.Containers {
		if row.Paused && row.Observed == Stopped && !d.RowFrozen(row) {
			i, _ := findContainer(d.Containers, row.Service, row.Number)
			d.resume(d.touchRow(i))
		}
	}
}

func (m FinishMove) apply(d *draft) (any, error) {
	records, err := d.activeMove(m.ID, m.Node)
	if err != nil {
		return nil, err
	}
	if target, ok := d.Node(m.Node); !ok || target.Status.gone() {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, truncate(m.Node))
	}
	if !d.MoveIdle(m.ID) {
		return nil, fmt.Errorf("%w: containers may still write to %s", ErrVolumeConflict, records[0].Key)
	}

	for _, old := range records {
		switch r := d.editVolume(old.Key); {
		case slices.Contains(m.Copied, old.Key):
			d.setOwner(r, m.Node, VolumeExpected)
			r.Incoming, r.Replaces = old.Move.Incoming(), old.Epoch
			if d.AtLevel() >= BackupLevel {
				r.FirstEpoch = cmp.Or(old.FirstEpoch, old.Epoch)
			}
			if slices.ContainsFunc(d.DirectoriesOf(old.Key), func(dir VolumeDirectory) bool { return dir.Node == m.Node && !dir.Empty }) {
				d.addVolumeEvent("volume-set-aside", old.Key, m.Node,
					old.Key+": the unused directory of that name goes to .previous in the volume directory")
			}
		case old.State == VolumeNew: // nothing has run on it, so it starts from the image
			d.setOwner(r, m.Node, VolumeNew)
		default:
			return nil, fmt.Errorf("%w: volume %s has data that was not copied", ErrVolumeConflict, old.Key)
		}

		d.addVolumeEvent("volume-moved", old.Key, m.Node, fmt.Sprintf("%s from %s", old.Key, old.Node))
	}

	d.resumeAll()
	return nil, nil
}

func (m AbortMove) apply(d *draft) (any, error) {
	records, err := d.activeMove(m.ID, m.Node)
	if err != nil {
		return nil, err
	}
	for _, old := range records {
		r := d.editVolume(old.Key)
		r.Move = VolumeMove{}
		r.Failure = MoveFailure{ID: m.ID, To: old.Move.To, At: d.Stamp, Count: old.Failure.Count + 1, Reason: truncate(m.Reason)}
		d.addVolumeEvent("volume-move-failed", old.Key, old.Node,
			fmt.Sprintf("%s to %s: %s", old.Key, old.Move.To, m.Reason))
	}
	d.resumeAll()
	return nil, nil
}
