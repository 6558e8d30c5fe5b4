package plan

import (
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// RestorePlan describes what a restore does.
type RestorePlan struct {
	Request string               `json:"request,omitempty"` // identifies the restore once it has begun
	Node    string               `json:"node"`
	Volumes []fsm.RestoredVolume `json:"volumes"`
	Now     int64                `json:"now"` // cluster time (ms), for the age of the data
	// Replaces are the volumes that have data now.
	Replaces []VolumeInfo `json:"replaces"`
	// Pauses are the services that have a container on these volumes.
	Pauses   []string `json:"pauses"`
	Warnings []string `json:"warnings"`
}

// SameEffect compares what a user has to agree to.
func SameEffect(p, other RestorePlan) bool {
	return p.Node == other.Node && slices.Equal(p.Volumes, other.Volumes) &&
		slices.EqualFunc(p.Replaces, other.Replaces, func(a, b VolumeInfo) bool { return a.Name == b.Name && a.NodeDown == b.NodeDown })
}

// Restore returns what a restore from a source would do, or why it is refused. as names a new
// volume to restore to. Without a node, one is chosen.
func Restore(v *fsm.State, from fsm.RestoreSource, as, node string) (RestorePlan, error) {
	plan := RestorePlan{Node: node, Replaces: []VolumeInfo{}, Pauses: []string{}}
	var err error
	if plan.Volumes, err = restoredVolumes(v, from, as); err != nil {
		return plan, err
	}

	if plan.Node == "" {
		plan.Node, err = v.ChooseRestoreNode(plan.Volumes)
	} else {
		err = v.CheckRestoreNode(plan.Volumes, plan.Node)
	}
	if err != nil {
		return plan, err
	}
	if _, err := Try(v, fsm.BeginRestore{Request: "plan", Node: plan.Node, Volumes: plan.Volumes}); err != nil {
		return plan, err
	}

	for _, volume := range plan.Volumes {
		record, _ := v.Volume(volume.Key)
		if record.Node != "" && record.State != fsm.VolumeNew && (!record.Missing || record.Outdated) {
			plan.Replaces = append(plan.Replaces, recordInfo(v, record))
		}

		for _, row := range v.VolumeRows(volume.Key) {
			if !slices.Contains(plan.Pauses, row.Service) {
				plan.Pauses = append(plan.Pauses, row.Service)
			}
		}
		plan.Warnings = append(plan.Warnings, plan.warningsAbout(v, volume)...)
	}

	return plan, nil
}

// restoredVolumes returns the volumes that a source is restored to. A standby copy takes along those
// that were frozen with it, because containers expect them to agree.
func restoredVolumes(v *fsm.State, from fsm.RestoreSource, as string) (volumes []fsm.RestoredVolume, err error) {
	if as != "" {
		if err := CheckVolumeName(as); err != nil {
			return nil, err
		}
		record, _ := v.Volume(as)
		wasCreated := record.Node != "" && record.State != fsm.VolumeNew
		if wasCreated || len(v.DataLocations(as)) > 0 {
			return nil, fmt.Errorf("%w: --as %s: that volume exists: choose another name, or delete it with 'orchctl volume rm %[2]s'", fsm.ErrVolumeConflict, as)
		}
		return []fsm.RestoredVolume{{Key: as, Epoch: record.Epoch, From: from}}, nil
	}

	record, recorded := v.Volume(from.Key)
	if from.Backup != "" || from.Dump || !recorded {
		return []fsm.RestoredVolume{{Key: from.Key, Epoch: record.Epoch, From: from}}, nil
	}

	for _, member := range v.VolumeGroup(from.Key) {
		theirs, readable := v.StandbyOf(member.Key)
		switch {
		case theirs.Copy == 0 || theirs.Dump:
		case theirs.Copy != from.Copy || !readable:
			return nil, fmt.Errorf("%w: volumes %s and %s are mounted together, and have no standby copies from the same moment: restore each from a backup with --from ID, or this one with --as NEW",
				fsm.ErrVolumeConflict, from.Key, member.Key)
		default:
			volumes = append(volumes, fsm.RestoredVolume{Key: member.Key, Epoch: member.Epoch, From: theirs})
		}
	}

	return volumes, nil
}

func (p RestorePlan) warningsAbout(v *fsm.State, volume fsm.RestoredVolume) (warnings []string) {
	record, _ := v.Volume(volume.Key)
	name, _, _ := appspec.ParseVolumeKey(volume.Key)
	if _, lost := v.OwnerLoss(record); lost {
		warnings = append(warnings, fmt.Sprintf("%s is down. If it is only cut off, its containers may still accept writes to %s until it reaches the leader, "+
			"and those will not be in the restored volume. Switch it off if you can", record.Node, volume.Key))
	}
	if b, _ := v.BackupRecord(volume.Key); volume.From.Backup == "" && volume.From.Key == volume.Key && !record.HasHistory(b.Standby.Epoch) {
		warnings = append(warnings, fmt.Sprintf("this copy is from before the data of %s were last imported, restored or abandoned", volume.Key))
	}

	if project := volume.From.Project; project != "" && volume.From.Key == volume.Key {
		plainOwner, _ := v.VolumeOwner(volume.From.NameInFile)
		if owner, _ := v.VolumeOwner(name); owner != "" && owner != project {
			warnings = append(warnings, fmt.Sprintf("this is a backup of project %s, but volume %s belongs to project %s, which gets these data", project, volume.Key, owner))
		} else if plainOwner == project && volume.From.NameInFile != name && len(v.VolumeUsers(name)) == 0 {
			warnings = append(warnings, fmt.Sprintf("this was the volume %s of project %s, which has another volume of that name now and will not use these data", volume.From.NameInFile, project))
		}
	}

	// This is no refusal, because restored replicas may become healthy only when all are restored.
	for _, row := range v.VolumeRows(volume.Key) {
		sv, _ := v.Service(row.Service)
		if out := v.ReplicaOut(sv, row.Number); out != "" && v.ReplicaFault(sv, row.Number) == "" {
			warnings = append(warnings, fmt.Sprintf("this stops %s/%d and replaces its data while %s", row.Service, row.Number, out))
		}
	}

	for _, other := range v.VolumeGroup(volume.Key) {
		if slices.ContainsFunc(p.Volumes, func(restored fsm.RestoredVolume) bool { return restored.Key == other.Key }) {
			continue
		}

		warning := fmt.Sprintf("%s is mounted together with %s, and is not restored with it", other.Key, volume.Key)
		if other.Outdated {
			warning += "; it went back in time, so their services wait: " + other.OutdatedRemedy()
		} else if _, lost := v.OwnerLoss(other); lost || other.Missing {
			warning += fmt.Sprintf("; their services wait until you restore it or run 'orchctl volume move %s %s --abandon-data'", other.Key, p.Node)
		}
		warnings = append(warnings, warning)
	}

	return warnings
}
