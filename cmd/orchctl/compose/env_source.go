package compose

import (
	"bytes"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/agent/lib/textfile"
)

// variables are the values that a project is interpolated with, and where they came from.
type variables struct {
	all     types.Mapping
	process map[string]string // the environment, which takes precedence over the files
	files   []string          // .env, or those of --env-file
	// fromFiles has the strings of the project that were made from the values in those files.
	fromFiles map[string]bool
	missing   map[string]bool // required variables that were reported
	// lookedUp has the values from those files that were interpolated, by variable. passed has those that
	// a service gets without interpolation, by service.
	lookedUp, passed map[string][]string
	// quietExpansion limits expand, whose strings the parser interpolates again, and reports.
	expansion, quietExpansion *specfile.Expansion
}

// fromEnvFile reports whether a string of the project was interpolated with a variable from .env
// or --env-file, or was passed through from there. Strings are compared by value, so it is also
// true for a literal that equals such a string.
func (cr *converter) fromEnvFile(value string) bool {
	return value != "" && cr.variables.fromFiles[value]
}

// envFileValues returns the values from .env that one service uses.
func (cr *converter) envFileValues(service string) []string {
	values, seen := slices.Clone(cr.variables.passed[service]), map[*yaml.Node]bool{}
	var visit func(n *yaml.Node)
	visit = func(n *yaml.Node) {
		if n = resolveAlias(n); seen[n] {
			return
		}

		seen[n] = true
		for _, m := range variableRE.FindAllStringSubmatch(n.Value, -1) {
			values = append(values, cr.variables.lookedUp[m[1]]...)
		}

		for _, c := range n.Content {
			visit(c)
		}
	}

	// If the service's definition is not found, these are all services.
	definitions, _ := cr.lines.find([]string{"services", service})
	for _, d := range definitions {
		for _, n := range append(cr.lines.extendedServices(d.value), d.value) {
			visit(n)
		}
	}

	slices.Sort(values)
	return slices.Compact(values)
}

// madeFrom is fromEnvFile for one service, given its envFileValues.
func (cr *converter) madeFrom(value string, envFileValues []string) bool {
	return cr.fromEnvFile(value) && containsAny(value, envFileValues)
}

// pass records a value from a file that a service gets without interpolation.
func (v variables) pass(service, value string) {
	if value != "" {
		v.fromFiles[value], v.passed[service] = true, append(v.passed[service], value)
	}
}

// readVariables reads the variables for a project in dir.
func readVariables(in Input, dir string) (v variables, faults specfile.Error) {
	v = variables{all: types.Mapping{}, process: in.Env, files: in.EnvFiles, fromFiles: map[string]bool{}, missing: map[string]bool{},
		lookedUp: map[string][]string{}, passed: map[string][]string{},
		expansion: &specfile.Expansion{}, quietExpansion: &specfile.Expansion{}}
	if len(v.files) == 0 {
		v.files = splitList(in.Env["COMPOSE_ENV_FILES"], ",")
	}

	if disabled := in.Env["COMPOSE_DISABLE_ENV_FILE"]; len(v.files) == 0 && !in.Preview && disabled != "1" && !strings.EqualFold(disabled, "true") {
		if own := filepath.Join(dir, ".env"); isFile(own) {
			v.files = append(v.files, own)
		}
		if near := filepath.Join(in.workingDir, ".env"); in.workingDir != "" && !samePath(in.workingDir, dir) && isFile(near) {
			v.files = append(v.files, near)
		}
	}

	var total specfile.Size
	for _, file := range v.files {
		content, err := readTextFile(file)
		if err != nil {
			faults = append(faults, specfile.Fault{File: "--env-file", Text: err.Error()})
			continue
		}
		if text := total.AddEnvFile(textfile.DecodeLines(content)); text != "" {
			faults = append(faults, specfile.Fault{File: file, Text: text})
			break
		}
		faults = append(faults,
			parseEnvFile(File{file, content}, "", v.all, types.Mapping(in.Env).Resolve, v.expansion)...)
	}

	maps.Copy(v.all, in.Env)
	return v, faults
}

// isFromFile reports whether a variable that is set has its value from a file. That includes the
// .env file of an included project, which only the parser reads.
func (v variables) isFromFile(name string) bool {
	_, inProcess := v.process[name]
	return !inProcess && name != "COMPOSE_PROJECT_NAME" // the parser sets that one
}

// trackLookups wraps lookup so that the values that come from files are appended to used.
func (v variables) trackLookups(lookup func(string) (string, bool), used *[]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := lookup(name)
		if value != "" && v.isFromFile(name) {
			*used = append(*used, value)
			if !slices.Contains(v.lookedUp[name], value) {
				v.lookedUp[name] = append(v.lookedUp[name], value)
			}
		}
		return value, ok
	}
}

// recordInterpolated records a string that was interpolated with the used values from files, and
// the parts that the parser may split it into: the value of NAME=VALUE, and a command's words.
func (v variables) recordInterpolated(result string, used []string) {
	if len(used) == 0 {
		return
	}
	v.fromFiles[result] = true
	used = slices.Compact(slices.Sorted(slices.Values(used)))
	var words types.ShellCommand
	if words.DecodeMapstructure(result) != nil {
		words = nil
	}
	_, value, _ := strings.Cut(result, "=")
	for _, part := range append(words, value) {
		if containsAny(part, used) {
			v.fromFiles[part] = true
		}
	}
}

func containsAny(s string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(s, part) })
}

// expand interpolates a string without recording anything. An invalid one is returned as it is.
func (v variables) expand(text string) string {
	if !strings.Contains(text, "$") {
		return text
	}

	expanded, err := template.SubstituteWithOptions(text, v.quietExpansion.LimitValue(func(name string) (string, bool) {
		if v.missing[name] {
			return placeholderValue, true
		}
		return v.all.Resolve(name)
	}), template.WithoutLogging)
	if err != nil || v.quietExpansion.Fault != "" {
		return text
	}
	return expanded
}

// withIncludedVariables returns the variables of an included project. The parser reads its env files without a
// limit, so they must have passed here first.
func (cr *converter) withIncludedVariables(entry *yaml.Node, dir, includedDir string) types.Mapping {
	v := cr.variables
	var files []includedEnvFile
	for _, item := range listItems(cr.lines.child(entry, "env_file")) {
		item = resolveAlias(item)
		files = append(files, includedEnvFile{File{Name: joinPath(dir, v.expand(item.Value))}, entry, item})
	}
	if len(files) == 0 {
		files = []includedEnvFile{{File{Name: filepath.Join(includedDir, ".env")}, entry, nil}}
	}

	values := types.Mapping{}
	for _, f := range slices.DeleteFunc(files, func(f includedEnvFile) bool { return !isFile(f.Name) }) {
		var err error
		if f.Content, err = readTextFile(f.Name); err != nil {
			cr.addLoadError(entry.Line, err.Error())
		}
		if !cr.addEnvFileWork(f.File) {
			break
		}
		if needsCopy(f.File) {
			cr.envFilesToCopy = append(cr.envFilesToCopy, f)
		}

		lookup := v.expansion.LimitEnvFile(v.all.Resolve, values)
		// The parser stops at the same fault, and reports it.
		_ = dotenv.ParseWithFormat(bytes.NewReader(textfile.Decode(f.Content)), f.Name, values, lookup, "")
		if v.expansion.Fault != "" && len(cr.errs) == 0 {
			cr.errs = specfile.Error{{File: f.Name, Text: v.expansion.Fault}}
		}
	}

	cr.addWork(entry.Line, specfile.Size{Entries: len(v.all) / copiesPerEntry})
	return v.all.Clone().Merge(values)
}
