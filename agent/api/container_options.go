package api

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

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

// normalizeOptions converts sizes and modes to their canonical form.
func normalizeOptions(spec fsm.Spec) fsm.Spec {
	spec.ShmSize, spec.Files = spec.ShmSize.Normalized(), slices.Clone(spec.Files)
	for i, f := range spec.Files {
		spec.Files[i].Mode = f.Mode.Normalized()
	}
	return spec
}

// checkUlimit checks one entry of ulimits, and expands a single number to both limits.
func (w *documentChecker) checkUlimit(n *yaml.Node, path string) (ok bool) {
	const want = "a number or both limits, such as {soft: 1024, hard: 65536}"
	if _, err := strconv.ParseInt(n.Value, 10, 64); err == nil && n.Kind == yaml.ScalarNode {
		value := n.Value
		*n = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
		addKey(n, "soft", value, n.Line)
		addKey(n, "hard", value, n.Line)
	}
	if mappingValue(n, "soft") == nil || mappingValue(n, "hard") == nil {
		w.rejectValue(n, path, displayValue(n), want)
		return false
	}
	return true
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
// release accepted keeps working during an upgrade.
func (c *Client) sendSpec(ctx context.Context, path string, spec fsm.Spec, o ApplyOptions, out any) (notes []string, err error) {
	noScopes, err := c.postSpec(ctx, path, spec, o, out)
	refused := errors.Is(err, fsm.ErrLevel) || errors.Is(err, ErrBad) // an older node does not know the key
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
