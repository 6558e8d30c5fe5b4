package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Spec returns the spec of one revision of a service; 0 selects the newest.
func (c *Client) Spec(ctx context.Context, service string, revision uint64) (s appspec.Spec, err error) {
	path := "/v1/services/" + url.PathEscape(service)
	if revision != 0 {
		path += "?revision=" + strconv.FormatUint(revision, 10)
	}
	return s, c.call(ctx, http.MethodGet, path, nil, &s)
}

// CheckSubmittedSize refuses a spec that would not fit into the log.
func CheckSubmittedSize(spec appspec.Spec) error {
	spec.Separated.Services = nil // an isolated project stores only one of these
	return CheckServiceSize(fsm.PutService{Spec: spec})
}

// CheckServiceSize refuses a command that does not fit into the log.
func CheckServiceSize(c fsm.PutService) error {
	if _, err := fsm.Encode(0, c); err != nil {
		body, _ := json.Marshal(c) // Encode has marshalled it already
		return fmt.Errorf("%w: the service is %d bytes as JSON, and the limit is %d including orch's own fields: move large values of env and files into the image or a volume",
			ErrTooLarge, len(body), fsm.MaxCommand)
	}
	return nil
}

// CheckedSpec is one service in the body of POST /v1/check. Query has the parameters of a plan.
type CheckedSpec struct {
	Spec  appspec.Spec `json:"spec"`
	Query string       `json:"query,omitempty"`
}

// CheckResult is the response to POST /v1/check.
type CheckResult struct {
	BackupLosses []string `json:"backup_losses,omitempty"`
	// CutCalls are the recent calls that the specs forbid. They are only listed on request.
	CutCalls []Call `json:"cut_calls,omitempty"`
}

// CheckTogether returns the error that a conflict between specs would cause if they were applied in
// order.
func (c *Client) CheckTogether(ctx context.Context, specs []appspec.Spec) error {
	return c.check(ctx, specs, nil, nil)
}

// BackupLosses says which protection volumes lose if specs are applied and services removed. Single
// plans cannot tell for a volume that several of them mount.
func (c *Client) BackupLosses(ctx context.Context, specs []appspec.Spec, removed []string) ([]string, error) {
	var result CheckResult
	err := c.check(ctx, specs, url.Values{"remove": removed}, &result)
	return result.BackupLosses, err
}

// CutCalls returns the recent calls that are refused once specs are applied and services removed.
func (c *Client) CutCalls(ctx context.Context, specs []appspec.Spec, removed []string) ([]Call, error) {
	var result CheckResult
	err := c.check(ctx, specs, url.Values{"remove": removed, "calls": {"1"}}, &result)
	return result.CutCalls, err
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
	q.Set("mark_safe_defaults", "1") // this client has them, whatever the spec is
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
	if mounts := spec.Source.Marks.UnsavedMounts; mounts != "" {
		q.Set("mark_unsaved_mounts", string(mounts))
	}
	if spec.Source.Marks.ForRun {
		q.Set("mark_for_run", "1")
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
			AllowsWorker: q.Get("mark_allows_worker") == "1", SafeDefaults: q.Get("mark_safe_defaults") == "1",
			UnsavedMounts: appspec.UnsavedMounts(q.Get("mark_unsaved_mounts")),
			ForRun:        q.Get("mark_for_run") == "1",
		},
	}
}
