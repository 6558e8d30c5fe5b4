package compose

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/agent/lib/textfile"
	"orch/fsm/lazyregexp"
)

// resolveEnvironment adds each service's env_file to its environment. The parser would do the same,
// but it stops at the first fault, reads only UTF-8, and does not tell where a value came from.
func (cr *converter) resolveEnvironment() {
	projectEnv, v := cr.project.Environment, cr.variables
	for _, name := range cr.project.ServiceNames() {
		s := cr.project.Services[name]
		s.Environment = s.Environment.Resolve(projectEnv.Resolve)
		values := s.Environment.ToMapping()
		if cr.input.Preview {
			s.EnvFiles = cr.previewEnvFiles(s)
		}

		for i := range s.EnvFiles {
			if len(values) <= specfile.MaxEntries && !cr.gaveUp() {
				cr.readServiceEnvFile(s, i, values)
			}
		}

		s.Environment = values.ToMappingWithEquals().OverrideBy(s.Environment)
		if n := len(s.Environment); n > specfile.MaxEntries { // env_file, extends and merge keys add entries
			cr.exceedLimitAt(cr.lines.lineOf("services", name),
				fmt.Sprintf("services.%s: has %d variables; at most %d are allowed", name, n, specfile.MaxEntries))
		}
		if cr.gaveUp() {
			return
		}

		for variable, value := range s.Environment {
			passed, ok := projectEnv[variable]
			if !ok || value == nil || *value != passed {
				continue
			}

			cr.addWork(cr.lines.lineOf("services", name), specfile.Size{Bytes: len(passed)})
			if v.isFromFile(variable) {
				v.pass(name, passed)
			}
		}
		cr.project.Services[name] = s
	}

	for _, name := range cr.project.ServiceNames() {
		cr.checkServiceSize(cr.project.Services[name])
	}

	for _, config := range cr.project.Configs {
		if config.Environment != "" && v.isFromFile(config.Environment) {
			v.fromFiles[config.Content] = true
		}
	}
}

// readServiceEnvFile adds the variables of one env_file of a service to values.
func (cr *converter) readServiceEnvFile(s types.ServiceConfig, i int, values types.Mapping) {
	envFile, v := s.EnvFiles[i], cr.variables
	if _, err := os.Stat(envFile.Path); os.IsNotExist(err) && !bool(envFile.Required) {
		return
	}

	content, err := readTextFile(envFile.Path)
	if err == nil && envFile.Format != "" && envFile.Format != "raw" {
		err = fmt.Errorf("format: expected raw or none, got %q", envFile.Format)
	}
	if err != nil {
		// Services often share a file, which is then reported for the first of them.
		for _, other := range cr.project.Services {
			shared := slices.ContainsFunc(other.EnvFiles, func(f types.EnvFile) bool { return f == envFile })
			if shared && cr.lines.lineOf("services", other.Name) < cr.lines.lineOf("services", s.Name) {
				return
			}
		}

		if at := []string{"services", s.Name, "env_file", strconv.Itoa(i)}; !cr.faultyLines[cr.lines.lineOf(at...)] {
			text := err.Error()
			if !isFile(envFile.Path) {
				text += ": create it, or set required: false"
			}
			cr.addError(text, at...)
		}

		return
	}

	cr.work.total.Entries += len(values) / copiesPerEntry
	if !cr.addEnvFileWork(File{envFile.Path, content}) {
		return
	}

	var used []string
	fromProject := v.trackLookups(cr.project.Environment.Resolve, &used)
	lookup := func(name string) (string, bool) {
		if value, ok := fromProject(name); ok {
			return value, true
		}

		if value := s.Environment[name]; value != nil {
			if cr.fromEnvFile(*value) {
				used = append(used, *value)
			}
			return *value, true
		}

		return "", false
	}

	before := values.Clone()
	cr.errs = append(cr.errs, parseEnvFile(File{envFile.Path, content}, envFile.Format, values, lookup, v.expansion)...)

	used = slices.Compact(slices.Sorted(slices.Values(used)))
	isProjectFile := slices.ContainsFunc(v.files, func(file string) bool { return samePath(file, envFile.Path) })
	for name, value := range values {
		if value != before[name] && (isProjectFile || containsAny(value, used)) {
			v.pass(s.Name, value)
		}
	}
}

// parseEnvFile adds the variables of a file to values. Its faults never quote a value, which may be
// a password.
func parseEnvFile(f File, format string, values types.Mapping, lookup dotenv.LookupFn,
	expansion *specfile.Expansion) specfile.Error {
	if expansion.Fault != "" { // that was reported
		return nil
	}

	content := textfile.DecodeLines(f.Content)
	lines := strings.Split(string(content), "\n")
	for i, line := range lines {
		if !textfile.IsText(line) && !strings.HasPrefix(strings.TrimSpace(line), "#") {
			return specfile.Error{{File: f.Name, Line: i + 1, Text: notUTF8Fault}}
		}
	}

	if format == "raw" {
		parseRawEnvFile(lines, values, lookup)
		return nil
	}

	err := dotenv.ParseWithFormat(bytes.NewReader(content), f.Name, values, expansion.LimitEnvFile(lookup, values), "")
	if expansion.Fault != "" {
		return specfile.Error{{File: f.Name, Text: expansion.Fault}}
	}
	if err == nil {
		return nil
	}

	line, text := describeEnvFileError(strings.TrimPrefix(err.Error(), "failed to read "+f.Name+": "), lines)
	return specfile.Error{{File: f.Name, Line: line, Text: text}}
}

// ParseEnvFile returns the variables of a file in the format of .env. A value can refer to those above it, but
// not to the caller's environment. A reference to any other needs a default, because it is often a $ in a password.
func ParseEnvFile(f File) (map[string]string, error) {
	f.Content = append(slices.Clip(textfile.DecodeLines(f.Content)), '\n') // else a last line without = is read as a value
	if text := new(specfile.Size).AddEnvFile(f.Content); text != "" {
		return nil, specfile.Error{{File: f.Name, Text: text}}
	}

	content := string(f.Content)
	var faults specfile.Error
	refuse := func(offset int, advice string) {
		line := 1 + strings.Count(content[:offset], "\n")
		faults = specfile.Error{{File: f.Name, Line: line, Text: "expected NAME=VALUE" + advice}}
	}

	values := types.Mapping{}
	lookup := func(name string) (string, bool) {
		value, isSet := values[name]
		if isSet || faults != nil {
			return value, true
		}

		useRE := regexp.MustCompile(fmt.Sprintf(`(?m)\$%s\b|\$\{%[1]s(\}|:?\?)|^[ \t]*(export[ \t]+)?%[1]s[ \t\r]*$`,
			regexp.QuoteMeta(strings.ToValidUTF8(name, ""))))
		if at := useRE.FindStringIndex(content); at != nil {
			refuse(at[0], "; put a value with $ in single quotes, unless it means a variable above")
		}

		return "", faults != nil // the parser would print the name of a missing one
	}

	invalid := parseEnvFile(f, "", values, lookup, &specfile.Expansion{})
	if _, unnamed := values[""]; unnamed {
		refuse(max(0, strings.Index("\n"+content, "\n=")), ", got no name")
	}

	if faults != nil {
		return nil, faults
	} else if invalid != nil {
		return nil, invalid
	}

	return values, nil
}

// parseRawEnvFile reads NAME=VALUE lines as 'docker run --env-file' does, without quotes or variables.
func parseRawEnvFile(lines []string, values types.Mapping, lookup dotenv.LookupFn) {
	for _, line := range lines {
		name, value, isSet := strings.Cut(strings.TrimLeft(line, " \t"), "=")
		if !isSet {
			value, isSet = lookup(name)
		}
		if isSet && name != "" && name[0] != '#' {
			values[name] = value
		}
	}
}

const (
	fenceFault   = "this line is a Markdown code fence: remove it and the matching one"
	notUTF8Fault = "this line " + textfile.NotText
)

var (
	unterminatedRE     = lazyregexp.New(`unterminated quoted value (.*)`)
	requiredVariableRE = lazyregexp.New(`^required variable (\w+) is missing a value`)
)

func isCodeFence(line string) bool {
	return strings.HasPrefix(line, "```") || strings.HasPrefix(line, "~~~")
}

// describeEnvFileError returns the line and the cause of an error of the dotenv parser.
func describeEnvFileError(text string, lines []string) (line int, cause string) {
	lineWith := func(part string) int {
		return 1 + slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, part) })
	}

	if line := lineWith("\x00"); line > 0 {
		return line, notUTF8Fault
	}
	if m := unterminatedRE.FindStringSubmatch(text); m != nil { // the parser names the last line
		return lineWith(m[1]), "the quote that starts this value is not closed"
	}
	if m := requiredVariableRE.FindStringSubmatch(text); m != nil {
		return lineWith("${" + m[1]), m[0]
	}

	m := lineRE.FindStringSubmatch(text)
	if m == nil {
		return 1 + slices.IndexFunc(lines, func(l string) bool { return strings.Contains(variableExpressionRE.ReplaceAllString(l, ""), "${") }),
			"invalid variable reference: write ${NAME}, or put the value in single quotes"
	}

	line, _ = strconv.Atoi(m[1])
	if i := slices.IndexFunc(lines, isCodeFence); i >= 0 {
		return i + 1, fenceFault
	}

	return line, "expected NAME=VALUE with a name of letters, digits and underscores, or a comment that starts with #"
}
