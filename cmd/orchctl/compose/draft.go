package compose

import (
	"slices"

	"gopkg.in/yaml.v3"
)

// draft is a spec in the making: a document as our own files have it, whose keys bear the lines
// of the compose file, so that a fault of any of them is found there.
type draft struct{ root *yaml.Node }

func newDraft(line int) draft {
	return draft{&yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: line}}
}

// set writes a key, below another one where at has two.
func (d draft) set(line int, value any, at ...string) {
	remove(d.parent(line, at), at[len(at)-1])
	d.setNew(line, value, at...)
}

// parent is the mapping that holds the last key of at. It is created if it is missing.
func (d draft) parent(line int, at []string) *yaml.Node {
	n := d.root
	for _, key := range at[:len(at)-1] {
		inner := entry(n, key)
		if inner == nil {
			inner = newDraft(line).root
			add(n, key, inner)
		}
		n = inner
	}
	return n
}

// setNew is set for a key that is not there yet, which saves a search through the others.
func (d draft) setNew(line int, value any, at ...string) {
	var v yaml.Node
	if v.Encode(value) != nil {
		return // no value that a reader of this package sets
	}
	onLine(&v, line)
	add(d.parent(line, at), at[len(at)-1], &v)
}

// merged are the keys of x-orch whose own keys win one by one; others win as a whole.
var merged = []string{"env", "secret_env", "labels", "resources", "rollout", "health"}

// overlay has the keys of own win over those that were made.
func (d draft) overlay(own *yaml.Node) {
	if entry(own, "health") != nil { // another question, with limits of its own
		first := entry(entry(d.root, "health"), "start_timeout")
		remove(d.root, "health")
		d.set(first.Line, first.Value, "health", "start_timeout")
	}
	for i := 0; i+1 < len(own.Content); i += 2 {
		key, value := own.Content[i].Value, own.Content[i+1]
		was := entry(d.root, key)
		if was == nil || !slices.Contains(merged, key) || value.Kind != yaml.MappingNode {
			remove(d.root, key)
			add(d.root, key, value)
			continue
		}
		for j := 0; j+1 < len(value.Content); j += 2 {
			remove(was, value.Content[j].Value)
			was.Content = append(was.Content, value.Content[j], value.Content[j+1])
		}
	}
	// A variable has one of two places, and the one that own names.
	for _, pair := range [][2]string{{"env", "secret_env"}, {"secret_env", "env"}} {
		said, other := entry(own, pair[0]), entry(d.root, pair[1])
		for i := 0; said != nil && other != nil && said.Kind == yaml.MappingNode && i < len(said.Content); i += 2 {
			if entry(own, pair[1]) == nil {
				remove(other, said.Content[i].Value)
			}
		}
		if other != nil && len(other.Content) == 0 {
			remove(d.root, pair[1])
		}
	}
}

func entry(n *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

func add(n *yaml.Node, key string, value *yaml.Node) {
	n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: key, Line: value.Line}, value)
}

func remove(n *yaml.Node, key string) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			n.Content = slices.Delete(n.Content, i, i+2)
			return
		}
	}
}

func onLine(n *yaml.Node, line int) {
	n.Line = line
	for _, c := range n.Content {
		onLine(c, line)
	}
}
