package compose

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// The parser's errors have no types, and several formats.
var (
	lineRE          = lazyregexp.New(`\bline (\d+)(?:, column \d+)?: `)
	filePrefixRE    = lazyregexp.New(`^(?:validating|failed to parse) (.+?): (?:yaml: )?`)
	keyPathRE       = lazyregexp.New(`\b(?:services|volumes|networks|configs|secrets)(?:\.[\w-]+|\[[\w.-]+\])+`)
	unknownKeysRE   = lazyregexp.New(`additional propert(?:y|ies) '(.+)' not allowed`)
	decodingErrorRE = lazyregexp.New(`(?s)^decoding failed due to the following error\(s\):\s*'services\[([^\]]+)\]([^']*)'([^\n]*).*`)
	serviceErrorRE  = lazyregexp.New(`^(?:cannot extend )?service "?([^" ]+)"? (.*)`)
	undefinedRE     = lazyregexp.New(`undefined (volume|network|config|secret|service|build secret) "?([^" ]+)`)
)

// referringKeys are the keys of a service that refer to each kind of object.
var referringKeys = map[string]string{"volume": "volumes", "network": "networks", "config": "configs", "secret": "secrets",
	"service": "depends_on", "build secret": "build"}

// placeholderImage stands in for an image that is missing because of a fault.
const placeholderImage = "missing"

// recordParseError records an error of the parser, and disables the key that caused it. It reports
// whether parsing again can find another fault.
func (cr *converter) recordParseError(err error) (again bool) {
	file, text := cr.file, strings.TrimSuffix(cr.withOriginalNames(err.Error()), ": invalid compose project")
	if m := filePrefixRE.FindStringSubmatch(text); m != nil {
		file, text = m[1], text[len(m[0]):]
	}

	text = decodingErrorRE.ReplaceAllString(text, "services.$1$2:$3")
	if strings.HasPrefix(text, "healthcheck.test must start") && cr.rejectHealthTests() {
		return true
	}

	at := cr.errorPath(text)
	if m := unknownKeysRE.FindStringSubmatch(text); m != nil {
		for key := range strings.SplitSeq(m[1], "', '") {
			again = cr.rejectKey(append(slices.Clone(at), key), "unknown key") || again
		}
		return again
	}

	if strings.HasSuffix(text, " false schema") {
		return cr.rejectKey(at, "unknown key")
	}

	if len(at) == 0 {
		if len(cr.errs) == 0 { // otherwise it may follow from a disabled key
			cr.errs = append(cr.errs, cr.lines.syntaxFault(file, text))
		}
		return false
	}

	if !strings.Contains(text, at[0]) && !serviceErrorRE.MatchString(text) {
		text = dottedPath(at) + ": " + text
	}

	noImage := strings.Contains(text, "has neither an image nor a build")
	if !cr.followsFromFault(at, noImage) {
		cr.addLoadError(cr.lines.lineOf(at...), text)
	}
	if noImage {
		return cr.addPlaceholderImage(at)
	}

	return len(at) > 2 && cr.disableKey(at[:3])
}

// rejectHealthTests records the health checks whose list does not start with its kind, for which the
// parser names no service. It reports whether it has disabled one.
func (cr *converter) rejectHealthTests() (disabled bool) {
	for _, name := range cr.lines.serviceNames() {
		at := []string{"services", name, "healthcheck", "test"}
		found, depth := cr.lines.find(at)
		if depth < len(at) {
			continue
		}
		test := resolveAlias(found[len(found)-1].value)
		if test.Kind != yaml.SequenceNode || len(test.Content) == 0 {
			continue
		}
		if first := cr.variables.expand(resolveAlias(test.Content[0]).Value); !slices.Contains([]string{"CMD", "CMD-SHELL", "NONE"}, first) {
			disabled = cr.rejectKey(at, fmt.Sprintf("expected a list that starts with CMD, CMD-SHELL or NONE, got %q: write [CMD, %[1]s, …]", first)) || disabled
		}
	}
	return disabled
}

// errorPath returns the path of the key that an error of the parser is about, if it can tell.
func (cr *converter) errorPath(text string) []string {
	if m := serviceErrorRE.FindStringSubmatch(text); m != nil {
		at := []string{"services", m[1]}
		if undefined := undefinedRE.FindStringSubmatch(m[2]); undefined != nil {
			return cr.findValue(append(at, referringKeys[undefined[1]]), undefined[2])
		}
		if strings.HasPrefix(text, "cannot extend") {
			return append(at, "extends")
		}
		return at
	}

	if path := keyPathRE.FindString(text); path != "" {
		at := strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune(".[]", r) })
		for end := len(at); end > 2; end-- { // a name may contain dots
			name := strings.Join(at[1:end], ".")
			if _, depth := cr.lines.find([]string{at[0], name}); depth == 2 {
				return append([]string{at[0], name}, at[end:]...)
			}
		}
		return at
	}

	if key, _, ok := strings.Cut(text, " must be "); ok {
		if _, depth := cr.lines.find([]string{key}); depth == 1 {
			return []string{key}
		}
	}

	return cr.findInvalidItem(text)
}

// itemChecks repeat the parser's checks of the list items for which its errors name no key.
var itemChecks = []struct {
	key   string
	fails func(item, parserError string) bool
}{
	{"ports", func(item, parserError string) bool {
		_, err := types.ParsePortConfig(item)
		return err != nil && strings.Contains(parserError, err.Error())
	}},
	{"volumes", func(item, parserError string) bool {
		_, err := format.ParseVolume(item)
		return err != nil && strings.Contains(parserError, err.Error())
	}},
	{"label_file", func(item, parserError string) bool {
		return strings.Contains(parserError, filepath.Base(item)+" not found")
	}},
}

// findInvalidItem returns the path of the list item that causes an error of the parser, or nil.
func (cr *converter) findInvalidItem(parserError string) []string {
	for _, name := range cr.lines.serviceNames() {
		for _, check := range itemChecks {
			at := []string{"services", name, check.key}
			for i, item := range cr.mergedItems(at) {
				if item.Kind == yaml.ScalarNode && check.fails(cr.variables.expand(item.Value), parserError) {
					return append(at, strconv.Itoa(i))
				}
			}
		}
	}
	return nil
}

// mergedItems returns the items of the list at a path, unless it is disabled.
func (cr *converter) mergedItems(at []string) []*yaml.Node {
	found, depth := cr.lines.find(at)
	var lists []*yaml.Node
	for _, f := range found {
		if depth == len(at) && !strings.HasPrefix(f.key.Value, disabledPrefix) {
			lists = append(lists, resolveAlias(f.value))
		}
	}
	return mergeLists(lists, at[len(at)-1])
}

// findValue extends the path of a list or mapping by the entry that refers to the given name.
func (cr *converter) findValue(at []string, value string) []string {
	for i, item := range cr.mergedItems(at) {
		if source := cr.lines.child(item, "source"); source != nil {
			item = source
		}
		if source, _, _ := strings.Cut(cr.variables.expand(item.Value), ":"); source == value {
			return append(at, strconv.Itoa(i))
		}
	}
	if _, depth := cr.lines.find(append(at, value)); depth > len(at) {
		return append(at, value)
	}
	return at
}

// followsFromFault reports whether the key at a path is on a line that already has a fault. With
// below, the lines of its value count too.
func (cr *converter) followsFromFault(at []string, below bool) bool {
	follows := cr.faultyLines[cr.lines.lineOf(at...)]
	found, _ := cr.lines.find(at)
	for _, f := range found {
		walk(f.value, nil, func(n *yaml.Node, _ []string) {
			if below && cr.faultyLines[n.Line] {
				follows = true
			}
		})
	}
	return follows
}

// addLoadError records a fault that was found before the conversion.
func (cr *converter) addLoadError(line int, text string) {
	cr.faultyLines[line] = true
	cr.errs = append(cr.errs, specfile.Fault{File: cr.file, Line: line, Text: text})
}

// rejectKey records a fault of a key and disables it.
func (cr *converter) rejectKey(at []string, text string) bool {
	cr.addLoadError(cr.lines.lineOf(at...), dottedPath(at)+": "+text)
	return cr.disableKey(at)
}

// disabledPrefix turns a key into an extension, which the parser accepts. Removing the key instead
// would lose the anchors in its value.
const disabledPrefix = "x-disabled-"

// disableKey hides a key from the parser. It reports false if the key is in a file that the parser
// reads by itself.
func (cr *converter) disableKey(at []string) (disabled bool) {
	found, depth := cr.lines.find(at)
	for _, f := range found {
		if depth == len(at) && f.key != f.value && !strings.HasPrefix(f.key.Value, disabledPrefix) && cr.markEdited(f.key.Line) {
			f.key.Value = disabledPrefix + f.key.Value
			f.key.Tag = "!!str"
			disabled = true
			cr.faultyLines[f.key.Line] = true
		}
	}
	return disabled
}

// addPlaceholderImage gives an image to a service, so that the parser goes on to other faults.
func (cr *converter) addPlaceholderImage(at []string) bool {
	found, depth := cr.lines.find(at)
	if depth < len(at) {
		return false
	}
	service := found[len(found)-1]
	if service.value.Kind != yaml.MappingNode || !cr.markEdited(service.key.Line) {
		return false
	}
	specfile.RemoveKey(service.value, "image")
	image := &yaml.Node{Kind: yaml.ScalarNode, Value: placeholderImage, Line: service.key.Line}
	specfile.AddKey(service.value, "image", image)
	return true
}

// markEdited marks the file that has a line as edited, if it is one of those passed to the parser.
func (cr *converter) markEdited(line int) bool {
	for _, s := range cr.lines.sources[:len(cr.input.Files)] {
		if line > s.offset && line <= s.offset+s.lines {
			s.edited = true
			return true
		}
	}
	return false
}

// checkUnknownKeys reports the unknown keys of all services, with a suggestion for each.
func (cr *converter) checkUnknownKeys() {
	known, specKeys := yamlKeys(reflect.TypeFor[types.ServiceConfig]()), yamlKeys(reflect.TypeFor[appspec.Spec]())
	for _, name := range cr.lines.serviceNames() {
		definitions, _ := cr.lines.find([]string{"services", name})
		for _, definition := range definitions {
			s := definition.value
			for j := 0; s.Kind == yaml.MappingNode && j+1 < len(s.Content); j += 2 {
				key := s.Content[j]
				if key.Kind != yaml.ScalarNode || key.ShortTag() == "!!merge" || strings.HasPrefix(key.Value, "x-") || slices.Contains(known, key.Value) {
					continue
				}

				text := "unknown key"
				if slices.Contains(specKeys, key.Value) {
					text = "this is an orch spec key: move it under x-orch:"
				} else if suggestion, _ := specfile.Closest(key.Value, known); suggestion != "" {
					text += fmt.Sprintf("; did you mean %q?", suggestion)
				}
				cr.rejectKey([]string{"services", name, key.Value}, text)
			}
		}
	}
}

// yamlKeys returns the YAML keys of a Compose service or spec type.
func yamlKeys(t reflect.Type) (keys []string) {
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		hasKey := name != "" && name[0] != '#' && name != "-"
		if hasKey && !f.Anonymous && name != "name" {
			keys = append(keys, name)
		}
	}
	return keys
}
