package api

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"gopkg.in/yaml.v3"
)

// readEnvFiles adds the lines of the files that env_file names to env. What stands in the
// document wins, then the last file.
func (w *specWalk) readEnvFiles(root *yaml.Node) {
	named := child(root, "env_file")
	if named == nil {
		return
	}
	list := []*yaml.Node{named}
	if named.Kind == yaml.SequenceNode {
		list = named.Content
	}
	values, lines := map[string]string{}, map[string]int{}
	for _, n := range list {
		if n.Kind != yaml.ScalarNode {
			w.wrong(n, "env_file", shown(n), "the name of a file, or a list of names")
			continue
		}
		content, _, fault := ReadBeside(w.file, n.Value)
		var own map[string]string
		if fault == "" {
			own, fault = envOf(content)
		}
		if fault != "" {
			w.wrong(n, "env_file", shown(n), fault)
			continue
		}
		for name, value := range own {
			values[name], lines[name] = value, n.Line
		}
	}
	drop(root, "env_file")
	env, secret := child(root, "env"), child(root, "secret_env")
	if env == nil || env.ShortTag() == "!!null" {
		drop(root, "env")
		env = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: named.Line}
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: "env", Line: named.Line}, env)
	}
	if env.Kind != yaml.MappingNode {
		return // which is a fault of its own
	}
	for _, n := range []*yaml.Node{env, secret} {
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
			delete(values, n.Content[i].Value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		put(env, name, values[name], lines[name])
	}
	if faults := checkEntries(w.file, env, "env with env_file"); faults != nil {
		w.faults, env.Content = append(w.faults, faults...), nil
	}
}

// What follows in these errors of the parser is the line, which may hold a password. For a
// quote that is not closed it names the last line of the file.
var (
	badName  = regexp.MustCompile(`(?s)( in variable name) .*$`)
	openEnd  = regexp.MustCompile(`(?s)^line \d+: unterminated quoted value .*$`)
	openText = "a quoted value has no end"
)

var (
	bareName         = regexp.MustCompile(`(?m)^[^\S\n]*(?:export[^\S\n]+)?(\S+)[^\S\n]*$`)
	nameWithFallback = regexp.MustCompile(`\$\{(\w+):?[-+?]`)
)

// namesMatching collects the first group of each match.
func namesMatching(re *regexp.Regexp, content []byte) map[string]bool {
	names := map[string]bool{}
	for _, m := range re.FindAllSubmatch(content, -1) {
		names[string(m[1])] = true
	}
	return names
}

// envOf reads KEY=value lines as Docker Compose does. A value may name variables of the same
// file, and no others: the same file means the same wherever it is applied.
func envOf(content []byte) (values map[string]string, fault string) {
	if !utf8.Valid(content) {
		return nil, "it is no text in UTF-8: save it as that"
	}
	asked := map[string]bool{}
	parse := func(found bool) error {
		var err error
		values, err = dotenv.ParseWithLookup(bytes.NewReader(content), func(name string) (string, bool) {
			asked[name] = true
			return "", found
		})
		return err
	}
	err := parse(true) // the parser would print which variables it misses
	bare, withFallback := namesMatching(bareName, content), namesMatching(nameWithFallback, content)
	for _, name := range slices.Sorted(maps.Keys(asked)) {
		_, here := values[name]
		if err == nil && (bare[name] || !here && !withFallback[name]) {
			return nil, fmt.Sprintf("it gives %s no value: write %s=value, and $$ or single quotes for a $ that is one", name, name)
		}
	}
	if err == nil {
		err = parse(false)
	}
	if err != nil {
		return nil, openEnd.ReplaceAllString(badName.ReplaceAllString(err.Error(), "$1"), openText) + ": write KEY=value lines, with every quote closed"
	}
	return values, ""
}
