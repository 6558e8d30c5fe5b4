package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/registry"
	"orch/fsm"
)

// The containerd image store does not tell whether an image was pulled or built: both have a
// digest, which is also the ID. This file finds it out from the cluster's state and the registry.

// knownAsPulled reports whether the state shows that the local image of that name is not a new
// local build: either the cluster got the same image from a registry, or it got a later one under
// that name. Without the second rule a tag left over from a 'docker pull' would roll a service back.
func (s *stock) knownAsPulled(ctx context.Context, v *fsm.State, name, id string) bool {
	if _, kept := v.Image(id); kept {
		return true
	}
	since := fromRegistrySince(v, name)
	if since.IsZero() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	tagged, err := s.docker.LastTagged(ctx, name)
	return err != nil || tagged.Before(since) // in doubt, keep following the registry
}

// fromRegistrySince returns when a service got the digest that it now has for an image name, or
// the zero time if no service has that name from a registry.
func fromRegistrySince(v *fsm.State, name string) (since time.Time) {
	for _, sv := range v.Services {
		newest := sv.Newest()
		if newest.Spec.Image != name || newest.Digest == "" {
			continue
		}
		first := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Digest == newest.Digest })
		if at := time.UnixMilli(sv.Revisions[first].At); at.After(since) {
			since = at
		}
	}
	return since
}

// digestIfPulled returns the digest that a name has at its registry now, if that registry also has
// the image with this ID. Otherwise the image counts as built here, and the note says so if that
// is in doubt.
func (s *stock) digestIfPulled(ctx context.Context, image string, name registry.Name, id string) (digest, note string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	auth, err := s.keys.For(ctx, name)
	if err == nil {
		digest, err = s.docker.Resolve(ctx, image, auth)
		err = registry.Said(name.Registry, err)
	}
	if err == nil && digest != id { // the tag may have moved since the pull
		_, err = s.docker.Resolve(ctx, name.Pinned(id), auth)
		if err = registry.Said(name.Registry, err); errors.Is(err, registry.ErrNotFound) {
			return "", fmt.Sprintf("%s is used as a locally built image; registry %s has another image with that name, which 'pull: always' selects", image, name.Registry)
		}
	}
	switch {
	case errors.Is(err, registry.ErrNotFound):
		return "", ""
	case name.Registry == registry.Hub && (errors.Is(err, registry.ErrDenied) || errors.Is(err, registry.ErrUnauthorized)):
		return "", "" // Docker Hub's answer for a name like shop:7, which it does not have
	case err != nil:
		return "", fmt.Sprintf("%s is used as a locally built image, because the registry could not be checked: %v", image, err)
	}
	return digest, ""
}

// sameImageByID returns the ID and fingerprint under which a service already runs the image with
// this digest. A service that started from a pulled image without its digest is then not restarted.
func sameImageByID(v *fsm.State, name, digest string) (id, fingerprint string) {
	for _, sv := range v.Services {
		if r := sv.Newest(); r.Spec.Image == name && r.ImageID == digest {
			return r.ImageID, r.Fingerprint
		}
	}
	return "", ""
}
