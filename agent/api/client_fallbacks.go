package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// This file adapts the client's requests to a cluster that has not finished an upgrade, so that the same file
// works before and after it.

// sendSpec posts a spec. If the cluster is too old for it, it posts the fallbacks, and returns notes
// on what they omit.
func (c *Client) sendSpec(ctx context.Context, path string, spec appspec.Spec, o ApplyOptions, out any) (notes []string, err error) {
	post := func(spec appspec.Spec) error {
		q := o.query()
		encodeSource(q, spec)
		return c.call(ctx, http.MethodPost, path+"?"+q.Encode(), spec, out)
	}
	if err = post(spec); !errors.Is(err, fsm.ErrLevel) || len(fallbacksFor(spec, 0)) == 0 {
		return nil, err
	}

	status, statusErr := c.Status(ctx)
	if statusErr != nil {
		return nil, err
	}

	for _, f := range fallbacksFor(spec, status.Upgrade.Level) {
		if notes, err = f.notes, post(f.spec); !errors.Is(err, fsm.ErrLevel) {
			break
		}
	}

	return notes, err
}

// fallback is a spec without some keys, and the plan's notes on them.
type fallback struct {
	spec  appspec.Spec
	notes []string
}

// fallbacksFor returns what to send, in turn, to a cluster at a level that has refused spec. Each
// omits more than the one before. A Compose file that an earlier release accepted keeps working, and
// so do the specs that orch ships.
func fallbacksFor(spec appspec.Spec, level int) (list []fallback) {
	var notes []string
	if level < fsm.VolumeLevel && (spec.HasScope(appspec.ScopeCluster) || spec.HasScope(appspec.ScopeNode)) {
		spec, notes = WithoutScopes(spec, level), []string{"scope is ignored because the cluster has not finished its upgrade: each node has its own directory. " + applyAgain}
		list = append(list, fallback{spec, notes})
	}
	if level < fsm.TrafficLevel && spec.Rollout.MaxErrors != "" {
		spec.Rollout.MaxErrors, notes = "", append(notes, "rollout.max_errors is ignored because the cluster has not finished its upgrade. "+applyAgain)
		list = append(list, fallback{spec, notes})
	}
	if level < fsm.ProjectLevel && slices.ContainsFunc(spec.Volumes, hasRestoreHint) {
		spec, notes = withoutRestoreHints(spec), append(notes, "backup.restore_hint is ignored because the cluster has not finished its upgrade. "+applyAgain)
		list = append(list, fallback{spec, notes})
	}
	if level < appspec.ContainerOptionsLevel && spec.Source.Compose && hasOptions(spec) {
		list = append(list, fallback{withoutOptions(spec), append([]string{optionsIgnored}, notes...)})
	}
	return list
}

func hasRestoreHint(v appspec.Volume) bool { return v.Backup != nil && v.Backup.RestoreHint != "" }

func withoutRestoreHints(spec appspec.Spec) appspec.Spec {
	spec.Volumes = slices.Clone(spec.Volumes)
	for i, v := range spec.Volumes {
		if hasRestoreHint(v) {
			spec.Volumes[i].Backup = new(*v.Backup)
			spec.Volumes[i].Backup.RestoreHint = ""
		}
	}
	return spec
}

const (
	applyAgain     = "Apply this file again after 'orchctl upgrade --finish'"
	optionsIgnored = "hostname, init, shm_size, ulimits and file modes are ignored because the cluster has not finished its upgrade. " + applyAgain
)

func hasOptions(spec appspec.Spec) bool {
	hasContainerOption := spec.Hostname != "" || spec.Init != nil || spec.ShmSize != "" || len(spec.Ulimits) > 0
	hasFileMode := slices.ContainsFunc(spec.Files, func(f appspec.File) bool { return f.Mode != "" })
	return hasContainerOption || hasFileMode
}

// withoutOptions removes the keys of a Compose file that earlier releases ignored.
func withoutOptions(spec appspec.Spec) appspec.Spec {
	spec.Hostname = ""
	spec.Init = nil
	spec.ShmSize = ""
	spec.Ulimits = nil
	spec.Files = slices.Clone(spec.Files)
	for i := range spec.Files {
		spec.Files[i].Mode = ""
	}
	return spec
}

// ifLostLevel is the level that introduced if_lost. Below it, no container waits for its volume.
const ifLostLevel = 4

// WithoutScopes returns the closest spec that a cluster below fsm.VolumeLevel accepts.
func WithoutScopes(spec appspec.Spec, level int) appspec.Spec {
	spec.Volumes = slices.Clone(spec.Volumes)
	for i, x := range spec.Volumes {
		switch {
		case x.Scope == appspec.ScopeNode && level >= ifLostLevel:
			spec.Volumes[i].Scope, spec.Volumes[i].IfLost = "", appspec.IfLostBegin
		case x.Scope == appspec.ScopeNode, x.Scope == appspec.ScopeCluster:
			spec.Volumes[i].Scope, spec.Source.DefaultScale = "", false
		}
	}
	return spec
}

// check posts specs to be checked together.
func (c *Client) check(ctx context.Context, specs []appspec.Spec, parameters url.Values, result any) error {
	list := make([]CheckedSpec, len(specs))
	for i, spec := range specs {
		whole, _ := json.Marshal(spec)                                      // the call reports what cannot be encoded
		spec.Env, spec.SecretEnv, spec.Files, spec.Page = nil, nil, nil, "" // large, and never in conflict
		spec.SecretArgs, spec.BasicAuth = nil, nil
		spec.Rollout.MaxErrors = "" // below fsm.TrafficLevel, sendSpec omits it too
		sent, _ := json.Marshal(spec)
		query := url.Values{"omitted": {strconv.Itoa(len(whole) - len(sent))}}
		encodeSource(query, spec)
		list[i] = CheckedSpec{spec, query.Encode()}
	}
	return c.call(ctx, http.MethodPost, "/v1/check?"+parameters.Encode(), list, result)
}

// encodeSource puts the source of a spec into the query, because the body has only the keys of a spec file.
func encodeSource(q url.Values, spec appspec.Spec) {
	if spec.Source.DefaultScale && spec.Scale.Max == plan.DefaultMax(spec) {
		q.Set("default_scale", "1")
	}
	if spec.Source.DefaultTarget {
		q.Set("default_target", "1")
	}
	if spec.Source.Compose {
		q.Set("compose", "1")
	}
	if spec.Source.DataFrom != "" {
		q.Set("data_from", spec.Source.DataFrom)
	}
	if spec.Source.Marks.Compose {
		q.Set("mark_compose", "1")
	}
	if spec.Source.Marks.GuessedCheck {
		q.Set("mark_guessed_check", "1")
	}
	if spec.Source.Marks.AllowsWorker {
		q.Set("mark_allows_worker", "1")
	}
}

// DecodeSource reads the source of a spec from a request's query.
func DecodeSource(q url.Values) appspec.SpecSource {
	return appspec.SpecSource{
		DefaultScale:  q.Get("default_scale") == "1",
		DefaultTarget: q.Get("default_target") == "1",
		Compose:       q.Get("compose") == "1",
		DataFrom:      q.Get("data_from"),
		Marks: appspec.SpecMarks{
			Compose: q.Get("mark_compose") == "1", GuessedCheck: q.Get("mark_guessed_check") == "1",
			AllowsWorker: q.Get("mark_allows_worker") == "1",
		},
	}
}

// reasonFieldRE matches the names of the fields that may quote a container. Others, such as the
// values of a spec and the text of a crash log, must stay as they are.
var reasonFieldRE = regexp.MustCompile(`(Reason|Error|Failure|Message|Why|How|Meaning|Waiting|Blocked|Pending|Warnings?|Notes?)$`)

// cleanReasons turns the reasons in a decoded response into plain text. Earlier releases stored them
// with their escape sequences.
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
