package control

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises about data. Numbers refer to the guarantees in docs/architecture.md.
const (
	promiseData      = "10: containers see their data"
	promiseOneWriter = "10: one writer"
	promiseStandby   = "12: a standby copy is consistent"
	promiseFencing   = "13: the old owner has stopped before an automatic restore"
	promiseIsolation = "15: no project takes the volume of an isolated one"
	promiseKeep      = "no backup is deleted against keep"
)

// dataHistory is what users may expect of their data. It follows the writes and the users' commands, and
// does not rely on the state.
type dataHistory struct {
	version   int
	parents   []int             // the version that each write has replaced, from version 1
	expected  map[string]int    // by key; absent if a user has accepted whatever is there
	copies    map[volumeAt]int  // by the ID of the standby copy
	backups   map[string]uint64 // the standby copy of each backup
	abandoned map[volumeAt]bool // the epochs whose further writes a user has given up
	fenced    map[volumeAt]bool // the epochs that an automatic restore has ended
	replaced  map[volumeAt]bool // the epochs that a user's restore has ended
	keep      map[string]int
}

// volumeAt is a volume at a log index.
type volumeAt struct {
	key   string
	index uint64
}

func newDataHistory() dataHistory {
	return dataHistory{expected: map[string]int{}, copies: map[volumeAt]int{}, abandoned: map[volumeAt]bool{}, fenced: map[volumeAt]bool{},
		replaced: map[volumeAt]bool{}, backups: map[string]uint64{}, keep: map[string]int{}}
}

// write lets a container check its volumes and write to them.
func (m *clusterModel) write(n *modelNode, c *modelContainer) {
	if m.isForgotten(c) {
		return
	}
	for _, mount := range c.mounts {
		r, _ := m.s.Volume(mount.key)
		want, known := m.data.expected[mount.key]
		at, directory := volumeAt{mount.key, mount.epoch}, mount.directory
		switch m.stats.checks[promiseData]++; {
		// A container without a row may run until its node stops it, on the directory that a restore has set aside.
		case m.data.abandoned[at], m.data.replaced[at] && c.command == "" && n.isOrphan(c):
			continue
		case m.data.fenced[at]:
			m.fail(promiseFencing, "%s on %s writes to %s, which has been restored on %s", c, n.id, r.Key, r.Node)
		case mount.epoch != r.Epoch:
			m.fail(promiseData, "%s on %s writes to epoch %d of %s, which is at epoch %d", c, n.id, mount.epoch, mount.key, r.Epoch)
		case known && directory.version != want:
			m.fail(promiseData, "%s on %s finds version %d of %s, want %d", c, n.id, directory.version, mount.key, want)
		case directory.project != "" && directory.project != c.spec.Project:
			m.fail(promiseIsolation, "%s of project %s mounts %s of project %s", c, c.spec.Project, mount.key, directory.project)
		}
		m.data.version++
		m.data.parents = append(m.data.parents, directory.version)
		directory.version, directory.project, m.data.expected[mount.key] = m.data.version, c.spec.Project, m.data.version
	}
}

// checkOneWriter is called when the container of a row starts.
func (m *clusterModel) checkOneWriter(n *modelNode, c *modelContainer) {
	for _, mount := range c.mounts {
		if c.spec.Scale.Max > 1 && !c.spec.HasScope(appspec.ScopeReplica) {
			return
		}
		m.stats.checks[promiseOneWriter]++
		for _, other := range n.containers {
			if other != c && !other.exited && other.command == "" && other.spec.Name == c.spec.Name && slices.Contains(other.mounts, mount) {
				m.fail(promiseOneWriter, "%s and %s both mount %s on %s", c, other, mount.key, n.id)
			}
		}
	}
}

// noteCopy records what a copy must contain, at the start of its last round.
func (m *clusterModel) noteCopy(key string, id uint64, source string) {
	m.rollbacks.frozenAt[volumeAt{key, id}] = m.s.Applied
	if version, known := m.data.expected[source]; known {
		m.data.copies[volumeAt{key, id}] = version
	}
}

func (m *clusterModel) checkSlotWrite(n *modelNode, key string, slot int) {
	b, _ := m.s.BackupRecord(key)
	if content := n.storage.standby[slotKey{key, slot}]; content.id != 0 && content.id == b.Standby.ID {
		m.fail(promiseStandby, "%s overwrites copy %d of %s, which is the last good one", n.id, content.id, key)
	}
}

// expectCopy makes the data of a copy those that a volume must have.
func (m *clusterModel) expectCopy(key string, of volumeAt) {
	delete(m.data.expected, key)
	if version, known := m.data.copies[of]; known {
		m.data.expected[key] = version
	}
}

// followData updates the expectations after a command that may replace data, and checks that no other does.
func (m *clusterModel) followData(source string, c fsm.Command, before *fsm.State) {
	switch c := c.(type) {
	case fsm.PutService:
		m.followKeep(c.Spec)
	case fsm.FinishStandby:
		m.followStandby(before.StandbyRunOf(c.ID))
	case fsm.FinishRestore:
		r, _ := before.ActiveRestore(c.ID)
		m.followRestore(r, before)
		return
	case fsm.FinishMove:
		return
	case fsm.SetNodeStatus:
		for _, r := range volumesOwnedBy(m.s, c.ID) {
			if c.Status == fsm.NodeLeft && source != userSource && m.data.expected[r.Key] != 0 && m.node(c.ID).storage.directories[r.Key] != nil {
				m.fail(promiseData, "node %s has left with the data of %s", c.ID, r.Key)
			}
		}
	}
	for _, old := range before.Volumes {
		if r, _ := m.s.Volume(old.Key); r.Epoch != old.Epoch && old.Epoch != 0 {
			m.checkDataGivenUp(source, c, old, before)
			m.data.abandoned[volumeAt{old.Key, old.Epoch}] = true
			delete(m.data.expected, old.Key)
		}
	}
}

func (m *clusterModel) checkDataGivenUp(source string, c fsm.Command, old fsm.VolumeRecord, before *fsm.State) {
	_, removes := c.(fsm.RemoveVolume)
	_, purges := c.(fsm.PurgePreview)
	move, _ := c.(fsm.MoveVolume)
	owner, member := before.Node(old.Node)
	gone := !member || owner.Status == fsm.NodeLeft || m.node(old.Node).storage.directories[old.Key] == nil
	switch {
	case m.data.expected[old.Key] == 0 && old.State == fsm.VolumeNew:
	case source == userSource && (removes || move.Abandon || c.Kind() == fsm.KindAcceptVolume):
	case purges && before.IsPreview(old.Project):
	case move.Abandon && old.Scope() == appspec.ScopeReplica && gone: // if_lost: begin
	default:
		m.fail(promiseData, "%s from %s gives up the data of %s on %s", commandName(c), source, old.Key, old.Node)
	}
}

func (m *clusterModel) followStandby(records []fsm.BackupRecord) {
	for _, b := range records {
		at := volumeAt{b.Key, b.Run.ID}
		if b.Run.Of != "" {
			m.expectCopy(b.Key, at)
			continue
		}
		m.stats.checks[promiseStandby]++
		content := m.node(b.Run.To).storage.standby[slotKey{b.Key, b.Run.Slot}]
		if want, known := m.data.copies[at]; content.id == b.Run.ID && (content.version == tornCopy || known && content.version != want) {
			m.fail(promiseStandby, "copy %d of %s has version %d, want %d", b.Run.ID, b.Key, content.version, want)
		}
	}
}

// followRestore allows a node that was down to go on writing to the old data, as the user was warned. So may
// a container without a row, which gets no requests.
func (m *clusterModel) followRestore(r fsm.VolumeRestore, before *fsm.State) {
	for _, volume := range r.Volumes {
		old, _ := before.Volume(volume.Key)
		if owner, member := before.Node(old.Node); r.Automatic {
			if m.stats.checks[promiseFencing]++; member && !isDown(owner.Status) {
				m.fail(promiseFencing, "%s is restored automatically, although %s is back", old.Key, old.Node)
			}
			m.data.fenced[volumeAt{old.Key, old.Epoch}] = true
		} else if r.OwnerLost || !member || isDown(owner.Status) || len(before.VolumeRows(old.Key)) == 0 {
			m.data.abandoned[volumeAt{old.Key, old.Epoch}] = true
		} else {
			m.data.replaced[volumeAt{old.Key, old.Epoch}] = true
		}
		from := volumeAt{volume.From.Key, volume.From.Copy}
		if volume.From.Backup != "" {
			from.index = m.data.backups[volume.From.Backup]
		}
		m.expectCopy(volume.Key, from)
	}
}

// followKeep records what a user has applied. Only that may change which backups stay.
func (m *clusterModel) followKeep(spec appspec.Spec) {
	for _, volume := range spec.Volumes {
		if volume.Backup != nil {
			m.data.keep[volume.Name], _ = strconv.Atoi(string(volume.Backup.Keep)) // the model's specs have a number
		}
	}
}

func (m *clusterModel) checkBackupDeletion(n *modelNode, backup modelBackup) {
	m.stats.checks[promiseKeep]++
	name, _, _ := appspec.ParseVolumeKey(backup.key)
	keep := cmp.Or(m.data.keep[name], math.MaxInt)
	newer := slices.DeleteFunc(m.repository.seriesOf(backup), func(b modelBackup) bool { return b.copy <= backup.copy })
	if len(newer) < keep {
		m.fail(promiseKeep, "%s deletes backup %s with %d newer ones, and keep is %d", n.id, backup.id, len(newer), keep)
	}
}
