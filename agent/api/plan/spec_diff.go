package plan

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Change is a spec key whose value changes. Environment values are never shown.
type Change struct {
	Key  string `json:"key"`
	From string `json:"from"` // empty if the key is added
	To   string `json:"to"`   // empty if the key is removed
}

// retagChange describes an image tag that now points to a different image.
func retagChange(r fsm.Revision, now fsm.Image) Change {
	if now.Digest != "" {
		return Change{"image (moved)", shortImageID(r.Digest), shortImageID(now.Digest)}
	}
	if r.ImageID == "" || now.ID == "" { // a project's own image is resolved without asking an engine
		_, from, _ := strings.Cut(r.Fingerprint, ":")
		_, to, _ := strings.Cut(now.Fingerprint, ":")
		return Change{"image (built again)", shortImageID(from), shortImageID(to)}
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
func Diff(a, b appspec.Spec) []Change {
	if appspec.SameSpec(a, b) { // which is much cheaper to find out
		return []Change{}
	}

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
	hideValues(out, func(key string) bool { return slices.Contains(secretKeys, key) })
	slices.SortFunc(out, func(x, y Change) int { return strings.Compare(x.Key, y.Key) })
	return out
}

var (
	// secretKeys are the keys of a spec whose values no change shows.
	secretKeys = []string{"env", "secret_env", "env_set", "files", "secrets", "basic_auth"}
	// statusKeys are those whose values every role sees in the status. A new key is hidden until it is listed.
	statusKeys = []string{"image", "project", "hosts", "routes", "scale"}
)

// HideSpecValues edits changes for a caller who may not read specs.
func HideSpecValues(changes []Change) {
	hideValues(changes, func(key string) bool { return !slices.Contains(statusKeys, key) })
}

// hideValues redacts the changes whose top-level key is hidden.
func hideValues(changes []Change, hidden func(key string) bool) {
	for i := range changes {
		c := &changes[i]
		if key, _, _ := strings.Cut(c.Key, "."); hidden(key) {
			c.From, c.To = redactValue(c.From, "old value"), redactValue(c.To, "new value")
			if c.From == "" {
				c.To = "(new value)"
			}
		}
	}
}

func redactValue(value, label string) string {
	if value == "" {
		return ""
	}
	return "(" + label + ")"
}

// flattenSpec maps keys such as scale.min to their JSON values. Files are keyed by their paths.
func flattenSpec(s appspec.Spec) map[string]string {
	out := map[string]string{}
	for _, f := range s.Files {
		out["files."+f.Target] = fmt.Sprintf("%+v", f)
	}

	for _, b := range s.Bundles {
		out["files."+b.Target] = fmt.Sprintf("%+v", b)
	}

	for name, v := range s.EnvSet {
		out["env_set."+name] = v.Value
	}

	if len(s.Networks) > 0 {
		out["networks"] = describeNetworks(s.Networks)
	}

	s.Files, s.Bundles, s.EnvSet, s.Networks = nil, nil, nil, nil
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
		if value == fmt.Sprint(appspec.Unlimited) && (key == "max_body" || strings.HasPrefix(key, "resources.")) {
			out[key] = "unlimited"
		}
	}

	return out
}

// describeNetworks returns a text such as "back (internal), front".
func describeNetworks(networks appspec.Networks) string {
	var names []string
	for _, n := range networks {
		var options []string
		if n.External {
			options = append(options, "external")
		}
		if n.Internal {
			options = append(options, "internal")
		}
		if n.MTU != 0 {
			options = append(options, fmt.Sprintf("MTU %d", n.MTU))
		}

		if len(options) > 0 {
			n.Name += " (" + strings.Join(options, ", ") + ")"
		}
		names = append(names, n.Name)
	}
	return strings.Join(names, ", ")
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
