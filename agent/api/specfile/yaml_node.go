package specfile

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// MappingValue returns the value of a key in a mapping, or nil. It follows neither aliases nor merge keys.
func MappingValue(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// AddKey adds a key to a mapping, on the line of its value.
func AddKey(n *yaml.Node, key string, value *yaml.Node) {
	n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: key, Line: value.Line}, value)
}

// addString adds a key with a string to a mapping, as if it were on the given line.
func addString(n *yaml.Node, key, value string, line int) {
	AddKey(n, key, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value, Line: line})
}

// RemoveKey removes a key from a mapping, if it is there.
func RemoveKey(n *yaml.Node, key string) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			n.Content = slices.Delete(n.Content, i, i+2)
			return
		}
	}
}
