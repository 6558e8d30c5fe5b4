package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// VolumeLevel is the level from which the state records where volumes are.
const VolumeLevel = 11

// The values of Volume.Scope.
const (
	ScopeCluster = "cluster" // one directory in the cluster; all its users run on its node
	ScopeReplica = "replica" // one directory for each container number
	ScopeNode    = "node"    // one directory on each node, for data that may be lost
)

// StopFirst in Rollout.Order stops each container before its replacement starts.
const StopFirst = "stop-first"

// StartFirst in Rollout.Order treats a service as a server, even if it has never listened.
const StartFirst = "start-first"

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

// SpecSource holds facts about a spec's file that only the client knows, because parsing fills in
// the defaults. It is never stored.
type SpecSource struct {
	DefaultScale bool // the file sets neither scale.max nor a scale.min above 1
	Compose      bool // it is a Docker Compose file
	// DefaultTarget is set if the file has a range of replicas, but no target for autoscaling.
	DefaultTarget bool
	// DataFrom is the user's choice for PutService.DataFrom.
	DataFrom string
	// DefaultBackup is the backup of the volumes that the client adds under generated names.
	DefaultBackup *Backup
	Marks         SpecMarks // for PutService.Marks
}

// VolumeKey returns NAME for replica 0, which stands for the whole volume, and otherwise
// NAME.REPLICA.
func VolumeKey(name string, replica int) string {
	if replica == 0 {
		return name
	}
	return name + "." + strconv.Itoa(replica)
}

// ParseVolumeKey reverses VolumeKey. A key that it accepts is safe as a file name.
func ParseVolumeKey(key string) (name string, replica int, ok bool) {
	name, number, _ := strings.Cut(key, ".")
	replica, _ = strconv.Atoi(number)
	return name, replica, ValidName(name) && replica >= 0 && VolumeKey(name, replica) == key
}

// Name returns the volume's name as specs write it.
func (r VolumeRecord) Name() string {
	name, _, _ := strings.Cut(r.Key, ".")
	return name
}

// Scope returns ScopeCluster or ScopeReplica.
func (r VolumeRecord) Scope() string {
	if r.Key != r.Name() {
		return ScopeReplica
	}
	return ScopeCluster
}

// Key returns the key of the directory that the container with that number mounts. Containers
// without a number, such as the one for the before command, mount the first replica.
func (v Volume) Key(number int) string {
	if v.Scope == ScopeReplica {
		return VolumeKey(v.Name, max(number, 1))
	}
	return v.Name
}

// HasScope reports whether the spec declares a volume with that scope.
func (s Spec) HasScope(scope string) bool {
	return slices.ContainsFunc(s.Volumes, func(v Volume) bool { return v.Scope == scope })
}

// Volume returns the spec's volume of that name.
func (s Spec) Volume(name string) (Volume, bool) {
	i := slices.IndexFunc(s.Volumes, func(v Volume) bool { return v.Name == name })
	if i < 0 {
		return Volume{}, false
	}
	return s.Volumes[i], true
}

// checkVolumes validates the volumes of a spec.
func (s Spec) checkVolumes(check func(ok bool, key string, value any, want string)) {
	for i, v := range s.Volumes {
		key, scope := fmt.Sprintf("volumes[%d]", i), fmt.Sprintf("%q", v.Scope)
		check(ValidName(v.Name), key+".name", fmt.Sprintf("%q", v.Name), "a name such as acts-data")
		check(strings.HasPrefix(v.Target, "/") && len(v.Target) > 1 && !strings.Contains(v.Target, ".."), key+".target",
			fmt.Sprintf("%q", v.Target), "an absolute path such as /data")
		check(slices.Contains([]string{"", IfLostWait, IfLostBegin, IfLostRestore}, v.IfLost), key+".if_lost", fmt.Sprintf("%q", v.IfLost),
			`"wait", "begin" or "restore"`)
		check(slices.Contains([]string{"", ScopeCluster, ScopeReplica, ScopeNode}, v.Scope), key+".scope", scope,
			`"cluster", "replica" or "node"`)
		check(v.IfLost != IfLostBegin || v.Scope != ScopeCluster, key+".if_lost", "",
			fmt.Sprintf("a volume of scope %s never starts empty: remove if_lost, or use scope: node", v.Scope))
		check(v.IfLost != IfLostWait || v.Scope != ScopeNode, key+".if_lost", "",
			"containers do not wait for a volume of scope node: remove if_lost, or use scope: cluster")

		first, _ := s.Volume(v.Name)
		check(first.Scope == v.Scope, key+".scope", "", fmt.Sprintf("volume %s is listed twice: give both the same scope", v.Name))
	}

	s.checkBackups(check)
	check(slices.Contains([]string{"", StopFirst, StartFirst}, s.Rollout.Order), "rollout.order",
		fmt.Sprintf("%q", s.Rollout.Order), `"stop-first" or "start-first"; omit it to let orch decide`)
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
