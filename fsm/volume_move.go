package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

// MovePhase is the progress of a move. Phases only move forward.
type MovePhase string

// The phases of a move.
const (
	// MoveCopying means that the target is copying while the volume's containers run.
	MoveCopying MovePhase = "copying"
	// MoveCopied means that little is left to copy. The leader stops the containers when the target
	// can run them.
	MoveCopied MovePhase = "copied"
	// MoveFrozen means that the containers are being stopped and none may start. Once VolumeIdle
	// holds, the target copies the rest, verifies it and proposes FinishMove.
	MoveFrozen MovePhase = "frozen"
)

// VolumeMove is a move in progress. Volumes that move together have equal values.
type VolumeMove struct {
	ID    uint64    `json:"id"` // the index of its MoveVolume
	To    string    `json:"to"`
	Phase MovePhase `json:"phase"`
	Since int64     `json:"since"` // timestamp of the phase or of the last progress, ms
	// ForDrain marks a move that the leader started to drain a node.
	ForDrain bool `json:"for_drain,omitempty"`
	// Bytes and Total are the progress of the current round of the copy.
	Bytes int64 `json:"bytes,omitempty"`
	Total int64 `json:"total,omitempty"`
}

// MoveFailure is the last move that did not complete. A new epoch clears it.
type MoveFailure struct {
	ID     uint64 `json:"id"`
	To     string `json:"to"`
	At     int64  `json:"at"`    // timestamp, ms
	Count  int    `json:"count"` // failures in a row
	Reason string `json:"reason"`
}

// Moving reports whether a move is in progress.
func (r VolumeRecord) Moving() bool { return r.Move.ID != 0 }

// Frozen reports whether no container may start on the volume, because of a move, a standby copy or
// a restore.
func (r VolumeRecord) Frozen() bool {
	return r.Move.Phase == MoveFrozen || r.StoppedForCopy || r.Restoring
}

// Incoming returns the name under which the target stages the copies of a move.
func (m VolumeMove) Incoming() string { return "move-" + strconv.FormatUint(m.ID, 10) }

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

// MoveOf returns the records of the move with that ID; none once it has ended.
func (s *State) MoveOf(id uint64) []VolumeRecord {
	return filter(s.Volumes, func(r VolumeRecord) bool { return r.Moving() && r.Move.ID == id })
}

// MoveProgress describes the progress of a volume's move.
func (s *State) MoveProgress(r VolumeRecord) string {
	done := ""
	if r.Move.Total > 0 {
		done = fmt.Sprintf(", %d%% of %d MiB", min(100, r.Move.Bytes*100/r.Move.Total), (r.Move.Total+1<<20-1)>>20)
	}
	switch {
	case r.Move.Phase == MoveCopying:
		return "copying while its containers run" + done
	case r.Move.Phase == MoveCopied:
		return "copied; its containers stop next"
	case !s.MoveIdle(r.Move.ID):
		return "stopping its containers"
	}
	return "copying the last changes" + done
}

// MoveGroup returns the records that a move of r takes along, r included.
func (s *State) MoveGroup(r VolumeRecord) []VolumeRecord {
	return filter(s.VolumeGroup(r.Key), func(other VolumeRecord) bool { return other.Node != "" && s.SameLocation(r.Node, other.Node) })
}

// MoveLeavesBehind returns the key of a volume that has joined the group of a moving one since its move
// began, or "". Their containers could not start until that one had followed.
func (s *State) MoveLeavesBehind(r VolumeRecord) string {
	for _, other := range s.MoveGroup(r) {
		if !other.Moving() && !s.SameLocation(other.Node, r.Move.To) {
			return other.Key
		}
	}
	return ""
}

// Copyable returns why the data of a record cannot be copied now, or nil.
func (s *State) Copyable(r VolumeRecord) error {
	source, member := s.Node(r.Node)
	switch {
	case r.Moving():
		return fmt.Errorf("%w: volume %s is already moving to %s; move it to %s to cancel that", ErrVolumeConflict, r.Key, r.Move.To, r.Node)
	case r.Node == "":
		return fmt.Errorf("%w: volume %s is not on any node yet", ErrVolumeConflict, r.Key)
	case !member || source.Status.gone():
		return fmt.Errorf("%w: volume %s is on %s, which is down: start that node, %s", ErrVolumeConflict, r.Key, r.Node, s.LostVolumeRemedy(r.Key))
	case r.Outdated:
		return fmt.Errorf("%w: volume %s %s; %s", ErrVolumeConflict, r.Key, r.OutdatedReason(), r.OutdatedRemedy())
	case r.Missing:
		return fmt.Errorf("%w: the data of volume %s is missing on %s: put it back, %s", ErrVolumeConflict, r.Key, r.Node, s.LostVolumeRemedy(r.Key))
	}
	return s.checkNotRestoring(r.Key)
}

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
		if sv.Spec.Protocol != TCP || d.AtLevel() >= ProjectLevel {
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
	r.Paused, r.Began = false, d.Stamp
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

// MoveIdle reports whether a move is frozen and all containers of its volumes have ended.
func (s *State) MoveIdle(id uint64) bool {
	records := s.MoveOf(id)
	return len(records) > 0 && !slices.ContainsFunc(records, func(r VolumeRecord) bool { return !r.Frozen() || !s.VolumeIdle(r.Key) })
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
