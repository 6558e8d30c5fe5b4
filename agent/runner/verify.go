package runner

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"

	"orch/fsm"
	"orch/fsm/appspec"
)

// verifyService is the LabelService of containers that verify backups. No service can have this
// name, so they never count as users of a real volume.
const verifyService = "orch.verify"

// RunVerification runs a volume's backup.verify in a new container of the given revision, with dir
// mounted in place of the volume. The container has no network, no other volume and no host path. It
// passes the container's spec to run, which must return when the container exits.
func (r *Runner) RunVerification(ctx context.Context, revision fsm.Revision, volume appspec.Volume, dir string, run func(Spec) (int, error)) (int, error) {
	row := fsm.Container{Service: revision.Spec.Name, Generation: rand.Uint64(), Node: r.cfg.Node,
		Image: revision.Spec.Image, ImageID: revision.ImageID, Build: revision.Build}
	id := strconv.FormatUint(row.Generation, 10)
	defer r.trackOneOff(id, verifyService)()

	spec, err := r.verificationSpec(ctx, row, revision, volume.Backup.Verify)
	code := 0
	if err == nil {
		spec.Labels[LabelTask] = id
		spec.Mounts = append(spec.Mounts, Mount{Source: dir, Target: volume.Target})
		code, err = run(spec)
	}
	if err == nil {
		return code, nil
	}
	if failure := r.classifyStartError(ctx, row, err); !failure.retry {
		return 0, errors.New(failure.reason)
	}

	return 0, errors.New(r.redactSecrets(row.Service, err.Error()))
}

func (r *Runner) verificationSpec(ctx context.Context, row fsm.Container, revision fsm.Revision, command []string) (spec Spec, err error) {
	s := revision.Spec
	s.Volumes, s.Mounts = nil, nil

	if s.HasSecrets() {
		if s, err = r.cfg.Unseal(s); err != nil {
			return spec, err
		}
	}
	if spec, err = r.containerSpec(row, s, 0); err != nil {
		return spec, err
	}

	row.Service = verifyService
	spec.Name = Name(r.cfg.ClusterID(), row)
	setOneOff(&spec, r.taskLabels(appspec.Spec{Name: verifyService, Labels: s.Labels}, ""))
	setCommand(&spec, noEntrypoint, s.ExpandSecrets(command))
	spec.NoNetwork, spec.DNS, spec.Search, spec.Hosts = true, nil, nil, nil
	if spec.Hostname != "" { // some databases do not start unless it resolves
		spec.Hosts = []string{spec.Hostname + ":127.0.0.1"}
	}

	if err := r.resolveImage(ctx, &spec, revision); err != nil {
		return spec, err
	}

	revision.Spec = s // with its files unsealed
	if err := r.writeFiles(&spec, revision); err != nil {
		return spec, err
	}

	if err := r.mountCertificates(ctx, &spec, s); err != nil { // a database may not start without them
		return spec, err
	}

	err = r.copyBundles(ctx, &spec, revision)
	return spec, err
}
