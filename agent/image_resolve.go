package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/engine"
	"orch/agent/registry"
	"orch/fsm"
)

// Timeouts for the queries to the engine and the registry when a spec is applied.
const (
	// imageTimeout is short because a healthy engine responds within milliseconds.
	imageTimeout = time.Second
	// resolveTimeout is below orchctl's own timeout, so that the user sees the error.
	resolveTimeout = 4 * time.Second
)

var digestRE = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// Image resolves a spec's image name to an ID, a fingerprint and a digest. If the engine does not
// respond, the result is empty and the spec can still be applied.
func (s *imageService) Image(ctx context.Context, spec fsm.Spec, digest string) (resolved api.ResolvedImage, err error) {
	if s.docker == nil {
		return resolved, nil
	}
	v := s.state()
	name, err := registry.Parse(spec.Image)
	if err != nil && v.AtLevel() >= 5 {
		return resolved, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, imageTimeout)
	local, err := s.docker.Image(timeoutCtx, spec.Image)
	cancel()
	if err != nil {
		s.log.Warn("failed to inspect the image; a rebuild under the same tag will not be detected", "image", spec.Image, "reason", err)
		return resolved, nil
	}
	resolved.ID, resolved.Fingerprint = local.ID, local.Fingerprint
	switch {
	case v.AtLevel() < 4:
		resolved.Fingerprint = ""
		return resolved, nil
	case v.AtLevel() < 5:
		return resolved, nil
	}
	if digest != "" && !digestRE.MatchString(digest) {
		return resolved, fmt.Errorf("%w: digest=%.80q: expected the digest from the plan, or none", api.ErrBadRequest, digest)
	}
	digest = cmp.Or(name.Digest, digest)
	containerd := s.docker.UsesContainerdStore()
	if digest == "" {
		// An image without a platform is one whose pull skipped layers.
		if containerd && local.ID != "" && (local.Platform == "" || s.knownAsPulled(ctx, v, spec, local.ID)) {
			local.Digest = local.ID
		}
		own, note, ok := s.clusterImage(v, spec.Image, local)
		_, pushed := v.PushedImage(spec.Image)
		switch {
		case !ok || spec.Pull == fsm.PullAlways:
			digest, resolved.Note, err = s.resolveDigest(ctx, v, spec, name, local.Digest)
		case !containerd || pushed || own.ID == "" || !s.useRegistries || spec.Pull == fsm.PullNever:
			return api.ResolvedImage{Image: own, Note: note}, nil
		default:
			if digest, note = s.digestIfPulled(ctx, spec.Image, name, own.ID); digest == "" {
				return api.ResolvedImage{Image: own, Note: note}, nil
			}
		}
	}
	if digest != "" && digest != local.Digest && digest != local.ID {
		resolved.ID, resolved.Fingerprint = sameImageByID(v, spec.Image, digest)
	}
	resolved.Digest = digest
	if resolved.Missing = resolved.Image == (fsm.Image{}) && err == nil; resolved.Missing {
		resolved.Note = strings.TrimPrefix(resolved.Note+"; ", "; ") + fmt.Sprintf("%s does not have %s: unless another node has it, run 'orchctl push %s' where it was built",
			s.node, spec.Image, spec.Image)
	}
	return resolved, err
}

// ImageVolumes returns the VOLUMEs of an image for a plan: from this node's engine if it has the
// image, otherwise from the registry that has just resolved its name.
func (s *imageService) ImageVolumes(ctx context.Context, name string, image api.ResolvedImage) ([]string, error) {
	if s.docker == nil || image.Image == (fsm.Image{}) {
		return nil, nil
	}
	localIDs := []string{image.ID}
	if kept, err := s.store.About(ctx, cmp.Or(image.Digest, image.Fingerprint)); err == nil {
		localIDs = append(localIDs, kept.ID)
	}
	for _, id := range localIDs {
		if id == "" {
			continue
		}
		if paths, err := s.docker.ImageVolumes(ctx, id); !errors.Is(err, engine.ErrNoImage) {
			return paths, err
		}
	}
	if image.Digest == "" || !s.useRegistries || image.Note != "" { // a note means that the registry did not respond
		return nil, nil
	}
	return s.credentials.ImageVolumes(ctx, s.Pinned(name, image.Digest))
}

// clusterImage returns the image if it belongs to the cluster: it was pushed, or built or loaded on
// a node. No registry is queried for such a name.
func (s *imageService) clusterImage(v *fsm.State, name string, local engine.Image) (i fsm.Image, note string, ok bool) {
	builtLocally := local.ID != "" && local.Digest == ""
	if pushed, ok := v.PushedImage(name); ok {
		if builtLocally && local.Fingerprint != pushed.Key {
			note = fmt.Sprintf("using the image that was pushed as %s, not the one that %s has under that name: run 'orchctl push %s' there to change that",
				name, s.node, name)
			local.ID = ""
		}
		return fsm.Image{ID: local.ID, Fingerprint: pushed.Key}, note, true
	}
	if local.ID != "" {
		return fsm.Image{ID: local.ID, Fingerprint: local.Fingerprint}, "", builtLocally
	}
	for _, sv := range v.Services {
		if r := sv.Newest(); r.Spec.Image == name && r.Digest == "" && r.Fingerprint != "" {
			return fsm.Image{ID: r.ImageID, Fingerprint: r.Fingerprint}, "", true
		}
	}
	return i, "", false
}

// resolveDigest resolves a name at its registry, according to the spec's pull policy. If the
// registry does not respond, the name keeps its previous digest. Rejected credentials are an error,
// because otherwise a deployment would succeed with the old image.
func (s *imageService) resolveDigest(ctx context.Context, v *fsm.State, spec fsm.Spec, name registry.Name, localDigest string) (digest, note string, err error) {
	known := localDigest
	for _, sv := range v.Services {
		if r := sv.Newest(); r.Spec.Image == spec.Image && r.Digest != "" {
			known = r.Digest
		}
	}
	switch {
	case spec.Pull == fsm.PullNever: // identified by content, so no registry is queried later either
		return "", "", nil
	case !s.useRegistries && spec.Pull != fsm.PullAlways:
		return known, "", nil
	}
	if !s.useRegistries {
		return "", "", fmt.Errorf("%w: 'pull: always' needs registry %s, but %s contacts no registry (--registries=off)",
			api.ErrBadRequest, name.Registry, s.node)
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	var requested, authenticated bool
	err = s.credentials.WithAuth(ctx, name, func(auth string) (err error) {
		requested, authenticated = true, auth != ""
		digest, err = s.docker.Resolve(ctx, spec.Image, auth)
		return registry.ExplainError(name.Registry, err)
	})
	unreadable := !requested && ctx.Err() == nil
	refused := unreadable || errors.Is(err, registry.ErrUnauthorized) || errors.Is(err, registry.ErrDenied)
	switch {
	case err == nil:
		return digest, "", nil
	case spec.Pull == fsm.PullAlways:
		return "", "", fmt.Errorf("%w: %w; or set 'pull: missing' to continue with the image that the cluster has", api.ErrBadRequest, err)
	// For an image that is new to the cluster, a refusal may only mean that the registry does not
	// have it. Unless a password was rejected, the plan goes on and offers a push.
	case refused && known != "", authenticated && errors.Is(err, registry.ErrUnauthorized):
		return "", "", fmt.Errorf("%w: %w %s: %w", api.ErrBadRequest, api.ErrRegistryAccess, spec.Image, err)
	case known != "":
		return known, fmt.Sprintf("%v; %s keeps its previous digest", err, spec.Image), nil
	}
	return "", err.Error(), nil
}
