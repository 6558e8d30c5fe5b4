package compose

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// lineIndex maps the keys of a file to line numbers, which the Compose parser discards.
type lineIndex struct {
	root    *yaml.Node
	indexes map[*yaml.Node]keyIndex
}

func newLineIndex(content []byte) lineIndex {
	var doc yaml.Node
	if yaml.NewDecoder(bytes.NewReader(content)).Decode(&doc) != nil || len(doc.Content) == 0 {
		return lineIndex{&yaml.Node{}, map[*yaml.Node]keyIndex{}}
	}
	return lineIndex{doc.Content[0], map[*yaml.Node]keyIndex{}}
}

// lineOf returns the line of the key at the given path, or of its nearest ancestor in the file.
// List elements are addressed by index.
func (l lineIndex) lineOf(at ...string) int {
	n, line := l.root, 1
	for _, key := range at {
		next, found := l.findChild(n, key, 0)
		if next == nil {
			break
		}
		n, line = next, found
	}
	return line
}

// maxMergeDepth bounds how deep merge keys are followed, because they may be recursive.
const maxMergeDepth = 16

// keyIndex finds the keys of one mapping, or the items of one list, without a search.
type keyIndex struct {
	entries map[string]keyPosition
	merged  []*yaml.Node
}

type keyPosition struct {
	value *yaml.Node
	line  int
}

func (l lineIndex) indexOf(n *yaml.Node) keyIndex {
	if index, ok := l.indexes[n]; ok {
		return index
	}
	index := keyIndex{entries: map[string]keyPosition{}}
	add := func(key string, value *yaml.Node, line int) {
		if _, seen := index.entries[key]; !seen {
			index.entries[key] = keyPosition{value, line}
		}
	}
	for i, c := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode && c.Kind == yaml.ScalarNode: // KEY=value, or a short form that starts with the key
			name, _, _ := strings.Cut(c.Value, "=")
			add(c.Value, c, c.Line)
			add(name, c, c.Line)
		case n.Kind != yaml.MappingNode || i%2 == 0:
		case n.Content[i-1].ShortTag() != "!!merge":
			add(n.Content[i-1].Value, c, n.Content[i-1].Line)
		case c.Kind == yaml.SequenceNode:
			index.merged = append(index.merged, c.Content...)
		default:
			index.merged = append(index.merged, c)
		}
	}
	l.indexes[n] = index
	return index
}

func (l lineIndex) findChild(n *yaml.Node, key string, depth int) (*yaml.Node, int) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if i, err := strconv.Atoi(key); n.Kind == yaml.SequenceNode && err == nil && i >= 0 && i < len(n.Content) {
		return n.Content[i], n.Content[i].Line
	}
	if depth > maxMergeDepth {
		return nil, 0
	}
	index := l.indexOf(n)
	if at, ok := index.entries[key]; ok {
		return at.value, at.line
	}
	for _, m := range index.merged {
		if v, line := l.findChild(m, key, depth+1); v != nil {
			return v, line
		}
	}
	return nil, 0
}

// findRecursiveAlias returns the line of an alias that refers to a node containing it, or 0.
func findRecursiveAlias(n *yaml.Node, ancestors []*yaml.Node) int {
	if n.Kind == yaml.AliasNode {
		if slices.Contains(ancestors, n.Alias) {
			return n.Line
		}
		return 0 // the target is checked where it is defined
	}
	ancestors = append(ancestors, n)
	for _, c := range n.Content {
		if line := findRecursiveAlias(c, ancestors); line > 0 {
			return line
		}
	}
	return 0
}

var variableRE = regexp.MustCompile(`\$\{?(\w+)`)

// variableLines returns the first line that uses each variable.
func variableLines(content []byte) map[string]int {
	first, number := map[string]int{}, 0
	for line := range bytes.Lines(content) {
		number++
		for _, m := range variableRE.FindAllSubmatch(line, -1) {
			if name := string(m[1]); first[name] == 0 {
				first[name] = number
			}
		}
	}
	return first
}

// dottedPath formats a key path, such as services.web.ports[0].
func dottedPath(at []string) string {
	text := ""
	for _, key := range at {
		if _, err := strconv.Atoi(key); err == nil && text != "" {
			text += "[" + key + "]"
			continue
		}
		text = strings.TrimPrefix(text+"."+key, ".")
	}
	return text
}
