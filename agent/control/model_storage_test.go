package control

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

var (
	errNotYet      = errors.New("the volume is not ready")
	errDataMissing = errors.New("the data of the volume are missing")
)

// modelStorage is a node's volume directory. The node follows the rules of agent/storage/volumedir and
// agent/storage.
type modelStorage struct {
	directories map[string]*modelDirectory
	markers     map[string]uint64
	staged      map[stagedKey]int // versions
	standby     map[slotKey]slotContent

	// What the watchdog enforces, by key.
	leases      map[string]modelLease
	frozenUntil map[string]int64

	// The daemon's memory.
	transfers  map[uint64]*modelTransfer // by the ID of the move, copy or restore
	retained   map[string]string         // the backup after which keep was applied, by key
	reportedAt uint64                    // State.Changed at the last pass that had nothing to report
	counted    countSchedule
}

// modelDirectory holds the version of its data, which each write replaces with a new one.
type modelDirectory struct {
	version int
	project string // of the containers that have written to it
	count   modelCount
}

type modelMount struct {
	key       string
	epoch     uint64
	directory *modelDirectory
}

type stagedKey struct{ incoming, key string }

type slotKey struct {
	key  string
	slot int
}

// slotContent has no ID while it is incomplete.
type slotContent struct {
	id      uint64
	version int
}

type modelLease struct{ expires, grace int64 }

// modelTransfer is the progress of a target. Once result is set, it is proposed until the transfer has ended.
type modelTransfer struct {
	read   map[string]int // the versions at the start of the last round
	sent   bool
	result fsm.Command
}

// tornCopy is the version of a copy whose source was written to during the last round.
const tornCopy = -1

func newModelStorage() modelStorage {
	return modelStorage{directories: map[string]*modelDirectory{}, markers: map[string]uint64{}, staged: map[stagedKey]int{},
		standby: map[slotKey]slotContent{}, leases: map[string]modelLease{}, frozenUntil: map[string]int64{},
		transfers: map[uint64]*modelTransfer{}, retained: map[string]string{}}
}

func (s *modelStorage) forgetTransfers() {
	clear(s.transfers)
	clear(s.frozenUntil)
}

func (n *modelNode) isFrozen(keys []string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return n.m.now < n.storage.frozenUntil[key] })
}

func (n *modelNode) inUse(key string) bool {
	return slices.ContainsFunc(n.containers, func(c *modelContainer) bool { return !c.exited && slices.Contains(c.keys(), key) })
}

// open is volumes.Store.Open.
func (n *modelNode) open(r fsm.VolumeRecord) error {
	s := &n.storage
	version, staged := s.staged[stagedKey{r.Incoming, r.Key}]
	switch {
	case r.Node != n.id || slices.ContainsFunc(n.view.DirectoriesOf(r.Key), func(d fsm.VolumeDirectory) bool { return d.Node == n.id && d.Remove != 0 }):
		return errNotYet
	case staged:
		s.directories[r.Key] = &modelDirectory{version: version}
		delete(s.staged, stagedKey{r.Incoming, r.Key})
	case r.State != fsm.VolumeNew && s.directories[r.Key] == nil, n.outdatedCount(r) != nil:
		return errDataMissing
	case s.markers[r.Key] == r.Epoch:
		return nil
	case r.State == fsm.VolumeReady || r.Incoming != "":
		return errDataMissing
	}
	s.markers[r.Key], s.reportedAt = r.Epoch, 0
	return nil
}

func (n *modelNode) mount(spec appspec.Spec, number int) (mounts []modelMount, err error) {
	for _, r := range n.view.VolumesOf(spec, number) {
		if r.Frozen() || n.isFrozen([]string{r.Key}) || n.enforcedDelay(n.view, r.Key) > 0 && n.m.now >= n.storage.leases[r.Key].expires {
			return nil, errNotYet
		}
		if err := n.open(r); err != nil {
			return nil, err
		}
		mounts = append(mounts, modelMount{key: r.Key, epoch: r.Epoch})
	}
	for i, mount := range mounts {
		n.storage.directories[mount.key] = cmp.Or(n.storage.directories[mount.key], &modelDirectory{})
		mounts[i].directory, n.storage.reportedAt = n.storage.directories[mount.key], 0
	}
	return mounts, nil
}

func (n *modelNode) storagePass() {
	n.renewLeases()
	n.reconcileDirectories()
	n.countIfDue()
	v, seen := n.view, map[uint64]bool{}
	receive := func(id uint64, target string, step func(*modelTransfer) fsm.Command) {
		if target != n.id || seen[id] {
			return
		}
		seen[id], n.storage.transfers[id] = true, cmp.Or(n.storage.transfers[id], &modelTransfer{})
		t := n.storage.transfers[id]
		if t.result == nil {
			t.result = step(t)
		}
		if t.result != nil {
			n.report(t.result)
		}
	}
	for _, r := range v.Volumes {
		receive(r.Move.ID, r.Move.To, func(t *modelTransfer) fsm.Command { return n.receiveMove(r.Move, t) })
	}
	for _, r := range v.Restores {
		if r.Active() {
			receive(r.ID, r.Node, func(*modelTransfer) fsm.Command { return n.receiveRestore(r) })
		}
	}
	n.storeCheckpoints()
	for _, b := range v.Backups {
		receive(b.Run.ID, b.Run.To, func(t *modelTransfer) fsm.Command { return n.receiveStandby(b.Run, t) })
		if b.Standby.Node == n.id {
			n.storeBackup(b)
		}
		if run := b.History.ReadBack.Run; run.Node == n.id {
			n.report(fsm.EndReadBack{Key: b.Key, Run: run.ID, Node: n.id, Result: fsm.ReadBackWhole})
		}
		if run := b.Verification.Run; run.Node == n.id {
			n.report(fsm.EndVerification{Key: b.Key, Run: run.ID, Node: n.id, Passed: true})
		}
	}
}

// reconcileDirectories is volumes.Store.Reconcile and Report.
func (n *modelNode) reconcileDirectories() {
	v, s := n.view, &n.storage
	if s.reportedAt == v.Changed {
		return
	}
	for _, dir := range v.Directories {
		if dir.Node == n.id && dir.Remove > s.markers[dir.Key] {
			delete(s.directories, dir.Key)
			s.markers[dir.Key] = dir.Remove
		}
	}
	for _, r := range v.Volumes {
		switch epoch := s.markers[r.Key]; {
		case r.Node == n.id && r.State != fsm.VolumeReady && (r.State != fsm.VolumeNew || s.directories[r.Key] != nil):
			_ = n.open(r) // the report shows what is missing
		case r.Node != n.id && r.State == fsm.VolumeReady && epoch != 0 && (epoch == r.Replaces || epoch <= r.LostEpoch):
			delete(s.directories, r.Key)
		}
	}
	report := fsm.ReportVolumes{Node: n.id, Seen: v.Applied}
	for _, key := range slices.Sorted(maps.Keys(s.directories)) {
		r, _ := v.Volume(key)
		empty := s.directories[key].version == 0
		report.Directories = append(report.Directories, fsm.FoundDirectory{Key: key, Empty: empty, Epoch: s.markers[key],
			Outdated: n.outdatedCount(r),
			Written:  !empty && r.Node == n.id && r.Scope() == appspec.ScopeReplica && !v.ReplicaHadData(key)})
	}
	if next, _, err := fsm.Apply(v, v.Applied+1, v.Term, v.Stamp, report); err == nil && next.Changed != v.Changed {
		n.report(report)
	} else {
		s.reportedAt = v.Changed
	}
}

func (n *modelNode) enforcedDelay(v *fsm.State, key string) int64 {
	wanted, confirmed := v.WantedLease(key), v.ConfirmedLease(key)
	return cmp.Or(min(wanted, confirmed), wanted, confirmed).Milliseconds()
}

// renewLeases reads the committed state, as a node does after it has caught up with a leader.
func (n *modelNode) renewLeases() {
	v, leases := n.m.s, n.storage.leases
	if self, _ := v.Node(n.id); !n.hasLeader() || isDown(self.Status) {
		return
	}
	maps.DeleteFunc(leases, func(key string, _ modelLease) bool {
		r, _ := v.Volume(key)
		return n.enforcedDelay(v, key) == 0 || r.Node != n.id && !n.inUse(key)
	})
	for _, r := range v.Volumes {
		if r.Node != n.id {
			continue
		}
		if delay := n.enforcedDelay(v, r.Key); delay > 0 {
			leases[r.Key] = modelLease{expires: n.m.now + delay/2, grace: delay / 8}
			if wanted := v.WantedLease(r.Key); wanted != v.ConfirmedLease(r.Key) {
				n.report(fsm.ConfirmLease{Key: r.Key, Node: n.id, Epoch: r.Epoch, Delay: appspec.Duration(wanted)})
			}
		}
	}
}

// enforceLeases is the watchdog. The containers use all of their grace period.
func (n *modelNode) enforceLeases() {
	for _, c := range n.containers {
		for _, mount := range c.mounts {
			if lease, held := n.storage.leases[mount.key]; held && n.m.now >= lease.expires+lease.grace {
				n.kill(c, "the lease of volume "+mount.key+" expired")
			}
		}
	}
}

// readVolume is the source's side of a round. A volume that is still new may have no directory.
func (n *modelNode) readVolume(target *modelNode, key string, mustBeIdle bool) (*modelDirectory, error) {
	r, _ := n.view.Volume(key)
	switch {
	case !target.reaches(n):
		return nil, fmt.Errorf("node %s does not respond", n.id)
	case mustBeIdle && n.inUse(key):
		return nil, fmt.Errorf("a container on %s may still write to %s", n.id, key)
	}
	err := n.open(r)
	return n.storage.directories[key], err
}

func (n *modelNode) receiveMove(move fsm.VolumeMove, t *modelTransfer) fsm.Command {
	records := n.view.MoveOf(move.ID)
	source, final := n.m.node(records[0].Node), n.view.MoveIdle(move.ID)
	if !final && move.Phase != fsm.MoveCopying || n.reaches(source) && (len(source.view.MoveOf(move.ID)) == 0 || final && !source.view.MoveIdle(move.ID)) {
		return nil
	}
	finish := fsm.FinishMove{ID: move.ID, Node: n.id}
	for _, r := range records {
		directory, err := source.readVolume(n, r.Key, final)
		if err != nil {
			return fsm.AbortMove{ID: move.ID, Node: n.id, Reason: err.Error()}
		}
		if directory != nil {
			n.storage.staged[stagedKey{move.Incoming(), r.Key}], finish.Copied = directory.version, append(finish.Copied, r.Key)
		}
	}
	if final {
		return finish
	}
	n.report(fsm.ReportMove{ID: move.ID, Node: n.id, Copied: true})
	return nil
}

func isLastRound(v *fsm.State, id uint64) bool {
	records := v.StandbyRunOf(id)
	return len(records) > 0 && !slices.ContainsFunc(records, func(b fsm.BackupRecord) bool {
		return b.Run.Phase != fsm.StandbyFrozen || b.Run.Method == appspec.QuiesceStop && !v.VolumeIdle(b.SourceKey())
	})
}

// receiveStandby takes two passes for the last round, so that a container has time to disturb it.
func (n *modelNode) receiveStandby(run fsm.StandbyRun, t *modelTransfer) fsm.Command {
	records, source := n.view.StandbyRunOf(run.ID), n.m.node(run.From)
	abort := func(reason string) fsm.Command { return fsm.AbortStandby{ID: run.ID, Node: n.id, Reason: reason} }
	switch {
	case run.Phase == fsm.StandbySyncing && t.sent:
		for _, b := range records {
			if run.Of != "" {
				n.storage.staged[stagedKey{run.Incoming(), b.Key}] = t.read[b.Key]
			} else {
				n.storage.standby[slotKey{b.Key, b.Run.Slot}] = slotContent{run.ID, t.read[b.Key]}
			}
		}
		return fsm.FinishStandby{ID: run.ID, Node: n.id, Bytes: make([]int64, len(records))}
	case run.Phase != fsm.StandbyCopying && t.read == nil:
		return abort("orchd was restarted during the copy")
	case !n.reaches(source):
		return abort("node " + source.id + " does not respond")
	case t.sent:
		n.m.propose(source.id, fsm.ConfirmStandby{ID: run.ID, Node: source.id})
	case run.Phase == fsm.StandbyCopying && len(source.view.StandbyRunOf(run.ID)) > 0:
		t.read = map[string]int{}
		for _, b := range records {
			if _, err := source.readVolume(n, b.SourceKey(), false); err != nil {
				return abort(err.Error())
			}
			if run.Of == "" {
				n.m.checkSlotWrite(n, b.Key, b.Run.Slot)
				delete(n.storage.standby, slotKey{b.Key, b.Run.Slot})
			}
		}
		n.report(fsm.ReportStandby{ID: run.ID, Node: n.id, Copied: true})
	case len(t.read) > 0 || isLastRound(n.view, run.ID) && isLastRound(source.view, run.ID):
		if err := source.sendLastRound(n, records, t); err != nil {
			return abort(err.Error())
		}
	}
	return nil
}

// sendLastRound is the source's side. Its first call begins to read, and its second call ends the round.
func (n *modelNode) sendLastRound(target *modelNode, records []fsm.BackupRecord, t *modelTransfer) error {
	began := len(t.read) > 0
	n.m.busy = true
	for _, b := range records {
		key, pauses := b.SourceKey(), b.Run.Method == appspec.QuiescePause
		directory, err := n.readVolume(target, key, !pauses && !began)
		switch {
		case err != nil || directory == nil:
			return cmp.Or(err, errDataMissing)
		case !began:
			t.read[b.Key] = directory.version
			n.m.noteCopy(b.Key, b.Run.ID, key)
			if pauses {
				n.storage.frozenUntil[key] = min(b.Run.Deadline, n.m.now+2*slowPassInterval)
			}
		case pauses && !n.isFrozen([]string{key}):
			return errors.New("the freeze was broken")
		case directory.version != t.read[b.Key]:
			t.read[b.Key] = tornCopy
		}
	}
	if t.sent = began; t.sent {
		for _, b := range records {
			delete(n.storage.frozenUntil, b.SourceKey())
		}
	}
	return nil
}

func (n *modelNode) receiveRestore(r fsm.VolumeRestore) fsm.Command {
	for _, volume := range r.Volumes {
		at := stagedKey{r.Incoming(), volume.Key}
		if _, staged := n.storage.staged[at]; staged {
			continue
		}
		version, ok := n.fetch(volume.From)
		if !ok || r.Phase != fsm.RestoreStaging {
			return fsm.AbortRestore{ID: r.ID, Node: n.id, Reason: "cannot read " + volume.From.Describe()}
		}
		n.storage.staged[at] = version
	}
	if r.Phase == fsm.RestoreStaging {
		n.report(fsm.ReportRestore{ID: r.ID, Node: n.id})
	} else if n.view.RestoreIdle(r) {
		return fsm.FinishRestore{ID: r.ID, Node: n.id}
	}
	return nil
}

func (n *modelNode) fetch(from fsm.RestoreSource) (version int, ok bool) {
	if from.Backup != "" {
		backup := cmp.Or(n.m.repository.find(from.Backup), n.m.checkpoints.find(from.Backup))
		return backup.version, backup.id != "" && !n.noRepository
	}
	holder := n.m.node(from.Node)
	for slot := range 2 {
		if content := holder.storage.standby[slotKey{from.Key, slot}]; content.id == from.Copy {
			return content.version, n.reaches(holder)
		}
	}
	return 0, false
}
