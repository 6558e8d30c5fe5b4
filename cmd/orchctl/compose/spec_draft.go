package compose

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// specDraft is a spec under construction: a YAML document in the native format. Its nodes carry the
// line numbers of the Compose file, so that validation errors point there.
type specDraft struct{ root *yaml.Node }

func newSpecDraft(line int) specDraft {
	return specDraft{&yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: line}}
}

// set sets the key at the given path, replacing any previous value.
func (d specDraft) set(line int, value any, at ...string) {
	removeMappingKey(d.parent(line, at), at[len(at)-1])
	d.setNew(line, value, at...)
}

// parent returns the mapping that holds the last key of at, creating it if necessary.
func (d specDraft) parent(line int, at []string) *yaml.Node {
	n := d.root
	for _, key := range at[:len(at)-1] {
		inner := mappingValue(n, key)
		if inner == nil {
			inner = newSpecDraft(line).root
			addMappingKey(n, key, inner)
		}
		n = inner
	}
	return n
}

// setNew is like set, for a key that is known to be absent. It skips the search for a previous
// value.
func (d specDraft) setNew(line int, value any, at ...string) {
	var v yaml.Node
	if v.Encode(value) != nil {
		return // cannot happen for the values that this package sets
	}
	setLine(&v, line)
	addMappingKey(d.parent(line, at), at[len(at)-1], &v)
}

// mergedExtensionKeys are the x-orch keys that are merged entry by entry. All others replace the
// converted value.
var mergedExtensionKeys = []string{"env", "secret_env", "labels", "resources", "rollout", "health"}

// applyExtension overrides the converted keys with those of the service's x-orch.
func (d specDraft) applyExtension(extension *yaml.Node) {
	if mappingValue(extension, "health") != nil && mappingValue(d.root, "health") != nil { // a health check in x-orch replaces the converted one, except for its start_timeout
		startTimeout := mappingValue(mappingValue(d.root, "health"), "start_timeout")
		removeMappingKey(d.root, "health")
		if startTimeout != nil {
			d.set(startTimeout.Line, startTimeout.Value, "health", "start_timeout")
		}
	}

	for i := 0; i+1 < len(extension.Content); i += 2 {
		key, value := extension.Content[i].Value, extension.Content[i+1]
		existing := mappingValue(d.root, key)
		if existing == nil || !slices.Contains(mergedExtensionKeys, key) || value.Kind != yaml.MappingNode {
			removeMappingKey(d.root, key)
			addMappingKey(d.root, key, value)
			continue
		}

		for j := 0; j+1 < len(value.Content); j += 2 {
			removeMappingKey(existing, value.Content[j].Value)
			existing.Content = append(existing.Content, value.Content[j], value.Content[j+1])
		}
	}

	d.removeStartFirst()

	// A variable is in either env or secret_env, and x-orch decides which.
	for _, pair := range [][2]string{{"env", "secret_env"}, {"secret_env", "env"}} {
		declared, other := mappingValue(extension, pair[0]), mappingValue(d.root, pair[1])
		for i := 0; declared != nil && other != nil && declared.Kind == yaml.MappingNode && i < len(declared.Content); i += 2 {
			if mappingValue(extension, pair[1]) == nil {
				removeMappingKey(other, declared.Content[i].Value)
			}
		}
		if other != nil && len(other.Content) == 0 {
			removeMappingKey(d.root, pair[1])
		}
	}
}

func mappingValue(n *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

func addMappingKey(n *yaml.Node, key string, value *yaml.Node) {
	n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: key, Line: value.Line}, value)
}

func removeMappingKey(n *yaml.Node, key string) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			n.Content = slices.Delete(n.Content, i, i+2)
			return
		}
	}
}

func setLine(n *yaml.Node, line int) {
	n.Line = line
	for _, c := range n.Content {
		setLine(c, line)
	}
}
