package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"orch/fsm"
)

// The source of a spec is sent in the query, which an older node ignores. It would reject a new key
// in the body.

func encodeSource(q url.Values, spec fsm.Spec) {
	if spec.Source.DefaultScale && spec.Scale.Max == defaultMax(spec) {
		q.Set("default_scale", "1")
	}
	if spec.Source.Compose {
		q.Set("compose", "1")
	}
	if spec.Source.DataFrom != "" {
		q.Set("data_from", spec.Source.DataFrom)
	}
}

func decodeSource(q url.Values) fsm.SpecSource {
	return fsm.SpecSource{DefaultScale: q.Get("default_scale") == "1", Compose: q.Get("compose") == "1", DataFrom: q.Get("data_from")}
}

// defaultMax returns the default scale.max of a spec, to distinguish it from a value that a caller
// has set since.
func defaultMax(spec fsm.Spec) int {
	spec.Scale.Max = 0
	return spec.WithDefaults().Scale.Max
}

// resolveScopes assigns a scope to volumes that have none. A file that says nothing about scaling
// means one directory and one container. A service that already has data on several nodes keeps its
// behavior.
func resolveScopes(v *fsm.State, spec fsm.Spec) fsm.Spec {
	old, exists := v.Service(spec.Name)
	if v.AtLevel() < fsm.VolumeLevel {
		if spec.Source.DefaultScale && slices.ContainsFunc(spec.Volumes, lacksScope) && (!exists || old.Spec.Scale.Max == 1) {
			spec.Scale.Max = 1
		}
		return spec
	}
	spec.Volumes = slices.Clone(spec.Volumes)
	keepsMeaning := slices.ContainsFunc(spec.Volumes, func(x fsm.Volume) bool { return lacksScope(x) && usedPerNode(v, spec, x.Name) }) &&
		len(v.VolumesOf(spec, 0)) == 0
	for i, x := range spec.Volumes {
		was, had := old.Spec.Volume(x.Name)
		switch inherited := declaredByOthers(v, spec.Name, x.Name); {
		case !lacksScope(x):
		case inherited == fsm.ScopeReplica, inherited == fsm.ScopeNode && x.IfLost == "":
			spec.Volumes[i].Scope = inherited
		case keepsMeaning || usedPerNode(v, spec, x.Name):
		case spec.Source.Compose && had && was.Scope == "" && old.Spec.Scale.Max == spec.Scale.Max:
			// Reapplying a deployed file must not change it.
		case spec.Source.Compose || spec.Source.DefaultScale:
			spec.Volumes[i].Scope = fsm.ScopeCluster
			if spec.Source.Compose && spec.Scale.Max > 1 {
				spec.Rollout.Order = fsm.StopFirst
			}
		}
	}
	if spec.Source.DefaultScale {
		spec.Scale.Max = defaultMax(spec)
	}
	return spec
}

func lacksScope(x fsm.Volume) bool { return x.Scope == "" && x.IfLost != fsm.IfLostBegin }

// declaredByOthers returns the scope that another service gives a volume, or "".
func declaredByOthers(v *fsm.State, service, volume string) string {
	for _, sv := range v.Services {
		if x, _ := sv.Spec.Volume(volume); sv.Name != service && !sv.Removing && x.Scope != "" {
			return x.Scope
		}
	}
	return ""
}

// usedPerNode reports whether a volume is in use as a directory on each node: it has data on
// several nodes, or another service relies on that.
func usedPerNode(v *fsm.State, spec fsm.Spec, volume string) bool {
	if _, recorded := v.Volume(volume); recorded {
		return false
	}
	users := v.VolumeUsers(volume)
	for _, name := range users {
		sv, _ := v.Service(name)
		if x, _ := sv.Spec.Volume(volume); name != spec.Name && (x.Scope == fsm.ScopeNode || x.IfLost == fsm.IfLostBegin && !x.BeginsEmpty() || v.Scales(sv)) {
			return true
		}
	}
	return len(v.DataLocations(volume)) > 1 && (len(users) > 0 || spec.Scale.Max > 1 && spec.Source.Compose)
}

// ifLostLevel is the level that introduced if_lost. Below it, no container waits for its volume.
const ifLostLevel = 4

// withoutScopes returns the closest spec that a cluster below fsm.VolumeLevel accepts.
func withoutScopes(spec fsm.Spec, level int) fsm.Spec {
	spec.Volumes = slices.Clone(spec.Volumes)
	for i, x := range spec.Volumes {
		switch {
		case x.Scope == fsm.ScopeNode && level >= ifLostLevel:
			spec.Volumes[i].Scope, spec.Volumes[i].IfLost = "", fsm.IfLostBegin
		case x.Scope == fsm.ScopeNode, x.Scope == fsm.ScopeCluster:
			spec.Volumes[i].Scope, spec.Source.DefaultScale = "", false
		}
	}
	return spec
}

// scopesIgnored is the plan's note on a spec that went through withoutScopes.
const scopesIgnored = "scope is ignored because the cluster has not finished its upgrade: each node has its own directory. " +
	"Apply this file again after 'orchctl upgrade --finish'"

// postSpec sends a spec. If the cluster is too old for its scopes, it sends the spec again without
// them and sets downgraded, so that the same file works before and after an upgrade.
func (c *Client) postSpec(ctx context.Context, path string, spec fsm.Spec, o ApplyOptions, out any) (downgraded bool, err error) {
	post := func(spec fsm.Spec) error {
		q := o.query()
		encodeSource(q, spec)
		return c.call(ctx, http.MethodPost, path+"?"+q.Encode(), spec, out)
	}
	err = post(spec)
	refused := errors.Is(err, fsm.ErrLevel) || errors.Is(err, ErrBadRequest) // an older node does not know the key
	if !refused || !spec.HasScope(fsm.ScopeCluster) && !spec.HasScope(fsm.ScopeNode) {
		return false, err
	}
	status, statusErr := c.Status(ctx)
	if statusErr != nil || status.Upgrade.Level >= fsm.VolumeLevel {
		return false, err
	}
	return true, post(withoutScopes(spec, status.Upgrade.Level))
}

// checkSingleWriter refuses to scale a service above one container if it has a single-writer
// volume.
func checkSingleWriter(v *fsm.State, sv fsm.Service, count int) error {
	volume, single := v.SingleWriter(sv.Spec)
	if !single || count <= 1 {
		return nil
	}
	return fmt.Errorf("%w: %d containers of %s would write to the one directory of volume %s, which corrupts most databases. To run %[2]d anyway, set scale.max: %[2]d (Compose: deploy.replicas) and "+
		"give the volume a scope: cluster (they share the directory), scope: node (each node has its own), or a new name and scope: replica (each container has its own)", fsm.ErrOutOfRange, count, sv.Name, volume)
}
