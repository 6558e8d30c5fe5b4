package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// Change is a spec key whose value changes. Environment values are never shown.
type Change struct {
	Key  string `json:"key"`
	From string `json:"from"` // empty if the key is added
	To   string `json:"to"`   // empty if the key is removed
}

// Plan describes what applying a spec would do.
type Plan struct {
	Service string `json:"service"`
	// Base is the revision that the plan is based on, and Revision the one it would create. They
	// are equal if nothing changes.
	Base     uint64    `json:"base"`
	Revision uint64    `json:"revision"`
	Changes  []Change  `json:"changes"`
	Rows     []PlanRow `json:"rows"`
	// Digest is what the registry resolved the image name to. Note has further remarks, such as why
	// the registry was not queried.
	Digest string `json:"digest,omitempty"`
	Note   string `json:"note,omitempty"`
	// Missing is set if neither this node nor a registry is known to have the image.
	Missing bool `json:"missing,omitempty"`
	// ImageUnchecked is set if the tag may have moved unnoticed; see ResolvedImage.
	ImageUnchecked bool `json:"image_unchecked,omitempty"`
	RegistryDown   bool `json:"registry_down,omitempty"`
	// Volumes are all volumes of the spec.
	Volumes []PlanVolume `json:"volumes,omitempty"`
	// BackupLosses say which backups end or are deleted, also of volumes that the spec no longer has.
	BackupLosses []string `json:"backup_losses,omitempty"`
	// ImageVolumes are the image's VOLUMEs that the spec does not store, and in which the service
	// has no data yet. It is nil if the image's VOLUMEs are unknown.
	ImageVolumes []string `json:"image_volumes,omitzero"`
	// Memory is a warning that its containers fit on no node.
	Memory string `json:"memory,omitempty"`
	// Pause is set if the service is down between stopping the old container and the new one
	// becoming healthy.
	Pause bool `json:"pause,omitempty"`
	// Stopped is set if the service is stopped. It runs the new revision once it is started.
	Stopped bool `json:"stopped,omitempty"`
	// Before says what happens to the before command; nil if there is none and none is running.
	Before *PlanBefore `json:"before,omitempty"`
	// PortMoves are the containers of other services that have a port which the spec publishes.
	PortMoves []PlanPortMove `json:"port_moves,omitempty"`
	// StaleAliases are the new aliases that running containers still resolve to another service.
	StaleAliases []PlanStaleAlias `json:"stale_aliases,omitempty"`
	// AccessWarnings say where or when allow, basic_auth and rate_limit would not protect the service.
	AccessWarnings []string `json:"access_warnings,omitempty"`
	// PlacementWarnings say why containers would not run, or not on a node with the required labels.
	PlacementWarnings []string `json:"placement_warnings,omitempty"`
}

// Idle reports whether there is nothing to do.
func (p Plan) Idle() bool { return p.Revision == p.Base }

// PlanRow describes what happens to one container.
type PlanRow struct {
	Number int    `json:"number"`
	Node   string `json:"node"` // empty if the leader will choose
	Port   int    `json:"port"`
	// Action is "place" (a new container), "stand-in" (a temporary one that serves while others are
	// replaced), "renew" (drained and replaced, keeping its number and port) or "keep".
	Action string `json:"action"`
	Reason string `json:"reason"`
}

// PlanOf returns what applying spec to v would do, given the resolved image. With restart, every
// container is replaced even if nothing has changed.
func PlanOf(v *fsm.State, spec fsm.Spec, image fsm.Image, restart bool) Plan {
	sv, exists := v.Service(spec.Name)
	base := sv.Newest().Number
	p := Plan{Service: spec.Name, Base: base, Revision: base, Changes: []Change{}, Rows: []PlanRow{}}
	after := stateWithSpec(v, spec)
	p.Volumes, p.Stopped = planVolumes(v, after, spec), sv.Stopped && !sv.Removing
	p.BackupLosses = v.BackupLosses(after)
	p.Before = planBefore(v, spec, image, restart)
	p.Memory = memoryWarning(v, after, spec)
	p.PortMoves, p.StaleAliases = planPortMoves(v, after, spec), planStaleAliases(v, spec)
	p.AccessWarnings = bypassWarnings(spec)
	if !exists {
		p.Revision = 1
		for n := 1; n <= spec.Scale.Min; n++ {
			p.Rows = append(p.Rows, PlanRow{Number: n, Action: "place", Reason: "new service, starting with scale.min replicas"})
		}
		return p
	}
	p.Changes = Diff(sv.Spec, spec)
	retagged := sv.Newest().Retagged(spec, image)
	if retagged {
		p.Changes = append(p.Changes, retagChange(sv.Newest(), image))
	}
	if len(p.Changes) > 0 || restart || sv.Removing {
		p.Revision++
	}
	renew := restart || retagged || !fsm.SameContainers(sv.Spec, spec)
	p.planRows(v, after, spec, renew)
	p.AccessWarnings = append(p.AccessWarnings, failedUpdateWarnings(sv, spec, renew || p.Before != nil && p.Before.Runs)...)
	return p
}

// planRows describes what happens to the containers of an existing service. With renew, all are
// replaced. Otherwise only those that have a published port are.
func (p *Plan) planRows(v, after *fsm.State, spec fsm.Spec, renew bool) {
	stopsFirst := after.StopsFirst(spec)
	highest, replaced := 0, 0
	for _, c := range v.Rows(spec.Name) {
		highest = max(highest, c.Number)
		row := PlanRow{Number: c.Number, Node: c.Node, Port: c.Port, Action: "keep", Reason: "unchanged"}
		if changesPort := after.PortOwner(c.Port) != "" && !spec.RunOnce; renew || changesPort {
			replaced++
			row.Action, row.Reason = "renew", fmt.Sprintf("drained once a stand-in is healthy, then replaced with %s", spec.Image)
			if stopsFirst {
				row.Reason = fmt.Sprintf("stopped first, then started with %s; no stand-in", spec.Image)
			}
			if changesPort {
				row.Reason += fmt.Sprintf("; gets another port, because %d is published", c.Port)
			}
		}
		for _, r := range after.VolumesOf(spec, c.Number) {
			if r.Node != "" && !after.SameLocation(r.Node, c.Node) {
				row.Action, row.Reason = "renew", fmt.Sprintf("moves to %s, which has volume %s", r.Node, r.Key)
			}
		}
		p.Rows = append(p.Rows, row)
	}
	p.Pause = stopsFirst && !spec.RunOnce && pauses(spec, replaced, len(p.Rows))
	sv, _ := v.Service(spec.Name)
	p.Rows = planRuns(sv, spec, renew, p.Rows)
	if replaced == 0 || stopsFirst {
		return
	}
	reason := "starts first, and serves while a container changes its port"
	if renew {
		reason = fmt.Sprintf("starts first; the update is rolled back unless it is healthy within %s", time.Duration(spec.Rollout.HealthyWithin))
	}
	for i, port := range nextPorts(after, spec.PortBase, min(spec.Rollout.Parallel, replaced)) {
		p.Rows = append(p.Rows, PlanRow{Number: highest + 1 + i, Port: port, Action: "stand-in", Reason: reason})
	}
	slices.SortStableFunc(p.Rows, func(a, b PlanRow) int { return strings.Compare(b.Action, a.Action) }) // stand-ins first
}

// pauses reports whether a stop-first service has no container left while some of its rows are
// replaced.
func pauses(spec fsm.Spec, replaced, rows int) bool {
	return replaced > 0 && replaced == rows && min(rows, spec.Scale.Max) <= spec.Rollout.Parallel
}

// retagChange describes an image tag that now points to a different image.
func retagChange(r fsm.Revision, now fsm.Image) Change {
	if now.Digest != "" {
		return Change{"image (moved)", shortImageID(r.Digest), shortImageID(now.Digest)}
	}
	return Change{"image (built again)", shortImageID(r.ImageID), shortImageID(now.ID)}
}

// shortImageID abbreviates an image ID as Docker does.
func shortImageID(id string) string {
	id = strings.TrimPrefix(id, "sha256:")
	return id[:min(12, len(id))]
}

// Diff lists the keys that differ between two specs, sorted. Environment values and file contents
// are redacted, because they may be secret.
func Diff(a, b fsm.Spec) []Change {
	before, after := flattenSpec(a), flattenSpec(b)
	out := []Change{}
	for k, from := range before {
		if to, ok := after[k]; !ok || to != from {
			out = append(out, Change{k, from, to})
		}
	}
	for k, to := range after {
		if _, ok := before[k]; !ok {
			out = append(out, Change{k, "", to})
		}
	}
	for i := range out {
		if c := &out[i]; strings.HasPrefix(c.Key, "env.") || strings.HasPrefix(c.Key, "secret_env.") || strings.HasPrefix(c.Key, "files.") ||
			strings.HasPrefix(c.Key, "secrets.") || strings.HasPrefix(c.Key, "basic_auth.") {
			c.From, c.To = redactValue(c.From, "old value"), redactValue(c.To, "new value")
			if c.From == "" {
				c.To = "(new value)"
			}
		}
	}
	slices.SortFunc(out, func(x, y Change) int { return strings.Compare(x.Key, y.Key) })
	return out
}

func redactValue(value, label string) string {
	if value == "" {
		return ""
	}
	return "(" + label + ")"
}

// flattenSpec maps keys such as scale.min to their JSON values. Files are keyed by their paths.
func flattenSpec(s fsm.Spec) map[string]string {
	out := map[string]string{}
	for _, f := range s.Files {
		out["files."+f.Target] = fmt.Sprintf("%+v", f)
	}
	for _, b := range s.Bundles {
		out["files."+b.Target] = fmt.Sprintf("%+v", b)
	}
	s.Files, s.Bundles = nil, nil
	b, err := json.Marshal(s)
	var top map[string]json.RawMessage
	if err == nil {
		err = json.Unmarshal(b, &top)
	}
	if err != nil {
		return out // unreachable for a spec that was read from JSON or YAML
	}
	flattenJSON(out, "", top)
	for key, value := range out {
		if value == fmt.Sprint(fsm.Unlimited) && (key == "max_body" || strings.HasPrefix(key, "resources.")) {
			out[key] = "unlimited"
		}
	}
	return out
}

func flattenJSON(out map[string]string, path string, m map[string]json.RawMessage) {
	for k, raw := range m {
		var nested map[string]json.RawMessage
		if json.Unmarshal(raw, &nested) == nil {
			flattenJSON(out, path+k+".", nested)
			continue
		}
		out[path+k] = unescapeHTML.Replace(strings.Trim(string(raw), `"`))
	}
}

// unescapeHTML undoes the escapes that json.Marshal adds for HTML, which hide the operators of a
// shell command. The first pair skips an escaped backslash.
var unescapeHTML = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&")

// RevisionInfo is a revision as `history` shows it.
type RevisionInfo struct {
	Revision uint64      `json:"revision"`
	Build    uint64      `json:"build"`
	Image    string      `json:"image"`
	At       time.Time   `json:"at"`
	By       string      `json:"by"`
	Why      string      `json:"why"`
	From     uint64      `json:"from"` // the revision it rolls back to, or 0
	Outcome  fsm.Outcome `json:"outcome"`
	Reason   string      `json:"reason"`
	Changes  []Change    `json:"changes"` // compared with the previous revision
	// Lost is set if no node has its image anymore.
	Lost bool `json:"lost,omitempty"`

	Responses RolloutResponses `json:"responses,omitzero"`

	RevisionProgress
}

// History returns the revisions of a service, newest first.
func History(v *fsm.State, sv fsm.Service) []RevisionInfo {
	out := make([]RevisionInfo, 0, len(sv.Revisions))
	for i, r := range sv.Revisions {
		info := RevisionInfo{
			Revision: r.Number, Build: r.Build, Image: r.Spec.Image, At: time.UnixMilli(r.At).UTC(), By: r.By, Why: displayWhy(r),
			From: r.From, Outcome: r.Outcome, Reason: displayRowReason(r.Reason), Changes: []Change{}, Responses: responsesOf(r),
		}
		info.RevisionProgress = progressOf(v, sv, r)
		image, kept := v.Image(r.ImageKey())
		info.Lost = kept && len(image.Copies) > 0 && !slices.ContainsFunc(image.Copies, func(c fsm.ImageCopy) bool { return c.Has })
		if i > 0 {
			info.Changes = Diff(sv.Revisions[i-1].Spec, r.Spec)
		}
		out = append(out, info)
	}
	slices.Reverse(out)
	return out
}
