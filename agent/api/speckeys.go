package api

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"orch/fsm"
)

// documentChecker walks a YAML document along with the Go type that it decodes into. It records the
// line of each key and every fault. It also removes unknown keys and replaces invalid values with
// null.
type specWalk struct {
	file   string
	spec   reflect.Value // a spec with only default values
	faults SpecFileError
	lines  map[string]int
	blame  map[string]bool // keys that already have a fault
}

func newSpecWalk(file string) *specWalk {
	return &specWalk{
		file: file, spec: reflect.ValueOf(fsm.Spec{}.WithDefaults()),
		lines: map[string]int{}, blame: map[string]bool{},
	}
}

// hasFault reports whether key or one of its parents already has a fault.
func (w *specWalk) blamed(key string) bool {
	for ; key != ""; key = above(key) {
		if w.blame[key] {
			return true
		}
	}
	return false
}

// lineOf returns the line of a key, or of its nearest parent that appears in the file.
func (w *specWalk) lineOf(key string, otherwise int) int {
	for ; key != ""; key = above(key) {
		if n, ok := w.lines[key]; ok {
			return n
		}
	}
	return otherwise
}

// parentKey returns the parent of a key: scale for scale.min, volumes for volumes[1].
func above(key string) string { return key[:max(0, strings.LastIndexAny(key, ".["))] }

// rejectValue records a fault for n and replaces n with null. value and want are as in fsm.Fault.
func (w *specWalk) wrong(n *yaml.Node, path, value, want string) {
	text := fsm.Fault{Key: cmp.Or(path, "service"), Value: value, Want: want}.String()
	w.faults = append(w.faults, SpecFault{w.file, n.Line, text})
	w.blame[path] = true
	if path != "" {
		*n = yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null", Line: n.Line}
	}
}

// checkValue checks the node at path against the type and value of its default.
func (w *specWalk) value(n *yaml.Node, def reflect.Value, path string) {
	switch {
	case n.Kind == yaml.AliasNode:
		w.wrong(n, path, "", "YAML aliases such as "+shown(n)+" are not supported: write the value in full")
	case def.Type() == reflect.TypeFor[fsm.Ulimit]() && !w.ulimit(n, path):
	case n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null": // same as omitted
	case def.Kind() == reflect.Struct && n.Kind != yaml.MappingNode:
		w.wrong(n, path, shown(n), "a mapping; valid keys are "+strings.Join(slices.Sorted(maps.Keys(keysOf(def.Type()))), ", "))
	case def.Kind() == reflect.Struct:
		w.keys(n, def, path)
	case def.Kind() == reflect.Map && n.Kind != yaml.MappingNode:
		w.wrong(n, path, shown(n), "a mapping such as {KEY: value}")
	case def.Kind() == reflect.Map:
		w.entries(n, def.Type().Elem(), path)
	case def.Kind() == reflect.Slice && n.Kind != yaml.SequenceNode:
		w.wrong(n, path, shown(n), "a list such as [first, second]")
	case def.Kind() == reflect.Slice && len(n.Content) == 0 && def.Len() > 0 && !mayBeNone[path]:
		w.wrong(n, path, "", fmt.Sprintf("an empty list would mean the default, %v: omit the key, or add at least one item", def))
	case def.Kind() == reflect.Slice:
		for i, item := range n.Content {
			at := path + "[" + strconv.Itoa(i) + "]"
			w.lines[at] = item.Line
			if item.Kind == yaml.ScalarNode && item.ShortTag() == "!!null" { // the decoder would drop it silently
				w.wrong(item, at, "", `empty list item: write "" for an empty string, or remove the line`)
				continue
			}
			w.value(item, reflect.Zero(def.Type().Elem()), at)
		}
	default:
		w.scalar(n, def, path)
	}
}

// checkStruct checks a mapping that decodes into a struct.
func (w *specWalk) keys(n *yaml.Node, def reflect.Value, path string) {
	known := keysOf(def.Type())
	w.pairs(n, path, func(k, v *yaml.Node, at string) bool {
		field, ok := known[k.Value]
		if !ok {
			if name := beside[def.Type()]; name != "" {
				known[name] = 0
			}
			hint, meant := nearest(k.Value, known)
			w.faults = append(w.faults, SpecFault{w.file, k.Line, fmt.Sprintf("%s: unknown key; %s", at, hint)})
			if meant != "" {
				w.blame[join(path, meant)] = true // do not also report the misspelled key as missing
			}
			return false
		}
		w.value(v, def.Field(field), at)
		return true
	})
}

// checkMap checks a mapping with arbitrary keys.
func (w *specWalk) entries(n *yaml.Node, elem reflect.Type, path string) {
	w.pairs(n, path, func(_, v *yaml.Node, at string) bool {
		w.value(v, reflect.Zero(elem), at)
		return true
	})
}

// filterPairs calls keep once for each key of a mapping, and removes the keys for which it returns
// false.
func (w *specWalk) pairs(n *yaml.Node, path string, keep func(k, v *yaml.Node, at string) bool) {
	var kept []*yaml.Node
	seen := map[string]int{} // by full key, because at may be truncated
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := n.Content[i], n.Content[i+1]
		at := join(path, word(k))
		first, twice := seen[k.Value]
		switch {
		case k.Kind != yaml.ScalarNode || k.ShortTag() == "!!merge":
			w.faults = append(w.faults, SpecFault{w.file, k.Line, at + ": expected a plain key; YAML aliases and merge keys are not supported"})
			continue
		case twice:
			w.faults = append(w.faults, SpecFault{w.file, k.Line, fmt.Sprintf("%s: duplicate key, first set on line %d; remove one of them", at, first)})
			continue
		}
		whole := join(path, k.Value) // the key as Validate reports it
		seen[k.Value], w.lines[at], w.lines[whole] = k.Line, k.Line, k.Line
		if keep(k, v, at) {
			kept = append(kept, k, v)
		}
	}
	n.Content = kept
}

// mayBeEmpty are the lists for which empty and omitted mean different things.
var mayBeNone = map[string]bool{"routes": true, "uncounted": true}

func join(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }

// maxShownKey is longer than maxShown, because names often differ only in their suffix.
const maxShownKey = 120

// displayKey formats a key for a fault.
func word(k *yaml.Node) string {
	plain := func(r rune) bool { return r > ' ' && r <= '~' }
	if k.Kind == yaml.ScalarNode && len(k.Value) <= maxShownKey && strings.IndexFunc(k.Value, func(r rune) bool { return !plain(r) }) < 0 {
		return k.Value
	}
	return shown(k)
}

// checkScalar checks a value that is neither a list nor a mapping. It rejects an explicit zero if
// the default is not zero, because that would be treated as unset.
func (w *specWalk) scalar(n *yaml.Node, def reflect.Value, path string) {
	into := reflect.New(def.Type())
	clean(n, def, path)
	want, ok := wanted(def, n)
	if !ok || n.Decode(into.Interface()) != nil {
		w.wrong(n, path, shown(n), want)
		return
	}
	if into.Elem().IsZero() && !def.IsZero() && def.Kind() != reflect.Bool {
		w.wrong(n, path, "", fmt.Sprintf("%s would mean the default, %s: omit the key, or use another value", shown(n), text(def)))
	}
}

// enumKeyRE matches the keys whose values are case-insensitive enums.
var words = regexp.MustCompile(`^(turn|pull|protocol|health\.type|scale\.count|volumes\[\d+\]\.if_lost)$`)

// leadingZero matches numbers that are octal in YAML 1.1 but decimal in YAML 1.2.
var leadingZero = regexp.MustCompile(`^[-+]?0[0-9_]`)

// coerceScalar converts unambiguous values to the expected type: "3" and 3.0 to a number, "true" to
// a boolean, 30 S to a duration.
func clean(n *yaml.Node, def reflect.Value, path string) {
	if n.Kind != yaml.ScalarNode {
		return
	}
	value := strings.TrimSpace(n.Value)
	switch {
	case words.MatchString(path):
		n.Value = strings.ToLower(value)
	case def.Type() == reflect.TypeFor[fsm.Duration]():
		n.Value = strings.ToLower(strings.Join(strings.Fields(value), ""))
	case def.Kind() == reflect.String:
		return
	case def.Kind() == reflect.Int || def.Kind() == reflect.Int64:
		value = inUnit(value, path)
		whole, rest, _ := strings.Cut(value, ".")
		if strings.Trim(rest, "0") == "" {
			value = whole
		}
		fallthrough
	default:
		if plain := (&yaml.Node{Kind: yaml.ScalarNode, Value: value}); plain.ShortTag() != "!!str" {
			n.Value, n.Tag, n.Style = value, plain.ShortTag(), 0
		}
	}
}

// sizeUnits maps the keys that are sizes to their unit in bytes.
var sizes = map[string]int64{"max_body": 1, "resources.memory_mib": 1 << 20}

var sizeRE = regexp.MustCompile(`(?i)^([1-9][0-9]{0,8}) ?([KMG])iB$`)

// convertSize converts a size such as 16 MiB to the unit of its key. Anything that is not a whole
// number of that unit is returned unchanged.
func inUnit(value, path string) string {
	unit := sizes[path]
	m := sizeRE.FindStringSubmatch(value)
	if unit == 0 || m == nil {
		return value
	}
	n, _ := strconv.ParseInt(m[1], 10, 64)
	n <<= map[string]int{"k": 10, "m": 20, "g": 30}[strings.ToLower(m[2])]
	if n%unit != 0 {
		return value
	}
	return strconv.FormatInt(n/unit, 10)
}

// expectedScalar describes a scalar of def's type, and reports whether n can be one.
func wanted(def reflect.Value, n *yaml.Node) (string, bool) {
	tag := n.ShortTag()
	isScalar := n.Kind == yaml.ScalarNode
	switch {
	case def.Type() == reflect.TypeFor[fsm.Duration]():
		return "a duration such as 2m, 30s or 750ms", isScalar
	case (def.Kind() == reflect.Int || def.Kind() == reflect.Int64) && leadingZero.MatchString(n.Value):
		return "a number without a leading 0", false
	case def.Kind() == reflect.Int || def.Kind() == reflect.Int64:
		return "an integer", isScalar && tag == "!!int"
	case def.Kind() == reflect.Float64:
		return "a number", isScalar && (tag == "!!int" || tag == "!!float")
	case def.Kind() == reflect.Bool || def.Type() == reflect.TypeFor[*bool]():
		return "true or false", isScalar
	}
	return "a string", isScalar
}

// formatDefault formats a default value as it would appear in a file.
func text(v reflect.Value) string {
	if b, ok := v.Interface().(interface{ MarshalText() ([]byte, error) }); ok {
		if t, err := b.MarshalText(); err == nil {
			return string(t)
		}
	}
	return fmt.Sprint(v)
}

// maxShown limits a value quoted in a fault to half a line, in bytes.
const maxShown = 40

// displayValue formats a value for a fault.
func shown(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a mapping"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case n.Kind == yaml.AliasNode:
		return "*" + n.Value
	case len(n.Value) > maxShown:
		return strconv.Quote(strings.ToValidUTF8(n.Value[:maxShown], "") + "…")
	case n.ShortTag() == "!!int" || n.ShortTag() == "!!float" || n.ShortTag() == "!!bool":
		return n.Value
	}
	return strconv.Quote(n.Value)
}

// yamlKeys maps the YAML keys of a struct to their field indexes.
func keysOf(t reflect.Type) map[string]int {
	keys := map[string]int{}
	for i := range t.NumField() {
		if name, _, _ := strings.Cut(t.Field(i).Tag.Get("yaml"), ","); name != "-" {
			keys[name] = i
		}
	}
	return keys
}
