package exec

import (
	"fmt"
	"path"
	"slices"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkNoSecondWriter refuses to run a service's own command on a volume that a container must have alone. A
// database's lock file does not protect it from a server in another container.
func checkNoSecondWriter(v *fsm.State, sv fsm.Service, req api.ExecRequest) error {
	if len(req.Command) > 0 {
		return nil
	}

	if volume, isExclusive := v.RequiredVolume(sv.Spec); isExclusive && len(v.Rows(sv.Name)) > 0 {
		return secondWriterError(sv.Name, volume)
	}

	for _, other := range v.Services {
		if len(v.Rows(other.Name)) == 0 || !mayBeSameServer(sv.Spec, other.Spec) {
			continue
		}
		if volume, isExclusive := v.RequiredVolume(withCommonMounts(other.Spec, sv.Spec)); isExclusive {
			return secondWriterError(other.Name, volume)
		}
	}
	return nil
}

func secondWriterError(running, volume string) error {
	return fmt.Errorf("%w: without a command, run would start %s a second time on volume %s: "+
		"name a command, or run 'orchctl stop %[2]s' first", fsm.ErrVolumeConflict, running, volume)
}

// mayBeSameServer reports whether a service's command may start the server of a running one. Another command of an
// application's image is a task, such as a migration. That of a database, which is stop-first, may only add flags.
func mayBeSameServer(s, running appspec.Spec) bool {
	if s.RunOnce || s.Image != running.Image {
		return false
	}

	hasSameCommand := slices.Equal(s.Entrypoint, running.Entrypoint) && slices.Equal(s.Command, running.Command)
	return hasSameCommand || running.Rollout.Order == appspec.StopFirst
}

// withCommonMounts returns spec with only those volumes that both specs write to at the same path.
func withCommonMounts(spec, other appspec.Spec) appspec.Spec {
	spec.Volumes = slices.DeleteFunc(slices.Clone(spec.Volumes), func(ours appspec.Volume) bool {
		theirs, isShared := other.Volume(ours.Name)
		bothWrite := isShared && !ours.ReadOnly && !theirs.ReadOnly
		return !bothWrite || path.Clean(ours.Target) != path.Clean(theirs.Target)
	})
	return spec
}
