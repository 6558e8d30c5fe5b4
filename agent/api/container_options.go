package api

import (
	"context"
	"errors"
	"slices"

	"orch/fsm"
)

// resolveDefaults decides which release's defaults a spec gets. A new service gets those of this
// release, and an existing one keeps its own, so that an unchanged file causes no update. A service
// from a snapshot is restored as it was.
func resolveDefaults(v *fsm.State, spec fsm.Spec, restored bool) fsm.Spec {
	switch old, exists := v.Service(spec.Name); {
	case exists && !old.Removing:
		spec.DefaultsLevel = old.Spec.DefaultsLevel
	case restored:
	case v.AtLevel() >= fsm.ComposeLevel:
		spec.DefaultsLevel = fsm.ComposeLevel
	case v.AtLevel() >= fsm.ContainerOptionsLevel:
		spec.DefaultsLevel = fsm.ContainerOptionsLevel
	default:
		spec.DefaultsLevel = 0
	}
	switch {
	case spec.DefaultsLevel == 0 && !spec.HasInit():
		spec.Init = nil // init: false is already its default
	case spec.Source.Compose && spec.Init == nil:
		spec.Init = new(false)
	}
	return spec
}

// optionsIgnored is the plan's note on a spec that went through withoutOptions.
const optionsIgnored = "hostname, init, shm_size, ulimits and file modes are ignored because the cluster has not finished its upgrade. " +
	"Apply this file again after 'orchctl upgrade --finish'"

// withoutOptions removes the keys of a Compose file that earlier releases ignored.
func withoutOptions(spec fsm.Spec) fsm.Spec {
	spec.Hostname, spec.Init, spec.ShmSize, spec.Ulimits, spec.Files = "", nil, "", nil, slices.Clone(spec.Files)
	for i := range spec.Files {
		spec.Files[i].Mode = ""
	}
	return spec
}

// sendSpec posts a spec, and returns notes on what it had to omit. A Compose file that an earlier
// release accepted keeps working during an upgrade, and so do the specs that orch ships.
func (c *Client) sendSpec(ctx context.Context, path string, spec fsm.Spec, o ApplyOptions, out any) (notes []string, err error) {
	noScopes, err := c.postSpec(ctx, path, spec, o, out)
	refused := errors.Is(err, fsm.ErrLevel) || errors.Is(err, ErrBadRequest) // an older node does not know the key
	if refused && spec.Rollout.MaxErrors != "" {
		if status, statusErr := c.Status(ctx); statusErr == nil && status.Upgrade.Level < fsm.TrafficLevel {
			spec.Rollout.MaxErrors = ""
			notes, err = c.sendSpec(ctx, path, spec, o, out)
			return append(notes, maxErrorsIgnored), err
		}
	}
	if plain := withoutOptions(spec); refused && spec.Source.Compose && !fsm.SameContainers(spec, plain) {
		if status, statusErr := c.Status(ctx); statusErr == nil && status.Upgrade.Level < fsm.ContainerOptionsLevel {
			notes = append(notes, optionsIgnored)
			noScopes, err = c.postSpec(ctx, path, plain, o, out)
		}
	}
	if noScopes {
		notes = append(notes, scopesIgnored)
	}
	return notes, err
}
