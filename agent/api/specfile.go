package api

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"orch/fsm"
)

// MaxSize limits a spec file, in bytes. A spec must fit into one command of 64 KiB, and a file may
// contain several.
const MaxSpecFile = 1 << 20

// Fault is one problem in a spec file.
type SpecFault struct {
	File string
	Line int // from 1; 0 refers to the whole file
	Text string
}

func (f SpecFault) String() string {
	if f.Line == 0 {
		return f.File + ": " + f.Text
	}
	return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Text)
}

// Error lists all problems in a file, one per line.
type SpecFileError []SpecFault

func (e SpecFileError) Error() string {
	lines := make([]string, len(e))
	for i, f := range e {
		lines[i] = f.String()
	}
	return strings.Join(lines, "\n")
}

// Parse reads the services in a YAML file, which may have several documents. It fills in defaults
// and reads included files. Unknown keys and invalid values yield an Error that lists every fault
// with its file, line, key and expected value.
func ParseSpecs(file string, content []byte) ([]fsm.Spec, error) {
	if len(content) > MaxSpecFile {
		return nil, SpecFileError{{file, 0, fmt.Sprintf("the file is %d bytes long, and the limit is %d: split it", len(content), MaxSpecFile)}}
	}
	var specs []fsm.Spec
	var faults SpecFileError
	names := map[string]int{} // service name to line number
	for d := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var doc yaml.Node
		err := d.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil { // the parser cannot continue after a syntax error
			if line := firstInvalidUTF8Line(content); line > 0 {
				return nil, SpecFileError{{file, line, "this line is not valid UTF-8: save the file as UTF-8"}}
			}
			return nil, append(faults, syntaxFault(file, err))
		}
		if doc.Kind != yaml.DocumentNode || doc.Content[0].ShortTag() == "!!null" {
			continue // empty document
		}
		spec, invalid := ParseSpec(file, doc.Content[0])
		if first, duplicate := names[spec.Name]; duplicate && spec.Name != "" {
			invalid = append(invalid, SpecFault{file, doc.Content[0].Line, fmt.Sprintf("name: duplicate service %q, first defined in the document at line %d; give each service a unique name", spec.Name, first)})
		} else {
			names[spec.Name] = doc.Content[0].Line
		}
		specs, faults = append(specs, spec), append(faults, invalid...)
	}
	if len(faults) > 0 {
		return nil, faults
	}
	if len(specs) == 0 {
		return nil, SpecFileError{{file, 0, "the file defines no service; start with name: and image:"}}
	}
	return specs, nil
}

// ParseDocument reads one YAML document. It removes invalid parts from root, so that the rest can
// be checked too.
func ParseSpec(file string, root *yaml.Node) (spec fsm.Spec, faults SpecFileError) {
	if faults := CheckEntries(file, root); faults != nil {
		return spec, faults
	}
	w := newDocumentChecker(file)
	w.resolveIncludes(root)
	w.checkValue(root, w.defaults, "")
	if root.Kind != yaml.MappingNode {
		return spec, w.faults
	}
	if err := root.Decode(&spec); err != nil {
		return spec, append(w.faults, syntaxFault(file, err))
	}
	if spec.Routes != nil && len(spec.Routes) == 0 {
		spec.Private = spec.Protocol == ""
	}
	spec = typed(spec)
	var invalid fsm.SpecError
	if errors.As(spec.Validate(), &invalid) {
		for _, f := range invalid {
			if !w.hasFault(f.Key) {
				w.faults = append(w.faults, SpecFault{file, w.lineOf(f.Key, root.Line), f.String()})
			}
		}
	}
	slices.SortStableFunc(w.faults, func(a, b SpecFault) int { return cmp.Compare(a.Line, b.Line) })
	return spec, w.faults
}

// firstInvalidUTF8Line returns the first line that is not valid UTF-8, or 0. YAML also accepts
// UTF-16.
func firstInvalidUTF8Line(content []byte) int {
	if utf8.Valid(content) || bytes.HasPrefix(content, []byte("\xff\xfe")) || bytes.HasPrefix(content, []byte("\xfe\xff")) {
		return 0
	}
	n := 1
	for line := range bytes.Lines(content) {
		if !utf8.Valid(line) {
			return n
		}
		n++
	}
	return n
}

var yamlLine = regexp.MustCompile(`^(?:yaml: )?line (\d+): ((?s).*)$`)

// syntaxFault converts a YAML parser error to a Fault, extracting the line number.
func syntaxFault(file string, err error) SpecFault {
	f := SpecFault{File: file, Text: err.Error()}
	if m := yamlLine.FindStringSubmatch(f.Text); m != nil {
		f.Line, _ = strconv.Atoi(m[1])
		f.Text = m[2]
	}
	f.Text = strings.TrimPrefix(f.Text, "yaml: ")
	want := "use 'key: value' lines, indent with spaces instead of tabs, and close all quotes and brackets"
	if strings.Contains(f.Text, "expected alphabetic or numeric") || strings.HasPrefix(f.Text, "unknown anchor") {
		want = `quote a value that begins with * or &: "*.example.com"` // otherwise it is an alias or an anchor
	}
	f.Text = "invalid YAML: " + f.Text + "; " + want
	return f
}
