package compose

import (
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
)

// specDraft is a spec under construction: a YAML document in the native format. Its nodes carry the
// line numbers of the Compose file, so that validation errors point there.
type specDraft struct{ root *yaml.Node }

func newSpecDraft(line int) specDraft {
	return specDraft{&yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: line}}
}

// set sets the key at the given path, replacing any previous value.
func (d specDraft) set(line int, value any, at ...string) {
	specfile.RemoveKey(d.parent(line, at), at[len(at)-1])
	d.setNew(line, value, at...)
}

// parent returns the mapping that holds the last key of at, creating it if necessary.
func (d specDraft) parent(line int, at []string) *yaml.Node {
	n := d.root
	for _, key := range at[:len(at)-1] {
		inner := specfile.MappingValue(n, key)
		if inner == nil {
			inner = newSpecDraft(line).root
			specfile.AddKey(n, key, inner)
		}
		n = inner
	}
	return n
}

// setNew is like set, for a key that is known to be absent. It skips the search for a previous
// value.
func (d specDraft) setNew(line int, value any, at ...string) {
	v, err := encodeValue(value)
	if err != nil {
		return // cannot happen for the values that this package sets
	}
	setLine(v, line)
	specfile.AddKey(d.parent(line, at), at[len(at)-1], v)
}

// encodeValue makes the common nodes itself, because the library writes a whole document and parses it again.
func encodeValue(value any) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch value := value.(type) {
	case string:
		n.SetString(value)
	case int:
		n.Tag, n.Value = "!!int", strconv.Itoa(value)
	case bool:
		n.Tag, n.Value = "!!bool", strconv.FormatBool(value)
	case []string:
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		for _, text := range value {
			item := &yaml.Node{}
			item.SetString(text)
			n.Content = append(n.Content, item)
		}
	default:
		return n, n.Encode(value)
	}
	return n, nil
}

// mergedExtensionKeys are the x-orch keys that are merged entry by entry. All others replace the
// converted value.
var mergedExtensionKeys = []string{"env", "secret_env", "labels", "resources", "rollout", "health"}

// applyExtension overrides the converted keys with those of the service's x-orch.
func (d specDraft) applyExtension(extension *yaml.Node) {
	// A health check in x-orch replaces the converted one, except for its start_timeout.
	if specfile.MappingValue(extension, "health") != nil && specfile.MappingValue(d.root, "health") != nil {
		startTimeout := specfile.MappingValue(specfile.MappingValue(d.root, "health"), "start_timeout")
		specfile.RemoveKey(d.root, "health")
		if startTimeout != nil {
			d.set(startTimeout.Line, startTimeout.Value, "health", "start_timeout")
		}
	}

	for i := 0; i+1 < len(extension.Content); i += 2 {
		key, value := extension.Content[i].Value, extension.Content[i+1]
		existing := specfile.MappingValue(d.root, key)
		if existing == nil || !slices.Contains(mergedExtensionKeys, key) || value.Kind != yaml.MappingNode {
			specfile.RemoveKey(d.root, key)
			specfile.AddKey(d.root, key, value)
			continue
		}

		for j := 0; j+1 < len(value.Content); j += 2 {
			specfile.RemoveKey(existing, value.Content[j].Value)
			existing.Content = append(existing.Content, value.Content[j], value.Content[j+1])
		}
	}

	d.removeStartFirst()

	// A variable is in either env or secret_env, and x-orch decides which.
	for _, pair := range [][2]string{{"env", "secret_env"}, {"secret_env", "env"}} {
		declared, other := specfile.MappingValue(extension, pair[0]), specfile.MappingValue(d.root, pair[1])
		for i := 0; declared != nil && other != nil && declared.Kind == yaml.MappingNode && i < len(declared.Content); i += 2 {
			if specfile.MappingValue(extension, pair[1]) == nil {
				specfile.RemoveKey(other, declared.Content[i].Value)
			}
		}
		if other != nil && len(other.Content) == 0 {
			specfile.RemoveKey(d.root, pair[1])
		}
	}
}

func setLine(n *yaml.Node, line int) {
	n.Line = line
	for _, c := range n.Content {
		setLine(c, line)
	}
}
