package fsm

import (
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

// MoveIdle reports whether a move is frozen and all containers of its volumes have ended.
func (s *State) MoveIdle(id uint64) bool {
	records := s.MoveOf(id)
	return len(records) > 0 && !slices.ContainsFunc(records, func(r VolumeRecord) bool { return !r.Frozen() || !s.VolumeIdle(r.Key) })
}
