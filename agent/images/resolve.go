package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/images/imagestore"
	"orch/agent/images/registry"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Timeouts for the queries to the engine and the registry when a spec is applied.
const (
	// imageTimeout is how long an engine may take to respond to a ping before it counts as down.
	imageTimeout = 3 * time.Second
	// lastPingTimeout replaces imageTimeout where the spec would be refused, because the engine may only be busy.
	lastPingTimeout = 10 * time.Second
	// resolveTimeout is below orchctl's own timeout, so that the user sees the error.
	resolveTimeout = 8 * time.Second
)

var digestRE = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// Image resolves a spec's image name to an ID, a fingerprint and a digest. If the engine is down,
// only an image that the state knows is accepted.
func (s *Service) Image(ctx context.Context, spec appspec.Spec, digest string) (resolved api.ResolvedImage, err error) {
	if s.docker == nil {
		return resolved, nil
	}

	v := s.state()
	name, err := registry.Parse(spec.Image)
	if err != nil && v.AtLevel() >= 5 {
		return resolved, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	if key, byKey := strings.CutPrefix(spec.Image, fsm.ImageKeyPrefix); byKey && v.AtLevel() >= fsm.ProjectLevel {
		return imageByKey(v, key)
	}

	_, pushed := v.PushedImage(spec.Image)
	if _, own := v.ProjectImage(spec.Project, spec.Image); own {
		pushed = true
	}

	knownWithoutEngine := cmp.Or(name.Digest, digest) != "" || (pushed && spec.Pull != appspec.PullAlways)
	needsEngine := v.AtLevel() < 5 || !knownWithoutEngine
	pingTimeout := imageTimeout
	if needsEngine && !canKeepImage(v, spec) {
		pingTimeout = lastPingTimeout
	}

	local, engineUp, err := s.inspectLocal(ctx, spec.Image, pingTimeout)
	if err != nil && needsEngine {
		return s.lookupFailed(v, spec, engineUp, err)
	}
	if v.IsForeignImage(spec, local.Fingerprint) {
		local = engine.Image{}
	}

	err = nil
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
		if containerd && local.ID != "" {
			pulled, err := s.knownAsPulled(ctx, v, spec, local)
			if err != nil {
				return s.lookupFailed(v, spec, engineUp, err)
			}
			if pulled {
				local.Digest = local.ID
			}
		}

		own, note, ok := s.clusterImage(v, spec, local)
		var builtAt int64
		if sv, _ := v.Service(spec.Name); ok && !pushed && len(sv.RolledBackImages) > 0 {
			tagged, _ := s.docker.LastTagged(ctx, spec.Image) // only another node may have the name
			builtAt = max(0, tagged.UnixMilli())
		}

		mayHaveBeenPulled := containerd && !pushed && own.ID != ""
		mayQueryRegistry := s.useRegistries && spec.Pull != appspec.PullNever
		switch {
		case !ok || spec.Pull == appspec.PullAlways:
			digest, err = s.resolveDigest(ctx, v, spec, name, local.Digest, &resolved)
		case !mayHaveBeenPulled || !mayQueryRegistry:
			return api.ResolvedImage{Image: own, Note: note, BuiltAt: builtAt}, nil
		default:
			if digest, note = s.digestIfPulled(ctx, spec.Image, name, own.ID); digest == "" {
				return api.ResolvedImage{Image: own, Note: note, BuiltAt: builtAt}, nil
			}
		}
	}

	if digest != "" && digest != local.Digest && digest != local.ID {
		resolved.ID, resolved.Fingerprint = sameImageByID(v, spec, digest)
	}

	resolved.Digest = digest
	if digest != "" && engineUp && v.IsIsolated(spec.Project) {
		err = s.identifyBuild(ctx, v, &resolved.Image)
	}

	resolved.Missing = resolved.Image == (fsm.Image{}) && err == nil
	if resolved.Missing {
		resolved.PushAdvice = fmt.Sprintf("%s does not have %s: unless another node has it, run 'orchctl push %s' where it was built",
			s.node, spec.Image, fsm.CommandArgument(spec.Image, "IMAGE"))
	}

	return resolved, err
}

// inspectLocal looks up an image in this node's engine. The ping tells an engine that is down,
// which must not hold up an apply, from one that is slow and is worth waiting for.
func (s *Service) inspectLocal(
	ctx context.Context, name string, pingTimeout time.Duration,
) (local engine.Image, engineUp bool, err error) {
	type inspection struct {
		local    engine.Image
		engineUp bool
		err      error
	}

	found := shareEngineQuery(ctx, s.lookups, fmt.Sprint("inspect ", name, " ", pingTimeout), func() inspection {
		pingCtx, cancel := context.WithTimeout(ctx, pingTimeout)
		defer cancel()
		if err := s.docker.Ping(pingCtx); err != nil {
			return inspection{err: err}
		}

		local, err := s.docker.Image(ctx, name)
		return inspection{local, true, err}
	})
	return found.local, found.engineUp, found.err
}

// lookupFailed is the result of Image if the engine did not describe the image. If the engine is down,
// a service keeps the image that it has under that name. A new name is refused, because nobody could
// tell whether its image has to be pushed.
func (s *Service) lookupFailed(v *fsm.State, spec appspec.Spec, engineUp bool, err error) (api.ResolvedImage, error) {
	s.log.Warn("failed to inspect the image", "image", spec.Image, "reason", err)
	note := fmt.Sprintf("the container engine of %s did not describe image %s: %v", s.node, spec.Image, err)
	if engineUp || !canKeepImage(v, spec) {
		return api.ResolvedImage{}, fmt.Errorf("%w: %s; apply again, or through another node with --addr", api.ErrBadRequest, note)
	}
	return api.ResolvedImage{Note: note, Unchecked: true}, nil
}

// canKeepImage reports whether the spec's service has an image under the spec's name, and may stay on it.
func canKeepImage(v *fsm.State, spec appspec.Spec) bool {
	sv, _ := v.Service(spec.Name)
	wasResolved := sv.Newest().ImageKey() != "" || sv.Newest().ImageID != ""
	return usesImageName(v, spec) && wasResolved && spec.Pull != appspec.PullAlways
}

// usesImageName reports whether the spec's service already exists with the same image name.
func usesImageName(v *fsm.State, spec appspec.Spec) bool {
	sv, ok := v.Service(spec.Name)
	return ok && !sv.Removing && sv.Spec.Image == spec.Image
}

// ImageVolumes returns the VOLUMEs of an image for a plan: from this node's engine if it has the
// image, otherwise from the registry that has just resolved its name.
func (s *Service) ImageVolumes(ctx context.Context, name string, image api.ResolvedImage) ([]string, error) {
	if s.docker == nil || image.Image == (fsm.Image{}) {
		return nil, nil
	}

	query := fmt.Sprintf("volumes %s %v %t", name, image.Image, image.Note == "")
	found := shareEngineQuery(ctx, s.lookups, query, func() volumePaths {
		paths, err := s.readImageVolumes(ctx, name, image)
		return volumePaths{paths, err}
	})
	return slices.Clone(found.paths), found.err
}

// volumePaths is the result of a query for the VOLUMEs of an image.
type volumePaths struct {
	paths []string
	err   error
}

func (s *Service) readImageVolumes(ctx context.Context, name string, image api.ResolvedImage) ([]string, error) {
	if image.ID != "" {
		if paths, err := s.docker.ImageVolumes(ctx, image.ID); !errors.Is(err, engine.ErrNoImage) {
			return paths, err
		}
	}

	switch kept, err := s.Store.Inspect(ctx, cmp.Or(image.Digest, image.Fingerprint)); {
	case err == nil:
		return s.docker.ImageVolumes(ctx, kept.ID)
	case !errors.Is(err, imagestore.ErrImageNotFound) && image.Digest == "":
		return nil, err
	}

	if image.Digest == "" || !s.useRegistries || image.Note != "" { // a note means that the registry did not respond
		return nil, nil
	}

	pinned := s.Pinned(name, image.Digest)
	found := shareRegistryQuery(ctx, s.lookups, "volumes "+pinned, func() volumePaths {
		paths, err := s.credentials.ImageVolumes(ctx, pinned)
		return volumePaths{paths, err}
	})
	return found.paths, found.err
}

// clusterImage returns the image if it belongs to the cluster: it was pushed, or built or loaded on
// a node. No registry is queried for such a name.
func (s *Service) clusterImage(v *fsm.State, spec appspec.Spec, local engine.Image) (i fsm.Image, note string,
	ok bool) {
	name, builtLocally := spec.Image, local.ID != "" && local.Digest == ""
	if own, ok := v.ProjectImage(spec.Project, name); ok {
		return fsm.Image{Fingerprint: own.Key}, "", true
	}

	if pushed, ok := v.PushedImage(name); ok {
		if builtLocally && local.Fingerprint != pushed.Key {
			note = fmt.Sprintf("using the image that was pushed as %s, not the one that %s has under that name: run 'orchctl push %s' there to change that",
				name, s.node, fsm.CommandArgument(name, "IMAGE"))
		}
		if local.Fingerprint != pushed.Key { // also after a pull: a plan would read the other image's VOLUMEs
			local.ID = ""
		}
		return fsm.Image{ID: local.ID, Fingerprint: pushed.Key}, note, true
	}

	if local.ID != "" {
		return fsm.Image{ID: local.ID, Fingerprint: local.Fingerprint}, "", builtLocally
	}

	for _, sv := range trustedUsers(v, spec) {
		if r := sv.Newest(); r.Digest == "" && r.Fingerprint != "" {
			return fsm.Image{ID: r.ImageID, Fingerprint: r.Fingerprint}, "", true
		}
	}

	return i, "", false
}

// trustedUsers returns the services that have a spec's image name, and may decide what it means: those of
// its project if that is isolated, and then those that are in no isolated project.
func trustedUsers(v *fsm.State, spec appspec.Spec) []*fsm.Service {
	var own, open []*fsm.Service
	for i := range v.Services {
		sv := &v.Services[i]
		if n := len(sv.Revisions); n == 0 || sv.Revisions[n-1].Spec.Image != spec.Image { // Newest would copy it
			continue
		}

		if !v.IsIsolated(sv.Spec.Project) {
			open = append(open, sv)
		} else if sv.Spec.Project == spec.Project {
			own = append(own, sv)
		}
	}
	return append(own, open...)
}

// previousDigest returns the digest that a spec's image name has in its service, or else in a trusted one.
func previousDigest(v *fsm.State, spec appspec.Spec) (digest string) {
	own, _ := v.Service(spec.Name)
	if r := own.Newest(); own.Spec.Project == spec.Project && r.Spec.Image == spec.Image && r.Digest != "" {
		return r.Digest // without a look at the other services
	}

	inProject := false
	for _, sv := range trustedUsers(v, spec) {
		switch r := sv.Newest(); {
		case r.Digest == "":
		case sv.Name == spec.Name:
			return r.Digest
		case !inProject:
			digest, inProject = r.Digest, v.IsIsolated(sv.Spec.Project)
		}
	}
	return digest
}

// identifyBuild adds the ID and fingerprint to an image whose digest is the ID of a pushed or deployed
// build. The containerd store would run that build, so the check of a scope has to know.
func (s *Service) identifyBuild(ctx context.Context, v *fsm.State, image *fsm.Image) error {
	found, engineUp, err := s.inspectLocal(ctx, image.Digest, imageTimeout)
	if err != nil && engineUp {
		return fmt.Errorf("look up image %s on %s: %w", image.Digest, s.node, err)
	}
	if _, kept := v.Image(found.Fingerprint); kept && found.ID == image.Digest {
		image.ID, image.Fingerprint = found.ID, found.Fingerprint
	}
	return nil
}

// minKeyDigits is as many digits of a key as 'orchctl images' shows.
const minKeyDigits = 12

// imageByKey resolves the first digits of a key, whichever project has pushed the image.
func imageByKey(v *fsm.State, digits string) (api.ResolvedImage, error) {
	matches := slices.DeleteFunc(slices.Clone(v.Images), func(i fsm.KeptImage) bool {
		_, all, _ := strings.Cut(i.Key, ":")
		return len(digits) < minKeyDigits || !strings.HasPrefix(all, digits)
	})
	switch {
	case len(matches) != 1:
		return api.ResolvedImage{}, fmt.Errorf("%w: image %s%s: expected the key of one image, at least %d digits, as 'orchctl images' lists them",
			api.ErrBadRequest, fsm.ImageKeyPrefix, digits, minKeyDigits)
	case digestRE.MatchString(matches[0].Key): // nodes pull it by its name
		name, _, _ := strings.Cut(matches[0].Name, "@")
		return api.ResolvedImage{}, fmt.Errorf("%w: image %s%s comes from a registry: write 'image: %s@%s'",
			api.ErrBadRequest, fsm.ImageKeyPrefix, digits, name, matches[0].Key)
	}
	return api.ResolvedImage{Image: fsm.Image{Fingerprint: matches[0].Key}}, nil
}

// resolveDigest resolves a name at its registry, according to the spec's pull policy. If the
// registry does not respond, the name keeps its previous digest, and result says so. Rejected
// credentials are an error, because otherwise a deployment would succeed with the old image.
func (s *Service) resolveDigest(ctx context.Context, v *fsm.State, spec appspec.Spec, name registry.Name, localDigest string,
	result *api.ResolvedImage) (digest string, err error) {
	known := cmp.Or(previousDigest(v, spec), localDigest)
	switch {
	case spec.Pull == appspec.PullNever: // identified by content, so no registry is queried later either
		return "", nil
	case !s.useRegistries && spec.Pull != appspec.PullAlways:
		return known, nil
	}

	if !s.useRegistries {
		return "", fmt.Errorf("%w: 'pull: always' needs registry %s, but %s contacts no registry (--registries=off)",
			api.ErrBadRequest, name.Registry, s.node)
	}

	tag := shareRegistryQuery(ctx, s.lookups, "resolve "+spec.Image, func() tagLookup {
		return s.lookUpTag(ctx, spec.Image, name)
	})
	err = tag.err

	unreadable := !tag.requested && !tag.timedOut
	refused := unreadable || errors.Is(err, registry.ErrUnauthorized) || errors.Is(err, registry.ErrDenied)
	switch {
	case err == nil:
		return tag.digest, nil
	case spec.Pull == appspec.PullAlways:
		return "", fmt.Errorf("%w: %w; or set 'pull: missing' to continue with the image that the cluster has", api.ErrBadRequest, err)
	// For an image that is new to the cluster, a refusal may only mean that the registry does not
	// have it. Unless a password was rejected, the plan goes on and offers a push.
	case refused && known != "", tag.authenticated && errors.Is(err, registry.ErrUnauthorized):
		return "", fmt.Errorf("%w: %w %s: %w", api.ErrBadRequest, api.ErrRegistryAccess, spec.Image, err)
	case known != "":
		result.Note = fmt.Sprintf("%v; %s keeps its previous digest", err, spec.Image)
		result.Unchecked, result.RegistryDown = usesImageName(v, spec), !tag.timedOut
		return known, nil
	}

	result.Note = err.Error()
	return "", nil
}

// tagLookup is how the query of a registry for an image name has ended.
type tagLookup struct {
	digest        string
	err           error
	requested     bool // the credentials could be read
	authenticated bool
	timedOut      bool
}

func (s *Service) lookUpTag(ctx context.Context, image string, name registry.Name) (tag tagLookup) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	tag.err = s.credentials.WithAuth(ctx, name, func(auth string) (err error) {
		tag.requested, tag.authenticated = true, auth != ""
		tag.digest, err = s.docker.Resolve(ctx, image, auth)
		return registry.ExplainError(name.Registry, err)
	})
	tag.timedOut = ctx.Err() != nil
	return tag
}
