package plan

import (
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// CheckScale refuses a manual scale with the advice that fits the service. The cluster checks the range again.
func CheckScale(v *fsm.State, sv fsm.Service, count int) error {
	if err := CheckSingleWriter(v, sv, count); err != nil {
		return err
	}

	r := sv.Newest()
	lowest, highest := v.ManualRange(r)
	isInRange := lowest <= count && count <= highest
	if count == 0 || isInRange || !r.Marks.Compose {
		return nil
	}

	switch {
	case v.IsPreview(sv.Spec.Project):
		return fmt.Errorf("%w: invalid number of replicas %d: %s is in a preview, which has one container for each service",
			fsm.ErrOutOfRange, count, sv.Name)
	case count < 0 || count > appspec.MaxContainers:
		return fmt.Errorf("%w: invalid number of replicas %d: expected 1 to %d",
			fsm.ErrOutOfRange, count, appspec.MaxContainers)
	case r.HasDefaultCount():
		return fmt.Errorf("%w: %s keeps the %d of its file until 'orchctl upgrade --finish': "+
			"run that, or write 'deploy: {replicas: %d}' and apply the file", fsm.ErrOutOfRange, sv.Name, highest, count)
	}
	return nil
}

// CheckSingleWriter refuses to scale a service above one container if it has a single-writer
// volume.
func CheckSingleWriter(v *fsm.State, sv fsm.Service, count int) error {
	volume, single := v.SingleWriter(sv.Spec)
	if !single || count <= 1 {
		return nil
	}

	isReadOnly := func(m appspec.Volume) bool { return m.ReadOnly }
	writing := sv.Spec
	writing.Volumes = slices.DeleteFunc(slices.Clone(writing.Volumes), isReadOnly)
	written, writes := v.SingleWriter(writing)
	if !writes {
		return fmt.Errorf("%w: %s only reads volume %s, but a service with a volume gets more containers only from "+
			"its file: write 'deploy: {replicas: %d}' (in a spec, scale.max: %[4]d and the volume's scope: cluster) "+
			"and apply it; they all run on the volume's node", fsm.ErrOutOfRange, sv.Name, volume, count)
	}

	if sv.Newest().Marks.Compose && !v.IsPreview(sv.Spec.Project) {
		return fmt.Errorf("%w: %s has one container, because volume %s allows one writer: more would corrupt most "+
			"databases. If %d containers may share its files, as with uploads, write 'deploy: {replicas: %[4]d}' and "+
			"apply the file; they all run on the volume's node", fsm.ErrOutOfRange, sv.Name, written, count)
	}

	return fmt.Errorf("%w: %d containers of %s would write to the one directory of volume %s, which corrupts most "+
		"databases. To run %[2]d anyway, set scale.max: %[2]d (Compose: deploy.replicas) and give the volume a "+
		"scope: cluster (they share the directory), scope: node (each node has its own), or a new name and "+
		"scope: replica (each container has its own)", fsm.ErrOutOfRange, count, sv.Name, written)
}

// manualScaleNote says what becomes of a manual scale that differs from the number in the file.
func manualScaleNote(v *fsm.State, spec appspec.Spec) string {
	sv, _ := v.Service(spec.Name)
	isInRange := spec.Scale.Min <= sv.Manual && sv.Manual <= spec.Scale.Max
	if sv.Manual == 0 || isInRange {
		return ""
	}

	applied, _ := StateWithSpec(v, spec).Service(spec.Name)
	if applied.Manual == sv.Manual {
		return fmt.Sprintf("stays scaled to %d by hand; 'orchctl scale %s auto' returns to the file's %d",
			sv.Manual, sv.Name, spec.Scale.Max)
	}

	wasInRange := sv.Spec.Scale.Min <= sv.Manual && sv.Manual <= sv.Spec.Scale.Max
	if wasInRange { // the plan shows the change of the range
		return ""
	}
	return fmt.Sprintf("was scaled to %d by hand, and now gets %d", sv.Manual, applied.Manual)
}

// oneNodeNote continues a note on the node of a cluster volume, if that keeps several containers together.
func oneNodeNote(v *fsm.State, spec appspec.Spec, r fsm.VolumeRecord) string {
	sv, _ := v.Service(spec.Name)
	if _, single := v.SingleWriter(spec); single || max(spec.Scale.Max, sv.Manual) <= 1 {
		return ""
	}

	for _, n := range v.Nodes {
		mayHaveVolume := r.Node == "" || r.Node == n.ID
		if mayHaveVolume && len(n.SharedWith()) > 0 {
			return ", and all containers run on that one node, or on those that share its volume directory"
		}
	}
	return ", and all containers run there, on one node, so the service is down if that node is"
}
