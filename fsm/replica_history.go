package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// The values of ORCH_VOLUME_HISTORY.
const (
	historyNew      = "new"
	historyExisting = "existing"
	historyLost     = "lost"
)

// VolumeHistory tells a container whether its replica has data ("existing"), has never had any
// ("new"), or has lost them ("lost"). hasData looks at the disk. With several replica volumes, one
// loss is enough for "lost". It returns "" for a spec without any.
func (s *State) VolumeHistory(spec appspec.Spec, number int, hasData func(key string) bool) string {
	if s.AtLevel() < BackupLevel || !spec.HasScope(appspec.ScopeReplica) {
		return ""
	}
	history := historyNew
	for _, v := range spec.Volumes {
		switch key := v.Key(number); {
		case v.Scope != appspec.ScopeReplica:
		case hasData(key):
			history = historyExisting
		case s.ReplicaHadData(key):
			return historyLost
		}
	}
	return history
}

// ReplicaHadData reports whether a replica's volume has ever had data.
func (s *State) ReplicaHadData(key string) bool {
	_, found := slices.BinarySearch(s.UsedReplicas, key)
	return found
}

// noteReplicaData records that a replica's volume has or had data.
func (d *draft) noteReplicaData(r VolumeRecord) {
	if i, found := slices.BinarySearch(d.UsedReplicas, r.Key); !found && r.Scope() == appspec.ScopeReplica && d.AtLevel() >= BackupLevel {
		d.UsedReplicas, d.Changed = slices.Insert(slices.Clone(d.UsedReplicas), i, r.Key), d.index
	}
}

// forgetRemovedReplicas drops the history of the volumes of which no replica is left.
func (d *draft) forgetRemovedReplicas() {
	d.UsedReplicas = filter(d.UsedReplicas, func(key string) bool {
		name, _, _ := appspec.ParseVolumeKey(key)
		return slices.ContainsFunc(d.Volumes, func(r VolumeRecord) bool { return r.Name() == name })
	})
}
