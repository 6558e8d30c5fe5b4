package fsm

import (
	"time"

	"orch/fsm/appspec"
)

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
