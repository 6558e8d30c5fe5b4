package fsm

import (
	"slices"
	"time"

	"orch/fsm/appspec"
)

// Listening is what the nodes have seen of the sockets of a service's containers. It is empty until one has looked.
type Listening string

// A service only moves from empty to ListeningNever, and from either to ListeningSeen.
const (
	ListeningNever Listening = "never"
	ListeningSeen  Listening = "seen"
)

// IsWorker reports whether a service comes from a Compose file and has never listened, like a queue consumer or a
// scheduler. Nobody waits for a worker, and an extra container would take jobs or repeat them.
func (sv Service) IsWorker() bool {
	if sv.Listening != ListeningNever || sv.Spec.Rollout.Order == appspec.StartFirst {
		return false
	}
	return sv.Newest().Marks.AllowsWorker && sv.Spec.MayBeWorker()
}

// ServiceStopsFirst is StopsFirst for a stored service, which may also be a worker.
func (s *State) ServiceStopsFirst(sv Service) bool { return sv.IsWorker() || s.StopsFirst(sv.Spec) }

// GraceOf returns the grace period of a row. A longer one already applies to the containers that its update stops.
func (sv Service) GraceOf(row Container) time.Duration {
	return time.Duration(max(sv.RevisionOf(row).Spec.Grace, sv.Spec.Grace))
}

func (s *State) isWorkerRow(row Container) bool {
	sv, _ := s.Service(row.Service)
	return sv.IsWorker()
}

// awaitsFreeze reports whether the next step of a move, restore or copy stops the users of a volume.
func (s *State) awaitsFreeze(r VolumeRecord) bool {
	restore, _ := s.RestoreOf(r.Key)
	if r.Move.Phase == MoveCopied || restore.Phase == RestoreStaged {
		return true
	}

	return slices.ContainsFunc(s.Backups, func(b BackupRecord) bool {
		return b.SourceKey() == r.Key && b.Run.Method == appspec.QuiesceStop && b.Run.Phase == StandbyCopied
	})
}
