package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"

	"orch/agent/internal/plan"
	"orch/fsm"
)

// This file has what the client does for older nodes, and for clusters that have not finished an
// upgrade, so that the same file works before and after it.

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

// postSpec sends a spec. If the cluster is too old for its scopes, it sends the spec again without
// them and sets downgraded.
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

// maxErrorsIgnored is the plan's note on a spec that was sent without rollout.max_errors.
const maxErrorsIgnored = "rollout.max_errors is ignored because the cluster has not finished its upgrade. " +
	"Apply this file again after 'orchctl upgrade --finish'"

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

// ifLostLevel is the level that introduced if_lost. Below it, no container waits for its volume.
const ifLostLevel = 4

// scopesIgnored is the plan's note on a spec that went through withoutScopes.
const scopesIgnored = "scope is ignored because the cluster has not finished its upgrade: each node has its own directory. " +
	"Apply this file again after 'orchctl upgrade --finish'"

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

// check posts specs to be checked together. An older node lacks the route, and finds nothing.
func (c *Client) check(ctx context.Context, specs []fsm.Spec, parameters url.Values, result any) error {
	list := make([]checkedSpec, len(specs))
	for i, spec := range specs {
		spec.Env, spec.SecretEnv, spec.Files, spec.Page = nil, nil, nil, "" // large, and never in conflict
		spec.SecretArgs, spec.BasicAuth = nil, nil
		spec.Rollout.MaxErrors = "" // an older node does not know the key
		query := url.Values{}
		encodeSource(query, spec)
		list[i] = checkedSpec{spec, query.Encode()}
	}
	if err := c.call(ctx, http.MethodPost, "/v1/check?"+parameters.Encode(), list, result); !errors.Is(err, ErrNoRoute) {
		return err
	}
	return nil
}

// encodeSource puts the source of a spec into the query, which an older node ignores. It would reject
// a new key in the body.
func encodeSource(q url.Values, spec fsm.Spec) {
	if spec.Source.DefaultScale && spec.Scale.Max == plan.DefaultMax(spec) {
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

// reasonFieldRE matches the names of the fields that may quote a container. Others, such as the
// values of a spec and the text of a crash log, must stay as they are.
var reasonFieldRE = regexp.MustCompile(`(Reason|Error|Failure|Message|Why|How|Meaning|Waiting|Blocked|Pending|Warnings?|Notes?)$`)

// cleanReasons turns the reasons in a decoded response into plain text. The client does this because
// older nodes store and return them with their escape sequences.
func cleanReasons(response any) { cleanValue(reflect.ValueOf(response), "") }

func cleanValue(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Pointer:
		cleanValue(v.Elem(), field)
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			cleanValue(v.Index(i), field)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				cleanValue(v.Field(i), f.Name)
			}
		}
	case reflect.String:
		if plain := fsm.PlainText(v.String()); plain != v.String() && v.CanSet() && reasonFieldRE.MatchString(field) {
			v.SetString(plain)
		}
	}
}
