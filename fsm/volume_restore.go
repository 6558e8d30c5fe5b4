package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"orch/fsm/appspec"
)

// RestorePhase is the progress of a restore. Phases only move forward.
type RestorePhase string

// The phases of a restore.
const (
	// RestoreStaging means that the target is writing the new directories. The containers run.
	RestoreStaging RestorePhase = "staging"
	// RestoreStaged means that they are complete. The leader stops the containers when the target
	// can run them.
	RestoreStaged RestorePhase = "staged"
	// RestoreFrozen means that the containers are being stopped and none may start. Once RestoreIdle
	// holds, the target proposes FinishRestore.
	RestoreFrozen RestorePhase = "frozen"
	RestoreDone   RestorePhase = "done"
	RestoreFailed RestorePhase = "failed"
)

// VolumeRestore replaces the data of one volume, or of several that are mounted together. It stays
// in the state for a while after it has ended, so that its outcome can be read.
type VolumeRestore struct {
	ID      uint64           `json:"id"`      // the index of its BeginRestore
	Request string           `json:"request"` // see BeginRestore
	Node    string           `json:"node"`    // the target
	Volumes []RestoredVolume `json:"volumes"`
	Phase   RestorePhase     `json:"phase"`
	Since   int64            `json:"since"` // timestamp of the phase, ms
	// Automatic marks a restore that the leader began for IfLostRestore. LossIndex is the
	// OwnerLoss.Index on which that was based.
	Automatic bool   `json:"automatic,omitempty"`
	LossIndex uint64 `json:"loss_index,omitempty"`
	// OwnerLost is true if an owner was down when the restore began. Its data are kept even if it
	// returns in time, because the user was told so.
	OwnerLost bool `json:"owner_lost,omitempty"`
	// Failures counts the failed restores of these volumes in a row, including this one.
	Failures int    `json:"failures,omitempty"`
	Reason   string `json:"reason,omitempty"` // why it failed
	// Damage names the files of the standby copy that did not match their checksums.
	Damage string `json:"damage,omitempty" level:"20"`
	// OpenedBackup is the project that it fills, if it is of a RestoreOpenedBackup. Bytes is then its size.
	OpenedBackup string `json:"opened_backup,omitempty" level:"20"`
	Bytes        int64  `json:"bytes,omitempty" level:"20"`
}

// RestoredVolume is one volume of a restore.
type RestoredVolume struct {
	Key string `json:"key"`
	// Epoch is the one that is replaced; 0 for a volume without an owner or without a record.
	Epoch uint64        `json:"epoch,omitempty"`
	From  RestoreSource `json:"from"`
}

// RestoreSource is a standby copy or a backup.
type RestoreSource struct {
	Key string `json:"key"` // of the volume that it was made of
	// Copy and Node identify a standby copy, and Backup a snapshot in the repository.
	Copy   uint64 `json:"copy,omitempty"`
	Node   string `json:"node,omitempty"`
	Backup string `json:"backup,omitempty"`
	At     int64  `json:"at"` // the time of the data, ms
	Dump   bool   `json:"dump,omitempty"`
	// Project and NameInFile are the tags of a backup that say whose volume it was. Older backups have none.
	Project    string `json:"project,omitempty" level:"18"`
	NameInFile string `json:"name_in_file,omitempty" level:"18"`
}

// StandbyOf returns the standby copy of a key, and whether it can be read now.
func (s *State) StandbyOf(key string) (source RestoreSource, readable bool) {
	b, _ := s.BackupRecord(key)
	c := b.Standby
	return RestoreSource{Key: key, Copy: c.ID, Node: c.Node, At: c.At, Dump: c.Dump}, c.ID != 0 && !c.Missing && s.nodeUp(c.Node)
}

// Describe names the source for a message.
func (r RestoreSource) Describe() string {
	if r.Backup != "" {
		return fmt.Sprintf("backup %.8s of %s", r.Backup, r.Key)
	}
	return fmt.Sprintf("the standby copy of %s on %s", r.Key, r.Node)
}

// Age returns the age of the data at a time (ms), in whole seconds.
func (r RestoreSource) Age(now int64) time.Duration {
	return time.Duration(max(0, now-r.At)/1000) * time.Second
}

// Active reports whether the restore has not ended.
func (r VolumeRestore) Active() bool {
	return r.ID != 0 && r.Phase != RestoreDone && r.Phase != RestoreFailed
}

// Incoming returns the name under which the target stages the new directories.
func (r VolumeRestore) Incoming() string { return "restore-" + strconv.FormatUint(r.ID, 10) }

// Keys lists the volumes that are restored.
func (r VolumeRestore) Keys() (keys []string) {
	for _, v := range r.Volumes {
		keys = append(keys, v.Key)
	}
	return keys
}

func (r VolumeRestore) includes(key string) bool {
	return slices.ContainsFunc(r.Volumes, func(v RestoredVolume) bool { return v.Key == key })
}

// Progress describes the phase of an active restore.
func (r VolumeRestore) Progress() string {
	switch {
	case r.Phase == RestoreStaging:
		return "copying the data to " + r.Node
	case !slices.ContainsFunc(r.Volumes, func(v RestoredVolume) bool { return v.Epoch != 0 }):
		return "copied to " + r.Node // a volume without an owner has no running containers
	case r.Phase == RestoreStaged:
		return "copied to " + r.Node + "; its containers stop next"
	}
	return "stopping its containers"
}

// LastRestore returns the newest restore of a volume, which may have ended.
func (s *State) LastRestore(key string) (VolumeRestore, bool) {
	for _, r := range slices.Backward(s.Restores) {
		if r.includes(key) {
			return r, true
		}
	}
	return VolumeRestore{}, false
}

// RestoreOf returns the active restore of a volume.
func (s *State) RestoreOf(key string) (VolumeRestore, bool) {
	if r, _ := s.LastRestore(key); r.Active() {
		return r, true
	}
	return VolumeRestore{}, false
}

// ActiveRestore returns the restore with that ID, unless it has ended.
func (s *State) ActiveRestore(id uint64) (VolumeRestore, bool) {
	i := slices.IndexFunc(s.Restores, func(r VolumeRestore) bool { return r.ID == id && r.Active() })
	if i < 0 {
		return VolumeRestore{}, false
	}
	return s.Restores[i], true
}

func (s *State) checkNotRestoring(key string) error {
	if _, active := s.RestoreOf(key); active {
		return fmt.Errorf("%w: volume %s is being restored: wait for that, or run 'orchctl volume restore %[2]s --cancel'", ErrVolumeConflict, key)
	}
	return nil
}

// RestoreIdle reports whether a restore is frozen, and nothing that mounts its volumes may be
// running on a node that is up. A node that is down cannot confirm that. It does not have to: what
// runs there keeps the old directory.
func (s *State) RestoreIdle(r VolumeRestore) bool {
	mayRun := func(row Container) bool { return s.nodeUp(row.Node) && (!row.Paused || row.Observed != Stopped) }
	return r.Phase == RestoreFrozen && s.RestoreBlocker(r) == "" &&
		!slices.ContainsFunc(r.Keys(), func(key string) bool { return slices.ContainsFunc(s.VolumeRows(key), mayRun) })
}

// RestoreBlocker describes a job or before command that a restore has to wait for, or is "".
func (s *State) RestoreBlocker(r VolumeRestore) string {
	for _, key := range r.Keys() {
		if sv, running := s.Service(s.VolumeTask(key)); running && s.nodeUp(sv.Task.Node) {
			return fmt.Sprintf("the before command of %s is running", sv.Name)
		}
		if job, node := s.VolumeJob(key); job != "" && s.nodeUp(node) {
			return fmt.Sprintf("job %s is running", job)
		}
	}
	return ""
}

func (s *State) nodeUp(id string) bool {
	n, member := s.Node(id)
	return member && !n.Status.gone()
}

// checkRestores checks that a volume has one active restore at most, and is frozen only by that.
func checkRestores(s *State) error {
	for i, r := range s.Restores {
		outOfOrder := i > 0 && s.Restores[i-1].ID >= r.ID
		if outOfOrder || len(r.Volumes) == 0 {
			return fmt.Errorf("restore %d is out of order or has no volume", r.ID)
		}
		for _, key := range r.Keys() {
			if last, _ := s.LastRestore(key); r.Active() && last.ID != r.ID {
				return fmt.Errorf("volume %s has the restores %d and %d", key, r.ID, last.ID)
			}
		}
	}

	for _, v := range s.Volumes {
		r, active := s.RestoreOf(v.Key)
		frozenWithoutRestore := v.Restoring && r.Phase != RestoreFrozen
		movesDuringRestore := active && v.Moving()
		if frozenWithoutRestore || movesDuringRestore {
			return fmt.Errorf("volume %s is frozen without a restore, or moves during one", v.Key)
		}
	}

	return nil
}

// OwnerLoss says since when no node with a volume's directory has been up.
type OwnerLoss struct {
	Since int64 // timestamp, ms; 0 if the owner is no longer in the state
	// Index is the last that changed one of these nodes. It differs after one of them was back.
	Index uint64
}

// OwnerLoss reports whether the owner of a volume is lost.
func (s *State) OwnerLoss(r VolumeRecord) (loss OwnerLoss, lost bool) {
	owner, _ := s.Node(r.Node)
	for _, id := range append(owner.SharedWith(), r.Node) {
		if s.nodeUp(id) {
			return OwnerLoss{}, false
		}
		n, _ := s.Node(id)
		loss = OwnerLoss{max(loss.Since, n.Since), max(loss.Index, n.Index)}
	}
	return loss, r.Node != ""
}

// HasHistory reports whether the data of an epoch are an earlier state of the volume's current
// data: since then it has been moved at most, and not imported, restored or abandoned.
func (r VolumeRecord) HasHistory(epoch uint64) bool {
	return epoch >= cmp.Or(r.FirstEpoch, r.Epoch) && epoch <= r.Epoch
}

// AutomaticRestore returns what IfLostRestore restores for a volume whose owner is lost: that volume
// and those that are mounted together with it, from one freeze. The error says why that cannot be.
func (s *State) AutomaticRestore(r VolumeRecord) (volumes []RestoredVolume, err error) {
	for _, member := range s.MoveGroup(r) {
		b, _ := s.BackupRecord(member.Key)
		from, readable := s.StandbyOf(member.Key)
		_, leased := s.LeaseDelay(member.Key)
		switch {
		case member.Outdated:
			return nil, fmt.Errorf("%s went back in time, and its newer directory may return", member.Key)
		case s.WantedLease(member.Key) == 0:
			return nil, fmt.Errorf("it is mounted together with %s, which does not have if_lost: restore", member.Key)
		case !leased:
			return nil, fmt.Errorf("%s was lost before it confirmed if_lost: restore for %s, so it may still be writing", member.Node, member.Key)
		case from.Copy == 0 || from.Dump:
			return nil, fmt.Errorf("%s has no standby copy", member.Key)
		case !member.HasHistory(b.Standby.Epoch):
			return nil, fmt.Errorf("%s is from before the volume's data were last replaced", from.Describe())
		case !readable:
			return nil, fmt.Errorf("%s is missing, or that node is down", from.Describe())
		case len(volumes) > 0 && volumes[0].From.Copy != from.Copy:
			return nil, fmt.Errorf("the standby copies of %s and %s were not made together", volumes[0].Key, member.Key)
		}

		volumes = append(volumes, RestoredVolume{Key: member.Key, Epoch: member.Epoch, From: from})
	}

	if len(volumes) == 0 {
		return nil, errors.New("it is not on any node")
	}

	return volumes, nil
}

// ChooseRestoreNode returns the first node that CheckRestoreNode accepts. It tries the owner, then
// the node of the standby copy, which needs no transfer, and then all others.
func (s *State) ChooseRestoreNode(volumes []RestoredVolume) (string, error) {
	record, _ := s.Volume(volumes[0].Key)
	candidates := []string{record.Node, volumes[0].From.Node}
	for _, n := range s.Nodes {
		candidates = append(candidates, n.ID)
	}
	var first error
	for _, node := range filter(candidates, s.nodeUp) {
		err := s.CheckRestoreNode(volumes, node)
		if err == nil {
			return node, nil
		}
		first = cmp.Or(first, err)
	}
	return "", cmp.Or(first, fmt.Errorf("%w: no node is up", ErrNodeDown))
}

// CheckRestoreNode refuses a node on which the users of restored volumes could not run.
func (s *State) CheckRestoreNode(volumes []RestoredVolume, node string) error {
	n, _ := s.Node(node)
	for _, v := range volumes {
		if record, _ := s.Volume(v.Key); record.Node == node && s.nodeUp(node) {
			continue
		}
		if n.Status != NodeAlive || n.Leaving() {
			return fmt.Errorf("%w: %s is down, drained or leaving", ErrNodeDown, node)
		}

		for _, other := range s.VolumeGroup(v.Key) {
			restored := slices.ContainsFunc(volumes, func(v RestoredVolume) bool { return v.Key == other.Key })
			_, lost := s.OwnerLoss(other)
			hasData := other.Node != "" && !lost && !other.Missing
			if !restored && hasData && !s.SameLocation(other.Node, node) {
				return fmt.Errorf("%w: volume %s is mounted together with %s, which is on %s: restore it there, or run 'orchctl volume move %[3]s %[5]s' first",
					ErrVolumeConflict, v.Key, other.Key, other.Node, node)
			}
		}

		if err := s.checkUsersFit(v.Key, n); err != nil {
			return err
		}
	}

	return nil
}

// checkUsersFit refuses a node that lacks the labels of a volume's users, or has no room for one more
// replica.
func (s *State) checkUsersFit(key string, n Node) error {
	name, _, _ := appspec.ParseVolumeKey(key)
	replicas := filter(s.Volumes, func(r VolumeRecord) bool { return r.Name() == name && r.Key != key && r.Node == n.ID })
	for _, user := range s.VolumeUsers(name) {
		switch sv, _ := s.Service(user); {
		case sv.Removing:
		case !n.Matches(sv.Spec):
			return fmt.Errorf("%w: service %s uses %s, and its nodes: do not match the labels of %s", ErrVolumeConflict, user, name, n.ID)
		case len(replicas) >= max(1, sv.Spec.Scale.PerNode):
			return fmt.Errorf("%w: %s already has %s, another replica of %s", ErrVolumeConflict, n.ID, replicas[0].Key, user)
		}
	}
	return nil
}

// LostVolumeRemedy suggests, to end a list of remedies, what to do about data that do not come back.
func (s *State) LostVolumeRemedy(key string) string {
	abandon := fmt.Sprintf("give up the data with 'orchctl volume move %s NODE --abandon-data'", key)
	if !s.MayRestore(key) {
		return "or " + abandon
	}
	return fmt.Sprintf("run 'orchctl volume restore %s', or %s", key, abandon)
}

// MayRestore reports whether a volume has a standby copy that could replace it, or may have backups.
func (s *State) MayRestore(key string) bool {
	if from, readable := s.StandbyOf(key); readable && !from.Dump {
		return true
	}
	_, v, declared := s.BackupOwner(key)
	return s.BackupRepository != nil && declared && len(v.Backup.Dump) == 0
}

// IsImported reports whether the data were imported or restored under a new name. Without a Project,
// they belong to the first project that mounts them.
func (r VolumeRecord) IsImported() bool {
	beganAsCopy := r.Incoming != "" && r.Replaces == 0 // a staged copy became its first directory
	return r.Unclaimed || beganAsCopy || r.TakeOver.IsUnfinished()
}

// recordOrigin notes that a volume has been restored from a backup. If the restore has created it
// under its former name, it returns to the backup's project, and gets its name in that project's file.
func (d *draft) recordOrigin(v RestoredVolume) {
	record := d.editVolume(v.Key)
	record.FromBackup = cmp.Or(record.FromBackup, d.index)

	name := record.Name()
	replacesClaimedData := v.Epoch != 0 && !record.Unclaimed
	if v.Key != v.From.Key || replacesClaimedData || len(d.VolumeUsers(name)) > 0 {
		return
	}

	record.Unclaimed = true
	project := v.From.Project
	owner, owned := d.VolumeOwner(name)
	ownedByOther := owned && owner != project
	if ownedByOther || !appspec.ValidProjectName(project) || d.IsPreview(project) {
		return
	}
	record.Project = project

	nameInFile := v.From.NameInFile
	// A project that already has a volume for that name keeps it.
	plainOwner, _ := d.VolumeOwner(nameInFile)
	known := d.SeparatedNames(project).Volumes
	if appspec.ValidName(nameInFile) && plainOwner != project && known[nameInFile] == "" && !hasValue(known, name) {
		d.recordSeparated(appspec.Spec{Project: project,
			Separated: appspec.Separated{Volumes: map[string]string{nameInFile: name}}})
	}
}

// markClaimed notes that a service mounts a volume.
func (d *draft) markClaimed(name string) {
	for _, r := range d.Volumes {
		if r.Unclaimed && r.Name() == name {
			d.editVolume(r.Key).Unclaimed = false
		}
		if r.TakeOver.IsUnfinished() && r.Name() == name {
			d.editVolume(r.Key).TakeOver.Mounted = true
		}
	}
}

// claimsRestored reports whether a command asks for a restored volume as its project's own. An isolated
// project may do that although the name lacks its prefix, because the data are older than its isolation.
func (s *State) claimsRestored(p PutService, name string) bool {
	return slices.Contains(p.OwnVolumes, name) && !s.IsPreview(p.Spec.Project) &&
		slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Unclaimed && r.Name() == name })
}

// FollowsRestore reports whether the standby copy with that ID was made after the volume's data came
// from a backup.
func (s *State) FollowsRestore(key string, copyID uint64) bool {
	record, _ := s.Volume(key)
	return record.FromBackup != 0 && copyID > record.FromBackup
}
