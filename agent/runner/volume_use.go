package runner

import (
	"context"
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// VolumeInUse returns an error if a container on this node may write to a volume. It queries the
// engine, so it also finds containers that are not in the cluster state.
func (r *Runner) VolumeInUse(ctx context.Context, key string) error {
	if err := r.OneOffUses(key); err != nil {
		return err
	}

	list, err := r.listContainers(ctx)
	if err != nil {
		return err
	}

	v := r.views.View()
	for _, c := range list {
		if !isAlive(c) || c.Labels[LabelService] == verifyService {
			continue
		}

		// The mounts of a deleted service's container are unknown.
		sv, known := v.Service(c.Labels[LabelService])
		spec := sv.Spec
		if row, ok := v.Container(sv.Name, rowKeyOf(c).number); ok {
			spec = sv.SpecOf(row)
		}
		if !known || mountsKey(spec, key, rowKeyOf(c).number) {
			return fmt.Errorf("%w: container %s on %s may still write to %s", fsm.ErrVolumeConflict, c.Name, r.cfg.Node, key)
		}
	}

	return nil
}

// OneOffUses returns an error if a command of 'orchctl run' may have a volume mounted.
func (r *Runner) OneOffUses(key string) error {
	name, _, _ := appspec.ParseVolumeKey(key)
	users := r.views.View().VolumeUsers(name)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, service := range r.oneOffs {
		if slices.Contains(users, service) {
			return fmt.Errorf("%w: a command of 'orchctl run %s' uses %s", fsm.ErrVolumeConflict, service, key)
		}
	}
	return nil
}

func mountsKey(spec appspec.Spec, key string, number int) bool {
	return slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool { return v.Key(number) == key })
}
