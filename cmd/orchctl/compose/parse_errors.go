package compose

import (
	"bytes"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"gopkg.in/yaml.v3"

	"orch/agent/specfile"
	"orch/fsm"
)

var (
	// The parser reports a line for syntax errors, and a key path for schema violations.
	lineRE       = regexp.MustCompile(`\bline (\d+)(?:, column \d+)?: `)
	keyPathRE    = regexp.MustCompile(`\b(services|volumes|networks|configs|secrets)((?:\.[\w-]+)+)`)
	unknownKeyRE = regexp.MustCompile(`additional propert(?:y|ies) '([^']+)' not allowed`)
	// Its other errors each have their own format.
	decodingErrorRE  = regexp.MustCompile(`(?s)^decoding failed due to the following error\(s\):\s*'services\[([^\]]+)\]([^']*)'`)
	serviceErrorRE   = regexp.MustCompile(`^service "([^"]+)" `)
	missingEnvFileRE = regexp.MustCompile(`^env file (.*) not found`)
)

// locateError attaches a line number to a parser error.
func (cr *converter) locateError(err error, content []byte) specfile.Fault {
	f := specfile.Fault{File: cr.file, Text: trimErrorPrefix(err, cr.file)}
	f.Text = decodingErrorRE.ReplaceAllString(f.Text, "services.$1$2:")
	if m := serviceErrorRE.FindStringSubmatch(f.Text); m != nil {
		f.Line = cr.lines.lineOf("services", m[1])
		return f
	}
	if m := missingEnvFileRE.FindStringSubmatch(f.Text); m != nil {
		f.Line = 1 + bytes.Count(content[:max(0, bytes.Index(content, []byte(filepath.Base(m[1]))))], []byte("\n"))
		return f
	}
	if m := lineRE.FindStringSubmatchIndex(f.Text); m != nil {
		f.Line, _ = strconv.Atoi(f.Text[m[2]:m[3]])
		f.Text = f.Text[:m[0]] + f.Text[m[1]:]
		return f
	}
	at := []string{}
	if m := keyPathRE.FindStringSubmatch(f.Text); m != nil {
		at = append([]string{m[1]}, strings.Split(m[2][1:], ".")...)
	}
	if m := unknownKeyRE.FindStringSubmatch(f.Text); m != nil {
		at = append(at, m[1])
	}
	if len(at) > 0 {
		f.Line = cr.lines.lineOf(at...)
	}
	f.Text = strings.Replace(f.Text, " false schema", ": unknown key", 1)
	return f
}

// checkUnknownKeys reports all unknown service keys at once. The parser would stop at the first.
func (cr *converter) checkUnknownKeys() {
	known, specKeys := yamlKeys(reflect.TypeFor[types.ServiceConfig]()), yamlKeys(reflect.TypeFor[fsm.Spec]())
	services := mappingValue(cr.lines.root, "services")
	for i := 0; services != nil && services.Kind == yaml.MappingNode && i+1 < len(services.Content); i += 2 {
		name, s := services.Content[i].Value, services.Content[i+1]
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
			cr.addError(text, "services", name, key.Value)
		}
	}
}

// yamlKeys returns the YAML keys of a Compose service or spec type.
func yamlKeys(t reflect.Type) (keys []string) {
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); !f.Anonymous && name != "" && name[0] != '#' && name != "-" && name != "name" {
			keys = append(keys, name)
		}
	}
	return keys
}

// trimErrorPrefix removes the file name and other boilerplate from a parser error.
func trimErrorPrefix(err error, file string) string {
	text := err.Error()
	for _, prefix := range []string{"validating " + file + ": ", "failed to parse " + file + ": ", "failed to read " + file + ": ", "yaml: "} {
		text = strings.TrimPrefix(text, prefix)
	}
	return strings.TrimSuffix(text, ": invalid compose project")
}
