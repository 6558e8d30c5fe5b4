package storage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// ImpairedVolumes lists the volumes whose data cannot be reached. A dead node is reported
// separately.
func ImpairedVolumes(v *fsm.State) (out []api.Impairment) {
	for _, r := range v.Volumes {
		owner, member := v.Node(r.Node)
		var reason, remedy string
		ownerRemoved := r.Node != "" && (!member || owner.Status == fsm.NodeLeft)
		switch {
		case r.Outdated && !ownerRemoved:
			out = append(out, api.Impairment{What: "volume", Subject: r.Key, Reason: r.Key + " " + r.OutdatedReason(),
				Meaning: "no container starts on it; " + r.OutdatedRemedy()})
			continue
		case r.Missing && !r.Outdated:
			reason, remedy = fmt.Sprintf("the data of %s are missing on %s", r.Key, r.Node), "put that node's volume directory back"
		case ownerRemoved:
			reason = fmt.Sprintf("%s is on %s, which is no longer in the cluster", r.Key, r.Node)
			remedy = "join that node again under its name"
		case r.Node == "" && v.RepositoryReadOnly(): // 'backup restore' says how it continues
			continue
		case r.Node == "" && r.State == fsm.VolumeExpected && !v.IsPreview(r.Project):
			reason, remedy = fmt.Sprintf("the data of %s have not been found on exactly one node", r.Key), "join the node that has them"
		default:
			continue
		}

		if v.MayRestore(r.Key) {
			remedy += fmt.Sprintf(", or run 'orchctl volume restore %s'", r.Key)
		}

		target := "NODE"
		if r.Node != "" {
			target = cmp.Or(control.NodeForEmptyReplica(v, r), target)
		}
		out = append(out, api.Impairment{What: "volume", Subject: r.Key, Reason: reason, Meaning: fmt.Sprintf(
			"no container starts on it; %s, or run 'orchctl volume import %s', or give up the data with 'orchctl volume move %[2]s %s --abandon-data'",
			remedy, r.Key, target)})
	}

	return out
}

// VolumeNotes returns warnings about volumes that work, but whose data are at risk or unused.
func VolumeNotes(v *fsm.State) (notes []fsm.CodedNote) {
	for _, sv := range v.Services {
		if sv.Removing || len(v.Rows(sv.Name)) == 0 {
			continue
		}

		for _, volume := range sv.Spec.Volumes {
			if note := api.UnscopedWarning(v, sv.Spec, volume); note != "" {
				notes = append(notes, fsm.CodedNote{Code: "volume-without-scope",
					Subjects: []fsm.Cause{{Service: sv.Name, Volume: volume.Name}},
					Message:  fmt.Sprintf("service %s: volume %s: %s", sv.Name, volume.Name, note)})
			}
		}
	}

	for _, r := range v.Volumes {
		if r.State != fsm.VolumeReady || r.Moving() {
			continue
		}

		others := slices.DeleteFunc(v.DataLocations(r.Key), func(node string) bool { return v.SameLocation(r.Node, node) })
		for _, dir := range v.DirectoriesOf(r.Key) {
			// Nobody must be told to delete the only copy of the last writes.
			if i := slices.Index(others, dir.Node); i >= 0 && r.LostEpoch != 0 && dir.Epoch == r.LostEpoch {
				others = slices.Delete(others, i, i+1)
				notes = append(notes, fsm.CodedNote{Code: "writes-not-restored",
					Subjects: []fsm.Cause{{Volume: r.Key, Node: dir.Node}},
					Message: fmt.Sprintf("volume %s was restored without its last writes; they are only on %s, "+
						"which keeps them in .previous when it returns", r.Key, dir.Node)})
			}
		}

		if len(others) > 0 {
			notes = append(notes, fsm.CodedNote{Code: "unused-data", Subjects: []fsm.Cause{{Volume: r.Key}},
				Message: fmt.Sprintf("volume %s is on %s; data under its name on %s are not used: "+
					"see 'orchctl volume ls', and delete them with 'orchctl volume rm %[1]s --node NODE'",
					r.Key, r.Node, strings.Join(others, ", "))})
		}
	}

	return notes
}
