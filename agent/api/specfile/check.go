package specfile

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/fsm/appspec"
)

// documentChecker walks a YAML document along with the Go type that it decodes into. It records the
// line of each key and every fault. It also removes unknown keys and replaces invalid values with
// null.
type documentChecker struct {
	file     string
	defaults reflect.Value // a spec with only default values
	faults   Error
	lines    map[string]int
	faulty   map[string]bool // keys that already have a fault
	total    *Size           // of the included files
}

func newDocumentChecker(file string) *documentChecker {
	return &documentChecker{
		file: file, defaults: reflect.ValueOf(appspec.Spec{}.WithDefaults()),
		lines: map[string]int{}, faulty: map[string]bool{},
	}
}

// hasFault reports whether key or one of its parents already has a fault.
func (c *documentChecker) hasFault(key string) bool {
	for ; key != ""; key = parentKey(key) {
		if c.faulty[key] {
			return true
		}
	}
	return false
}

// lineOf returns the line of a key, or of its nearest parent that appears in the file.
func (c *documentChecker) lineOf(key string, fallback int) int {
	for ; key != ""; key = parentKey(key) {
		if n, ok := c.lines[key]; ok {
			return n
		}
	}
	return fallback
}

// parentKey returns the parent of a key: scale for scale.min, volumes for volumes[1].
func parentKey(key string) string { return key[:max(0, strings.LastIndexAny(key, ".["))] }

// rejectValue records a fault for n and replaces n with null. value and want are as in appspec.Fault.
func (c *documentChecker) rejectValue(n *yaml.Node, path, value, want string) {
	text := appspec.Fault{Key: cmp.Or(path, "service"), Value: value, Want: want}.String()
	c.faults = append(c.faults, Fault{c.file, n.Line, text})
	c.faulty[path] = true
	if path != "" {
		*n = yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null", Line: n.Line}
	}
}

// checkValue checks the node at path against the type and value of its default.
func (c *documentChecker) checkValue(n *yaml.Node, def reflect.Value, path string) {
	if path == "depends_on" && n.Kind == yaml.SequenceNode {
		expandDependencyList(n)
	}
	if path == "networks" && n.Kind == yaml.SequenceNode {
		expandNetworkNames(n)
	}
	if jobCommandKeyRE.MatchString(path) {
		if err := SplitCommand(n); err != nil {
			c.rejectValue(n, path, "", err.Error())
		}
	}

	switch {
	case n.Kind == yaml.AliasNode:
		c.rejectValue(n, path, "", "YAML aliases such as "+displayValue(n)+" are not supported: write the value in full")
	case !c.checkProtection(n, path):
	case def.Type() == reflect.TypeFor[appspec.Ulimit]() && !c.checkUlimit(n, path):
	case def.Type() == reflect.TypeFor[*appspec.Backup]() && n.ShortTag() == "!!null": // it would look like a backup, and be none
		c.rejectValue(n, path, "", "has no value: write 'backup: {}' for the defaults, or remove it")
	case n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null": // same as omitted
	case def.Type() == reflect.TypeFor[*appspec.RateLimit]():
		c.checkValue(n, reflect.ValueOf(appspec.RateLimit{Per: appspec.Duration(appspec.RateLimit{}.Period())}), path)
	case def.Kind() == reflect.Pointer && def.Type().Elem().Kind() == reflect.Struct:
		c.checkValue(n, reflect.Zero(def.Type().Elem()), path)
	case def.Type() == reflect.TypeFor[appspec.PublishedPort]() && n.Kind == yaml.ScalarNode:
		c.rejectValue(n, path, displayValue(n), publishedPortHint)
	case def.Kind() == reflect.Struct && n.Kind != yaml.MappingNode:
		c.rejectValue(n, path, displayValue(n), "a mapping; valid keys are "+strings.Join(slices.Sorted(maps.Keys(yamlKeys(def.Type()))), ", "))
	case def.Kind() == reflect.Struct:
		c.checkStruct(n, def, path)
	case def.Kind() == reflect.Map && n.Kind != yaml.MappingNode:
		c.rejectValue(n, path, displayValue(n), "a mapping such as {KEY: value}")
	case def.Kind() == reflect.Map:
		c.checkMap(n, def.Type().Elem(), path)
	case def.Kind() == reflect.Slice && n.Kind != yaml.SequenceNode:
		c.rejectValue(n, path, displayValue(n), "a list such as [first, second]")
	case def.Kind() == reflect.Slice && len(n.Content) == 0 && def.Len() > 0 && !mayBeEmpty[path]:
		c.rejectValue(n, path, "", fmt.Sprintf("an empty list is not allowed: add at least one item, or omit the key to get the default (%v)", def))
	case def.Kind() == reflect.Slice:
		for i, item := range n.Content {
			at := path + "[" + strconv.Itoa(i) + "]"
			c.lines[at] = item.Line
			if item.Kind == yaml.ScalarNode && item.ShortTag() == "!!null" { // the decoder would drop it silently
				c.rejectValue(item, at, "", `empty list item: write "" for an empty string, or remove the line`)
				continue
			}
			c.checkValue(item, reflect.Zero(def.Type().Elem()), at)
		}
	default:
		c.checkScalar(n, def, path)
	}
}

// checkStruct checks a mapping that decodes into a struct.
func (c *documentChecker) checkStruct(n *yaml.Node, def reflect.Value, path string) {
	known := yamlKeys(def.Type())
	c.filterPairs(n, path, func(k, v *yaml.Node, at string) bool {
		field, ok := known[k.Value]
		if !ok {
			if name := includeKeys[def.Type()]; name != "" {
				known[name] = 0
			}
			hint, suggestion := suggestKey(k.Value, known)
			c.faults = append(c.faults, Fault{c.file, k.Line, fmt.Sprintf("%s: unknown key; %s", at, hint)})
			if suggestion != "" {
				c.faulty[joinKey(path, suggestion)] = true // do not also report the misspelled key as missing
			}
			return false
		}
		c.checkValue(v, def.Field(field), at)
		return true
	})
}

// checkMap checks a mapping with arbitrary keys.
func (c *documentChecker) checkMap(n *yaml.Node, elem reflect.Type, path string) {
	c.filterPairs(n, path, func(_, v *yaml.Node, at string) bool {
		c.checkValue(v, reflect.Zero(elem), at)
		return true
	})
}

// filterPairs calls keep once for each key of a mapping, and removes the keys for which it returns
// false.
func (c *documentChecker) filterPairs(n *yaml.Node, path string, keep func(k, v *yaml.Node, at string) bool) {
	var kept []*yaml.Node
	seen := map[string]int{} // by full key, because at may be truncated
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := n.Content[i], n.Content[i+1]
		at := joinKey(path, displayKey(k))
		first, duplicate := seen[k.Value]
		switch {
		case k.Kind != yaml.ScalarNode || k.ShortTag() == "!!merge":
			c.faults = append(c.faults, Fault{c.file, k.Line, at + ": expected a plain key; YAML aliases and merge keys are not supported"})
			continue
		case duplicate:
			c.faults = append(c.faults, Fault{c.file, k.Line, fmt.Sprintf("%s: duplicate key, first set on line %d; remove one of them", at, first)})
			continue
		}

		fullKey := joinKey(path, k.Value) // the key as Validate reports it
		seen[k.Value] = k.Line
		c.lines[at] = k.Line
		c.lines[fullKey] = k.Line

		if keep(k, v, at) {
			kept = append(kept, k, v)
		}
	}

	n.Content = kept
}

// mayBeEmpty are the lists for which empty and omitted mean different things.
var mayBeEmpty = map[string]bool{"routes": true, "uncounted": true}

func joinKey(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }

// maxShownKey is longer than maxShown, because names often differ only in their suffix.
const maxShownKey = 120

// displayKey formats a key for a fault.
func displayKey(k *yaml.Node) string {
	plain := func(r rune) bool { return r > ' ' && r <= '~' }
	if k.Kind == yaml.ScalarNode && len(k.Value) <= maxShownKey && strings.IndexFunc(k.Value, func(r rune) bool { return !plain(r) }) < 0 {
		return k.Value
	}
	return displayValue(k)
}

// checkScalar checks a value that is neither a list nor a mapping. It rejects an explicit zero if
// the default is not zero, because that would be treated as unset.
func (c *documentChecker) checkScalar(n *yaml.Node, def reflect.Value, path string) {
	into := reflect.New(def.Type())
	coerceScalar(n, def, path)
	want, ok := expectedScalar(def, n)
	if sizeUnits[path] != 0 && !leadingZero.MatchString(n.Value) {
		want += " or a size such as 16MiB"
	}
	if !ok || n.Decode(into.Interface()) != nil {
		c.rejectValue(n, path, displayValue(n), want)
		return
	}
	if into.Elem().IsZero() && !def.IsZero() && def.Kind() != reflect.Bool {
		c.rejectValue(n, path, "", fmt.Sprintf("%s is not allowed: use another value, or omit the key to get the default (%s)",
			displayValue(n), formatDefault(def)))
	}
}

// enumKeyRE matches the keys whose values are case-insensitive enums.
var enumKeyRE = regexp.MustCompile(`^(turn|pull|protocol|health\.(type|fallback)|scale\.count|volumes\[\d+\]\.if_lost)$`)

// leadingZero matches numbers that are octal in YAML 1.1 but decimal in YAML 1.2.
var leadingZero = regexp.MustCompile(`^[-+]?0[0-9_]`)

// coerceScalar converts unambiguous values to the expected type: "3" and 3.0 to a number, "true" to
// a boolean, 30 S to a duration.
func coerceScalar(n *yaml.Node, def reflect.Value, path string) {
	if n.Kind != yaml.ScalarNode {
		return
	}

	value := strings.TrimSpace(n.Value)
	switch {
	case slices.Contains(limitKeys, path) && strings.EqualFold(value, unlimited):
		n.Value = strconv.Itoa(appspec.Unlimited)
		n.Tag = "!!int"
		n.Style = 0
	case enumKeyRE.MatchString(path):
		n.Value = strings.ToLower(value)
	case def.Type() == reflect.TypeFor[appspec.Duration]():
		n.Value = strings.ToLower(strings.Join(strings.Fields(value), ""))
	case def.Kind() == reflect.String:
		return
	case def.Kind() == reflect.Int || def.Kind() == reflect.Int64:
		value = convertSize(value, path)
		integer, fraction, _ := strings.Cut(value, ".")
		if strings.Trim(fraction, "0") == "" {
			value = integer
		}
		fallthrough
	default:
		if plain := (&yaml.Node{Kind: yaml.ScalarNode, Value: value}); plain.ShortTag() != "!!str" {
			n.Value = value
			n.Tag = plain.ShortTag()
			n.Style = 0
		}
	}
}

// unlimited is how appspec.Unlimited is written as the value of one of limitKeys.
const unlimited = "unlimited"

var limitKeys = []string{"max_body", "resources.memory_mib", "resources.swap_mib", "resources.cpus"}

// sizeUnits maps the keys that are sizes to their unit in bytes.
var sizeUnits = map[string]int64{"max_body": 1, "resources.memory_mib": 1 << 20, "resources.swap_mib": 1 << 20}

var sizeRE = regexp.MustCompile(`(?i)^([1-9][0-9]{0,8}) ?([KMG])iB$`)

// convertSize converts a size such as 16 MiB to the unit of its key. Anything that is not a whole
// number of that unit is returned unchanged.
func convertSize(value, path string) string {
	unit := sizeUnits[path]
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
func expectedScalar(def reflect.Value, n *yaml.Node) (string, bool) {
	tag := n.ShortTag()
	isScalar := n.Kind == yaml.ScalarNode
	switch {
	case def.Type() == reflect.TypeFor[appspec.Duration]():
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
func formatDefault(v reflect.Value) string {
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
func displayValue(n *yaml.Node) string {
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
func yamlKeys(t reflect.Type) map[string]int {
	keys := map[string]int{}
	for i := range t.NumField() {
		if name, _, _ := strings.Cut(t.Field(i).Tag.Get("yaml"), ","); name != "-" {
			keys[name] = i
		}
	}
	return keys
}

// checkUlimit checks one entry of ulimits, and expands a single number to both limits.
func (c *documentChecker) checkUlimit(n *yaml.Node, path string) (ok bool) {
	const want = "a number or both limits, such as {soft: 1024, hard: 65536}"
	if _, err := strconv.ParseInt(n.Value, 10, 64); err == nil && n.Kind == yaml.ScalarNode {
		value := n.Value
		*n = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
		addString(n, "soft", value, n.Line)
		addString(n, "hard", value, n.Line)
	}
	if MappingValue(n, "soft") == nil || MappingValue(n, "hard") == nil {
		c.rejectValue(n, path, displayValue(n), want)
		return false
	}
	return true
}
