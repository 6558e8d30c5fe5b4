package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/images/registry"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The containerd image store gives a digest, which is also the ID, to pulled and built images
// alike. This file tells them apart by the cluster's state, the engine and, last, the registry.

// actsRepository is the image that orch ships. It is built on the machines and is in no registry.
const actsRepository = registry.DockerHub + "/library/acts"

// knownAsPulled reports whether the state shows that the spec's local image is not a new local
// build: either the cluster got the same image from a registry, or the service got a later one under
// that name. Without the second rule a tag left over from a 'docker pull' would roll a service back.
func (s *Service) knownAsPulled(ctx context.Context, v *fsm.State, spec appspec.Spec, local engine.Image) (bool,
	error) {
	// An image without a platform is one whose pull skipped layers.
	if _, kept := v.Image(local.ID); kept || local.Platform == "" {
		return true, nil
	}
	since := fromRegistrySince(v, spec)
	if since.IsZero() {
		return false, nil
	}
	tagged, err := s.docker.LastTagged(ctx, spec.Image)
	return tagged.Before(since), err
}

// fromRegistrySince returns when a service got the digest that it now has, or the zero time if it
// does not have the spec's image from a registry. Other services do not count: they may use the
// registry's image while this one uses a local image with the same name.
func fromRegistrySince(v *fsm.State, spec appspec.Spec) time.Time {
	sv, ok := v.Service(spec.Name)
	if !ok {
		return time.Time{}
	}
	newest := sv.Newest()
	if newest.Spec.Image != spec.Image || newest.Digest == "" {
		return time.Time{}
	}
	first := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Digest == newest.Digest })
	return time.UnixMilli(sv.Revisions[first].At)
}

// digestIfPulled returns the digest that a name has at its registry now, if that registry also has
// the image with this ID. Otherwise the image counts as built here, and the note says so if that
// is in doubt.
func (s *Service) digestIfPulled(ctx context.Context, image string, name registry.Name, id string) (digest, note string) {
	type origin struct{ digest, note string }

	found := shareRegistryQuery(ctx, s.lookups, "origin "+image+" "+id, func() origin {
		digest, note := s.queryOrigin(ctx, image, name, id)
		return origin{digest, note}
	})
	return found.digest, found.note
}

func (s *Service) queryOrigin(ctx context.Context, image string, name registry.Name, id string) (digest, note string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	if name.Repository == actsRepository || s.docker.NeverPulled(ctx, id) {
		return "", ""
	}

	auth, err := s.credentials.AuthHeader(ctx, name)
	if err == nil {
		digest, err = s.docker.Resolve(ctx, image, auth)
		err = registry.ExplainError(name.Registry, err)
	}
	if err == nil && digest != id { // the tag may have moved since the pull
		_, err = s.docker.Resolve(ctx, name.Pinned(id), auth)
		if err = registry.ExplainError(name.Registry, err); errors.Is(err, registry.ErrNotFound) {
			return "", fmt.Sprintf("%s is used as a locally built image; registry %s has another image with that name, which 'pull: always' selects",
				image, name.Registry)
		}
	}
	switch {
	case errors.Is(err, registry.ErrNotFound):
		return "", ""
	case name.Registry == registry.DockerHub && (errors.Is(err, registry.ErrDenied) || errors.Is(err, registry.ErrUnauthorized)):
		return "", "" // Docker Hub's response for a name like shop:7, which it does not have
	case err != nil:
		return "", fmt.Sprintf("%s is used as a locally built image, because the registry could not be checked: %v", image, err)
	}

	return digest, ""
}

// sameImageByID returns the ID and fingerprint under which a service already runs the image with
// this digest. A service that started from a pulled image without its digest is then not restarted.
func sameImageByID(v *fsm.State, spec appspec.Spec, digest string) (id, fingerprint string) {
	for _, sv := range trustedUsers(v, spec) {
		if r := sv.Newest(); r.ImageID == digest {
			return r.ImageID, r.Fingerprint
		}
	}
	return "", ""
}
