package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"sort"
	"strings"

	"orch/fsm/appspec"
)

// VolumeLevel is the level from which the state records where volumes are.
const VolumeLevel = 11

// Errors of volume commands.
var (
	ErrNoSuchVolume = errors.New("no such volume")
	// ErrVolumeConflict means that a command would separate a service from its data, or give the
	// data a second writer.
	ErrVolumeConflict = errors.New("volume conflict")
	// ErrVolumeAmbiguous means that several nodes have data under a volume's name, and that the
	// user has to choose one.
	ErrVolumeAmbiguous = errors.New("volume has data on several nodes")
)

// VolumeState says what the owning node may assume about a volume's directory.
type VolumeState string

// The states of a volume.
const (
	// VolumeNew has no data yet. Its node creates the directory, or adopts one that exists.
	VolumeNew VolumeState = "new"
	// VolumeExpected has data that its node has not confirmed at this epoch. The node installs
	// the Incoming copy, or adopts the existing directory. It never creates one.
	VolumeExpected VolumeState = "expected"
	// VolumeReady has a directory whose marker carries the epoch. Nothing else is mounted.
	VolumeReady VolumeState = "ready"
)

// VolumeRecord says which node owns a volume of scope cluster, or one replica of a volume of
// scope replica. It outlives the services that use it. Other volumes have no record.
type VolumeRecord struct {
	// Key names the record and its directory; see VolumeKey.
	Key     string `json:"key"`
	Project string `json:"project,omitempty"`
	// Node is the owner. It is empty until the first user is placed or the data is found, and may
	// name a node that has been removed.
	Node string `json:"node,omitempty"`
	// Epoch is the index of the command that made Node's directory the valid one.
	Epoch uint64      `json:"epoch,omitempty"`
	State VolumeState `json:"state"`
	// Incoming names the staged copy, from a move, an import or a restore, that becomes the
	// directory of this epoch. Replaces is the epoch that it supersedes.
	Incoming string `json:"incoming,omitempty"`
	Replaces uint64 `json:"replaces,omitempty"`
	// Missing is set while the owner reports that it does not have the data.
	Missing bool        `json:"missing,omitempty"`
	Move    VolumeMove  `json:"move,omitzero"`
	Failure MoveFailure `json:"failure,omitzero"`
	// Index is the index that last changed Node, Epoch, State or Outdated.
	Index uint64 `json:"index"`
	// StoppedForCopy is set while its containers are stopped for a standby copy.
	StoppedForCopy bool `json:"stopped_for_copy,omitempty" level:"14"`
	// Restoring is set while its containers are stopped for a restore.
	Restoring bool `json:"restoring,omitempty" level:"14"`
	// FirstEpoch is the epoch at which its data began, if they have been moved since; see HasHistory.
	FirstEpoch uint64 `json:"first_epoch,omitempty" level:"14"`
	// LostEpoch is the last epoch that was replaced by a restore while its owner was down, or that ended
	// or lost its directory while Outdated. A directory of that epoch or an earlier one may have the only copy
	// of some writes, and is never deleted.
	LostEpoch uint64 `json:"lost_epoch,omitempty" level:"14"`
	// Copy is set while a preview's volume waits for a copy of its parent's.
	Copy PreviewCopy `json:"copy,omitzero" level:"18"`
	// NextPreviewCopy is the time (ms) before which no further copy of it for a preview begins.
	NextPreviewCopy int64 `json:"next_preview_copy,omitempty" level:"18"`
	// FromBackup is the index at which its data first came from a backup. Its later copies continue those
	// data, so they do not hide the backups of an earlier volume of that name.
	FromBackup uint64 `json:"from_backup,omitempty" level:"18"`
	// Unclaimed is set from the restore that creates the volume until a service mounts it.
	Unclaimed bool `json:"unclaimed,omitempty" level:"18"`
	// Count is the last count that the owner has written to the marker of this epoch.
	Count VolumeCount `json:"count,omitzero" level:"20"`
	// Outdated is set, together with Missing, while the owner has a directory that went back in time.
	// FoundCount is the count of that directory.
	Outdated   bool        `json:"outdated,omitempty" level:"20"`
	FoundCount VolumeCount `json:"found_count,omitzero" level:"20"`
	// TakeOver is set if the data of this epoch came from Docker Compose.
	TakeOver TakeOver `json:"take_over,omitzero" level:"20"`
}

// VolumeDirectory is a directory that a node has reported below its volume directory, with or
// without a record.
type VolumeDirectory struct {
	Key   string `json:"key"`
	Node  string `json:"node"`
	Empty bool   `json:"empty,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"` // of its marker; 0 without one of this cluster
	// Remove is the index of the command that asked for its deletion, or 0.
	Remove uint64 `json:"remove,omitempty"`
}

// Name returns the volume's name as specs write it.
func (r VolumeRecord) Name() string {
	name, _, _ := strings.Cut(r.Key, ".")
	return name
}

// Scope returns ScopeCluster or ScopeReplica.
func (r VolumeRecord) Scope() string {
	if r.Key != r.Name() {
		return appspec.ScopeReplica
	}
	return appspec.ScopeCluster
}

func findVolume(s []VolumeRecord, key string) (int, bool) {
	return sort.Find(len(s), func(i int) int { return cmp.Compare(key, s[i].Key) })
}

func compareDirectories(a, b VolumeDirectory) int {
	return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Node, b.Node))
}

// checkVolumeRecords checks that each volume has one record and thus one owner, and that a paused
// container has a moving volume or is still stopping.
func checkVolumeRecords(s *State) error {
	for i, r := range s.Volumes {
		switch {
		case i > 0 && s.Volumes[i-1].Key >= r.Key:
			return fmt.Errorf("volume %s is not after %s", r.Key, s.Volumes[i-1].Key)
		case (r.Node == "") != (r.Epoch == 0) || r.Epoch > s.Applied:
			return fmt.Errorf("volume %s has node %q and epoch %d", r.Key, r.Node, r.Epoch)
		case r.Moving() && (r.Node == "" || r.Move.To == r.Node):
			return fmt.Errorf("volume %s moves from %q to %q", r.Key, r.Node, r.Move.To)
		}
	}

	for i := 1; i < len(s.Directories); i++ {
		if compareDirectories(s.Directories[i-1], s.Directories[i]) >= 0 {
			return fmt.Errorf("directories: entry %d is not after entry %d", i, i-1)
		}
	}

	for _, c := range s.Containers {
		if !c.Paused {
			continue
		}
		shouldHaveResumed := c.Observed == Stopped && !s.RowFrozen(c)
		if c.Desired == Running || c.NextNode != "" || shouldHaveResumed {
			return fmt.Errorf("%s/%d is paused, desired %s and observed %s", c.Service, c.Number, c.Desired, c.Observed)
		}
	}

	return nil
}
