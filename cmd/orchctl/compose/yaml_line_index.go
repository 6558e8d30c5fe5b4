package compose

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
)

// lineIndex maps the keys of a project's files to lines, which the Compose parser discards. Lines
// are counted through all files as if they were concatenated, so one number also names the file.
type lineIndex struct {
	sources []*source
	// roots are the documents that make up the project, in the order in which they are merged.
	roots []*yaml.Node
	// directories has the directory at which the relative paths of each root and base start.
	directories map[*yaml.Node]string
	// bases has the services that an extends key refers to, by the value of that key.
	bases map[*yaml.Node]*yaml.Node
	// baseFileEntries has the size of the file that an extends key names, by the value of that key.
	baseFileEntries map[*yaml.Node]int
	indexes         map[*yaml.Node]keyIndex
}

// position returns the file that has a line of the index, and the line's number in that file.
func (l lineIndex) position(line int) (file string, lineInFile int) {
	for _, s := range slices.Backward(l.sources) {
		if line > s.offset {
			return s.name, line - s.offset
		}
	}
	return l.sources[0].name, 0
}

// lineOf returns the line of the key at the given path, or of its nearest ancestor in the files.
// List elements are addressed by their index in the merged list.
func (l lineIndex) lineOf(at ...string) int {
	found, depth := l.find(at)
	switch {
	case depth == 0:
		return 1
	case depth <= 2: // a service or volume is where it is first defined
		return found[0].key.Line
	}
	return found[len(found)-1].key.Line
}

// find returns all definitions of the longest prefix of a path that has any, in merge order, and
// the length of that prefix.
func (l lineIndex) find(at []string) (found []keyPosition, depth int) {
	parents := l.roots
	for ; depth < len(at); depth++ {
		children := l.findChildren(parents, at[:depth+1])
		if len(children) == 0 {
			break
		}
		found, parents = children, nil
		for _, c := range children {
			if depth == 1 && at[0] == "services" {
				parents = append(parents, l.extendedServices(c.value)...)
			}
			parents = append(parents, resolveAlias(c.value))
		}
	}
	return found, depth
}

// findChildren returns the definitions of the last key of a path in the given parents.
func (l lineIndex) findChildren(parents []*yaml.Node, at []string) (children []keyPosition) {
	key := at[len(at)-1]
	if i, err := strconv.Atoi(key); err == nil && len(at) > 1 {
		if items := mergeLists(parents, at[len(at)-2]); i >= 0 && i < len(items) {
			return []keyPosition{{items[i], items[i]}}
		}
	}
	for _, parent := range parents {
		if c, ok := l.findChild(parent, key); ok {
			if c.value.Tag == "!override" || c.value.Tag == "!reset" {
				children = nil
			}
			children = append(children, c)
		}
	}
	return children
}

// extendedServices returns the services that a service extends, the most distant first.
func (l lineIndex) extendedServices(service *yaml.Node) (bases []*yaml.Node) {
	for range maxExtendsDepth {
		if service = l.bases[l.child(service, "extends")]; service == nil {
			break
		}
		bases = slices.Insert(bases, 0, service)
	}
	return bases
}

// mergeLists returns the items of a list that several files define, as Compose merges them.
func mergeLists(lists []*yaml.Node, key string) (items []*yaml.Node) {
	for _, list := range lists {
		switch {
		case list.Kind != yaml.SequenceNode:
		case items == nil || key == "command" || key == "entrypoint" || key == "test":
			items = list.Content
		default:
			items = slices.Clone(items)
			for _, item := range list.Content {
				id := itemIdentity(item, key)
				if i := slices.IndexFunc(items, func(n *yaml.Node) bool { return id != "" && itemIdentity(n, key) == id }); i >= 0 {
					items[i] = item
				} else {
					items = append(items, item)
				}
			}
		}
	}

	return items
}

// itemIdentity returns what makes a list item replace that of an earlier file.
func itemIdentity(item *yaml.Node, key string) string {
	item = resolveAlias(item)
	if key != "volumes" {
		return item.Value
	}
	if target := specfile.MappingValue(item, "target"); target != nil {
		return target.Value
	}
	parts := strings.Split(variableExpressionRE.ReplaceAllString(item.Value, "$$"), ":")
	return parts[min(1, len(parts)-1)]
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// child returns the value of a key in one mapping, following merge keys, or nil.
func (l lineIndex) child(n *yaml.Node, key string) *yaml.Node {
	if n == nil {
		return nil
	}
	if c, ok := l.findChild(n, key); ok {
		return resolveAlias(c.value)
	}
	return nil
}

// keysOf returns the keys of a mapping, with those of its merge keys, sorted.
func (l lineIndex) keysOf(n *yaml.Node) (keys []string) {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}

	index := l.indexOf(n)
	keys = slices.Collect(maps.Keys(index.entries))
	for _, merged := range index.merged {
		keys = append(keys, l.keysOf(resolveAlias(merged))...)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// maxExtendsDepth bounds how deep extends is followed, because it may be recursive.
const maxExtendsDepth = specfile.MaxDepth

// keyIndex finds the keys of one mapping, or the items of one list, without a search.
type keyIndex struct {
	entries map[string]keyPosition
	merged  []*yaml.Node
}

// keyPosition is an entry of a mapping. For a list item, key and value are the same.
type keyPosition struct{ key, value *yaml.Node }

func (l lineIndex) indexOf(n *yaml.Node) keyIndex {
	if index, ok := l.indexes[n]; ok {
		return index
	}

	index := keyIndex{entries: map[string]keyPosition{}}
	add := func(name string, key, value *yaml.Node) {
		if _, seen := index.entries[name]; !seen {
			index.entries[name] = keyPosition{key, value}
		}
	}

	for i, c := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode && c.Kind == yaml.ScalarNode: // KEY=value, or a short form that starts with the key
			name, _, _ := strings.Cut(c.Value, "=")
			add(c.Value, c, c)
			add(name, c, c)
		case n.Kind != yaml.MappingNode || i%2 == 0:
		case n.Content[i-1].ShortTag() != "!!merge":
			add(n.Content[i-1].Value, n.Content[i-1], c)
		case c.Kind == yaml.SequenceNode:
			index.merged = append(index.merged, c.Content...)
		default:
			index.merged = append(index.merged, c)
		}
	}

	l.indexes[n] = index
	return index
}

func (l lineIndex) findChild(n *yaml.Node, key string) (keyPosition, bool) {
	index := l.indexOf(resolveAlias(n))
	if at, ok := index.entries[key]; ok {
		return at, true
	}
	for _, m := range index.merged {
		if at, ok := l.findChild(m, key); ok {
			return at, true
		}
	}
	return keyPosition{}, false
}

// walk calls visit for n and every node below it, with its key path. Aliases are not followed.
func walk(n *yaml.Node, at []string, visit func(n *yaml.Node, at []string)) {
	visit(n, at)
	for i, c := range n.Content {
		key := strconv.Itoa(i)
		if n.Kind == yaml.MappingNode {
			key = n.Content[i-i%2].Value
		}
		walk(c, append(at, key), visit)
	}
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
