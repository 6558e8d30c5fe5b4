package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// MovePlan describes what a move does.
type MovePlan struct {
	Volume VolumeInfo `json:"volume"` // before the move
	To     string     `json:"to"`
	// Copies is false if there is nothing to copy: no data, or the target has the same directory.
	Copies bool `json:"copies"`
	// Along are the volumes that containers mount together with this one. A move takes them along;
	// abandoning leaves them where they are.
	Along []string `json:"along"`
	// Pauses are the services that have a container on these volumes.
	Pauses []string `json:"pauses"`
	// TargetHasData is set if the target has a directory of this name with files in it.
	TargetHasData bool `json:"target_has_data"`
	// KeptCopy says where the standby copy of abandoned data goes once the next one has replaced it.
	KeptCopy string `json:"kept_copy,omitempty"`
	// After is less than the move's ID and its resulting epoch, and at least those of earlier
	// moves.
	After uint64 `json:"after"`
}

// Move returns what a command would do in a state, or why it is refused.
func Move(v *fsm.State, c fsm.MoveVolume) (MovePlan, error) {
	record, recorded := v.Volume(c.Key)
	switch {
	case !recorded:
		return MovePlan{}, immovableError(v, c.Key)
	case !c.Abandon && record.Node == "" && !v.Claimable(record):
		_, status := recordStatus(v, record)
		return MovePlan{}, fmt.Errorf("%w: volume %s is not on any node (%s): run 'orchctl volume restore' or 'orchctl volume import', or add --abandon-data to continue with what %s has",
			fsm.ErrVolumeConflict, c.Key, status, c.To)
	case c.Abandon && record.State == fsm.VolumeReady && !record.Missing && v.SameLocation(record.Node, c.To):
		return MovePlan{}, fmt.Errorf("%w: volume %s has its data on %s, so there is nothing to abandon", fsm.ErrVolumeConflict, c.Key, c.To)
	}

	if c.Abandon {
		// The state machine allows it, as released, and the rollback would then call an empty volume restored.
		for _, project := range v.VolumeProjects(record.Name()) {
			if err := v.CheckNoDataRollback(project); err != nil {
				return MovePlan{}, err
			}
		}
	}

	next, err := Try(v, c)
	if err != nil {
		return MovePlan{}, err
	}

	moved, _ := next.Volume(c.Key)
	plan := MovePlan{
		Volume: recordInfo(v, record), To: c.To, Copies: moved.Moving(), Along: []string{}, Pauses: []string{},
		TargetHasData: hasDataAt(v, c.Key, c.To), After: v.Applied,
	}
	if b, _ := next.BackupRecord(next.BackupKey(c.Key)); c.Abandon && b.KeepsCopy(b.Standby.ID) && !b.Standby.Missing {
		plan.KeptCopy = fsm.KeptCopyPlace(b.Key, b.Standby)
	}
	if record.Moving() && moved.Moving() {
		plan.After = record.Move.ID - 1
	}

	group := []fsm.VolumeRecord{record}
	if plan.Copies {
		group = next.MoveOf(moved.Move.ID)
	}

	for _, member := range group {
		if err := checkLabels(v, member.Name(), c.To); err != nil {
			return MovePlan{}, err
		}
		if err := checkLeavesNoImageData(v, member.Key, c.To); err != nil && !c.Abandon {
			return MovePlan{}, err
		}
		if err := v.CheckReplicaTarget(member.Key, c.To); err != nil && !v.SameLocation(record.Node, c.To) {
			return MovePlan{}, err
		}

		for _, row := range v.VolumeRows(member.Key) {
			if (plan.Copies || c.Abandon) && !slices.Contains(plan.Pauses, row.Service) {
				plan.Pauses = append(plan.Pauses, row.Service)
			}
		}
	}

	if c.Abandon {
		group = slices.DeleteFunc(v.VolumeGroup(c.Key), func(r fsm.VolumeRecord) bool { return v.SameLocation(r.Node, c.To) || v.Claimable(r) })
	}

	for _, member := range group {
		if member.Key != c.Key {
			plan.Along = append(plan.Along, member.Key)
		}
	}

	return plan, nil
}

func hasDataAt(v *fsm.State, key, node string) bool {
	return slices.ContainsFunc(v.DirectoriesOf(key), func(dir fsm.VolumeDirectory) bool {
		return !dir.Empty && dir.Remove == 0 && v.SameLocation(dir.Node, node)
	})
}

// immovableError explains why a key without a record cannot be moved.
func immovableError(v *fsm.State, key string) error {
	if err := CheckNotReplicated(v, key); err != nil {
		return err
	}
	switch declared := declaredInfo(v, key); {
	case declared.Scope == appspec.ScopeNode:
		return fmt.Errorf("%w: cannot move volume %s: it has scope: node, so each node has its own directory; use scope: cluster for data that follows its service",
			fsm.ErrVolumeConflict, key)
	case declared.Scope == "" && len(declared.Users) > 0:
		return fmt.Errorf("%w: cannot move volume %s: it has no scope, so each node has its own directory; add scope: cluster to it in %s and apply that first",
			fsm.ErrVolumeConflict, key, strings.Join(declared.Users, ", "))
	case len(v.DirectoriesOf(key)) > 0:
		return fmt.Errorf("%w: %s is a directory that no service uses as a volume of scope cluster or replica: apply such a service first, or use 'orchctl volume export' and 'import'",
			fsm.ErrVolumeConflict, key)
	}
	return fmt.Errorf("%w: %q", fsm.ErrNoSuchVolume, key)
}

// CheckNotReplicated refuses the plain name of a volume that has replicas.
func CheckNotReplicated(v *fsm.State, key string) error {
	for _, r := range v.Volumes {
		if r.Name() == key && r.Key != key {
			return fmt.Errorf("%w: volume %s has scope: replica: name one replica, such as %s", fsm.ErrVolumeConflict, key, r.Key)
		}
	}
	return nil
}

// checkLabels refuses a node on which a user of the volume may not run.
func checkLabels(v *fsm.State, volume, node string) error {
	n, _ := v.Node(node)
	for _, user := range v.VolumeUsers(volume) {
		sv, _ := v.Service(user)
		if sv.Removing || n.Matches(sv.Spec) {
			continue
		}
		var labels []string
		for _, key := range slices.Sorted(maps.Keys(sv.Spec.Nodes)) {
			labels = append(labels, key+"="+sv.Spec.Nodes[key])
		}
		return fmt.Errorf("%w: service %s uses %s and runs only on nodes with %s: choose another node, or run 'orchctl label %s %[4]s'",
			fsm.ErrVolumeConflict, user, volume, strings.Join(labels, " "), node)
	}
	return nil
}
