package specfile

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"go.yaml.in/yaml/v3"

	"orch/agent/lib/textfile"
)

// readEnvFiles adds the variables from env_file to env. Values in the document take precedence,
// then those of later files.
func (c *documentChecker) readEnvFiles(root *yaml.Node) {
	envFile := MappingValue(root, "env_file")
	if envFile == nil {
		return
	}

	list := []*yaml.Node{envFile}
	if envFile.Kind == yaml.SequenceNode {
		list = envFile.Content
	}

	values, lines := map[string]string{}, map[string]int{}
	for _, n := range list {
		if n.Kind != yaml.ScalarNode {
			c.rejectValue(n, "env_file", displayValue(n), "a file name or a list of file names")
			continue
		}

		if c.total.Fault() != "" {
			return
		}

		content, _, fault := ReadInclude(c.file, n.Value)
		content = textfile.DecodeLines(content)
		if fault == "" {
			fault = c.total.AddEnvFile(content)
		}

		var fileValues map[string]string
		if fault == "" {
			var expansion Expansion
			fileValues, fault = parseEnvFile(content, &expansion)
			c.total.Bytes += expansion.total
		}
		if fault != "" {
			c.rejectValue(n, "env_file", "", displayValue(n)+": "+fault)
			continue
		}

		for name, value := range fileValues {
			values[name], lines[name] = value, n.Line
		}
	}

	RemoveKey(root, "env_file")
	env, secret := MappingValue(root, "env"), MappingValue(root, "secret_env")
	if env == nil || env.ShortTag() == "!!null" {
		RemoveKey(root, "env")
		env = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: envFile.Line}
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: "env", Line: envFile.Line}, env)
	}
	if env.Kind != yaml.MappingNode {
		return // reported later as a type error
	}

	for _, n := range []*yaml.Node{env, secret} {
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
			delete(values, n.Content[i].Value)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(values)) {
		addString(env, name, values[name], lines[name])
	}

	if faults := checkEntries(c.file, env, "env with env_file", 1); faults != nil {
		c.faults, env.Content = append(c.faults, faults...), nil
	}
}

// These parser errors end with the offending line, which may contain a password. For an unclosed
// quote, the parser reports the last line of the file.
var (
	badNameRE           = regexp.MustCompile(`(?s)( in variable name) .*$`)
	unterminatedRE      = regexp.MustCompile(`(?s)^line \d+: unterminated quoted value .*$`)
	unterminatedMessage = "unterminated quoted value"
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

// lookupMode is what the parser gets for a variable that a value refers to.
type lookupMode int

const (
	valuesFromFile lookupMode = iota
	emptyValues
)

// parseEnvFile reads KEY=value lines as Docker Compose does. A value may refer only to variables in
// the same file, so that the file means the same wherever it is applied.
func parseEnvFile(content []byte, expansion *Expansion) (values map[string]string, fault string) {
	if fault := findEncodingFault(content); fault != "" {
		return nil, fault
	}

	referenced := map[string]bool{}
	parse := func(mode lookupMode) error {
		values = map[string]string{}
		lookup := expansion.LimitEnvFile(func(name string) (string, bool) {
			referenced[name] = true
			return "", mode == emptyValues
		}, values)
		return errors.Unwrap(dotenv.ParseWithFormat(bytes.NewReader(content), "", values, lookup, ""))
	}

	err := parse(emptyValues) // otherwise the parser prints a warning for each undefined variable
	bare, withFallback := namesMatching(bareName, content), namesMatching(nameWithFallback, content)
	for _, name := range slices.Sorted(maps.Keys(referenced)) {
		_, defined := values[name]
		lacksValue := bare[name] || (!defined && !withFallback[name])
		if err == nil && lacksValue {
			return nil, fmt.Sprintf("variable %s has no value: write %s=value, and use $$ or single quotes for a literal $", name, name)
		}
	}
	if err == nil {
		err = parse(valuesFromFile)
	}

	if expansion.Fault != "" {
		return nil, expansion.Fault
	}
	if err != nil {
		return nil, unterminatedRE.ReplaceAllString(badNameRE.ReplaceAllString(err.Error(), "$1"),
			unterminatedMessage) + ": expected KEY=value lines with all quotes closed"
	}

	return values, ""
}
