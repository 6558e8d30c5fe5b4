package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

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

// Volume returns the record with that key.
func (s *State) Volume(key string) (VolumeRecord, bool) {
	i, ok := findVolume(s.Volumes, key)
	if !ok {
		return VolumeRecord{}, false
	}
	return s.Volumes[i], true
}

// VolumesOf returns the records of the volumes that a container with that spec and number mounts.
func (s *State) VolumesOf(spec appspec.Spec, number int) []VolumeRecord {
	var records []VolumeRecord
	for _, v := range spec.Volumes {
		if r, ok := s.Volume(v.Key(number)); ok {
			records = append(records, r)
		}
	}
	return records
}

// RowVolumes returns the records of the volumes that a row's current container mounts.
func (s *State) RowVolumes(row Container) []VolumeRecord {
	if len(s.Volumes) == 0 {
		return nil
	}
	sv, _ := s.Service(row.Service)
	return s.VolumesOf(sv.SpecOf(row), row.Number)
}

// ScopeOf returns the effective scope of a volume; a record overrides the spec. It is empty for a
// volume without a scope, which has one directory on each node.
func (s *State) ScopeOf(v appspec.Volume) string {
	if v.Scope == appspec.ScopeReplica {
		return appspec.ScopeReplica
	}
	if _, ok := s.Volume(v.Name); ok {
		return appspec.ScopeCluster
	}
	if v.Scope == appspec.ScopeNode {
		return appspec.ScopeNode
	}
	return ""
}

// SingleWriter names a volume that limits a service to one container. Only an explicit
// scope: cluster with a scale.max above 1 lets several share a cluster volume.
func (s *State) SingleWriter(spec appspec.Spec) (volume string, single bool) {
	for _, v := range spec.Volumes {
		if s.ScopeOf(v) == appspec.ScopeCluster && (v.Scope != appspec.ScopeCluster || spec.Scale.Max == 1) {
			return v.Name, true
		}
	}
	return "", false
}

// StopsFirst reports whether a spec demands that each container ends before its replacement starts.
func (s *State) StopsFirst(spec appspec.Spec) bool {
	_, waits := s.RequiredVolume(spec)
	return waits || spec.Rollout.Order == appspec.StopFirst
}

// SharedWith lists the other nodes that have the same volume directory.
func (n Node) SharedWith() []string { return strings.Fields(n.SharesVolumes) }

// SameLocation reports whether a and b are the same node or share their volume directory.
func (s *State) SameLocation(a, b string) bool {
	if a == b {
		return true
	}
	n, _ := s.Node(a)
	return slices.Contains(n.SharedWith(), b)
}

// DirectoriesOf returns the reported directories with that key, by node.
func (s *State) DirectoriesOf(key string) []VolumeDirectory {
	from, _ := slices.BinarySearchFunc(s.Directories, VolumeDirectory{Key: key}, compareDirectories)
	to := from
	for to < len(s.Directories) && s.Directories[to].Key == key {
		to++
	}
	return slices.Clone(s.Directories[from:to])
}

// VolumeRows returns the rows whose current container mounts the key.
func (s *State) VolumeRows(key string) []Container {
	var rows []Container
	for _, sv := range s.Services {
		for _, row := range s.rows(sv.Name) {
			if sv.SpecOf(row).MountsVolume(key, row.Number) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// VolumeUsers names the services that declare a volume, or still have a container that mounts it.
func (s *State) VolumeUsers(name string) []string {
	var users []string
	for _, sv := range s.Services {
		_, uses := sv.Spec.Volume(name)
		for _, row := range s.rows(sv.Name) {
			_, mounted := sv.SpecOf(row).Volume(name)
			uses = uses || mounted
		}
		if uses {
			users = append(users, sv.Name)
		}
	}
	return users
}

// DataLocations names one node of each location that has data under a key, or a container that
// mounts it. The nodes with containers come first.
func (s *State) DataLocations(key string) []string {
	nodes := s.rowLocations(key)
	for _, dir := range s.DirectoriesOf(key) {
		if !dir.Empty && dir.Remove == 0 {
			nodes = s.addLocation(nodes, dir.Node)
		}
	}
	return nodes
}

// rowLocations returns one node of each location where a container mounts the key. For a volume
// without a record, it includes the last nodes of stopped services.
func (s *State) rowLocations(key string) (nodes []string) {
	for _, row := range s.VolumeRows(key) {
		nodes = s.addLocation(nodes, row.Node)
	}
	if _, recorded := s.Volume(key); recorded {
		return nodes
	}
	for _, sv := range s.Services {
		for _, node := range sv.LastNodes {
			if _, member := s.Node(node); member && sv.Spec.MountsVolume(key, 0) {
				nodes = s.addLocation(nodes, node)
			}
		}
	}
	return nodes
}

func (s *State) addLocation(nodes []string, node string) []string {
	if slices.ContainsFunc(nodes, func(other string) bool { return s.SameLocation(other, node) }) {
		return nodes
	}
	return append(nodes, node)
}

// Unreported returns a node that may have directories from before an upgrade and has not listed
// them yet, or "".
func (s *State) Unreported() string {
	for _, n := range s.Nodes {
		if n.VolumesUnknown && n.Status != NodeLeft {
			return n.ID
		}
	}
	return ""
}

// Claimable reports whether a record has no owner and no data anywhere, so that the node of its
// first user gets it.
func (s *State) Claimable(r VolumeRecord) bool {
	return r.Node == "" && r.State == VolumeNew && s.Unreported() == "" && len(s.DataLocations(r.Key)) == 0 &&
		s.checkNotRestoring(r.Key) == nil
}

// VolumeGroup returns the records that have to be on one node with key, because containers mount
// them together, directly or through other volumes. They are sorted and include key's own.
func (s *State) VolumeGroup(key string) []VolumeRecord {
	sets := s.mountSets()
	group := map[string]bool{key: true}
	for grown := true; grown; {
		grown = false
		for _, set := range sets {
			if !slices.ContainsFunc(set, func(r VolumeRecord) bool { return group[r.Key] }) {
				continue
			}
			for _, r := range set {
				grown = grown || !group[r.Key]
				group[r.Key] = true
			}
		}
	}
	return filter(s.Volumes, func(r VolumeRecord) bool { return group[r.Key] })
}

// mountSets lists the sets of several records that one container mounts, or will mount.
func (s *State) mountSets() (sets [][]VolumeRecord) {
	add := func(spec appspec.Spec, number int) {
		if len(spec.Volumes) > 1 {
			sets = append(sets, s.VolumesOf(spec, number))
		}
	}

	for _, sv := range s.Services {
		numbers := 1
		if sv.Spec.HasScope(appspec.ScopeReplica) {
			numbers = sv.Spec.Scale.Max
		}

		for number := 1; number <= numbers; number++ {
			add(sv.Spec, number)
		}

		for _, row := range s.rows(sv.Name) {
			add(sv.SpecOf(row), row.Number)
		}
	}

	return sets
}

// RowFrozen reports whether a row mounts a volume whose users have to be stopped for a move, or is
// on a node that is being rebooted.
func (s *State) RowFrozen(row Container) bool {
	isFrozen := func(r VolumeRecord) bool { return r.Frozen() || (row.PausedEarly && s.awaitsFreeze(r)) }
	return s.Reboot.pauses(row.Node) || slices.ContainsFunc(s.RowVolumes(row), isFrozen)
}

// VolumeTask returns a service whose before command is running with the key mounted, or "".
func (s *State) VolumeTask(key string) string {
	for _, sv := range s.Services {
		// Below TaskLevel, the end of a superseded command is never reported.
		unreported := s.AtLevel() < TaskLevel && sv.Task.Build != sv.Newest().Build
		if sv.Task.Phase != Running || unreported || !sv.TaskRevision().Spec.MountsVolume(key, 0) {
			continue
		}
		if n, member := s.Node(sv.Task.Node); member && n.Status != NodeLeft {
			return sv.Name
		}
	}
	return ""
}

// VolumeIdle reports whether every container that mounts the key is known to have ended.
func (s *State) VolumeIdle(key string) bool {
	mayRun := func(row Container) bool { return !row.Paused || row.Observed != Stopped }
	return s.VolumeTask(key) == "" && s.checkNoJobUses(key) == nil && !slices.ContainsFunc(s.VolumeRows(key), mayRun)
}

// RequiredVolume returns a volume without whose data the spec's containers must not start, whether
// on another node after a failure or as a stand-in. If a service's only container started empty,
// its writes could not be merged with the old data.
func (s *State) RequiredVolume(spec appspec.Spec) (volume string, waits bool) {
	if volume, single := s.SingleWriter(spec); single {
		return volume, true
	}
	for _, x := range spec.Volumes {
		switch s.ScopeOf(x) {
		case appspec.ScopeReplica:
			return x.Name, true
		case "":
			waitsByDefault := x.IfLost == "" && spec.Scale.Max == 1 && s.AtLevel() >= 4
			if x.IfLost == appspec.IfLostWait || x.Restores() || waitsByDefault {
				return x.Name, true
			}
		}
	}
	return "", false
}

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

// VolumeLease is the promise of a volume's owner to stop its users when it has been out of contact
// with the leader for half of Delay. The spec alone proves nothing, because an owner that is cut off
// does not learn of changes.
type VolumeLease struct {
	Epoch uint64           `json:"epoch"`
	Delay appspec.Duration `json:"delay"`
}

// WantedLease returns the longest RestoreDelay with which a service declares a volume as
// IfLostRestore, or 0 if none does.
func (s *State) WantedLease(key string) (delay time.Duration) {
	name, _, _ := appspec.ParseVolumeKey(key)
	for _, sv := range s.Services {
		if v, ok := sv.Spec.Volume(name); ok && v.IfLost == appspec.IfLostRestore {
			delay = max(delay, v.RestoreDelay())
		}
	}
	return delay
}

// ConfirmedLease returns the delay that the owner has confirmed for a volume's epoch, or 0.
func (s *State) ConfirmedLease(key string) time.Duration {
	r, _ := s.Volume(key)
	if b, _ := s.BackupRecord(key); b.Lease.Epoch == r.Epoch {
		return time.Duration(b.Lease.Delay)
	}
	return 0
}

// LeaseDelay returns how long the owner of a volume must have been dead before its standby copy may
// replace it. ok is false if no service asks for that, or if the owner has not promised to stop the
// volume's users.
func (s *State) LeaseDelay(key string) (delay time.Duration, ok bool) {
	wanted, confirmed := s.WantedLease(key), s.ConfirmedLease(key)
	return max(wanted, confirmed), wanted != 0 && confirmed != 0
}
