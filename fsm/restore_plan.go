package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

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
