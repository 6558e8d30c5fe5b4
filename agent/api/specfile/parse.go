// Package specfile reads and writes the YAML files that define services. It reports every problem
// in a file at once, each with its line, and converts equivalent spellings to one canonical spec.
package specfile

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

	"go.yaml.in/yaml/v3"

	"orch/agent/lib/textfile"
	"orch/fsm/appspec"
)

// MaxSize limits a spec file, in bytes. A spec must fit into one command of 64 KiB, and a file may
// contain several.
const MaxSize = 1 << 20

// Fault is one problem in a spec file.
type Fault struct {
	File string
	Line int // from 1; 0 refers to the whole file
	Text string
}

func (f Fault) String() string {
	if f.Line == 0 {
		return f.File + ": " + f.Text
	}
	return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Text)
}

// Error lists all problems in a file, one per line.
type Error []Fault

// The limits of an Error's text, in bytes. A generated file can have thousands of faults, which may quote long values.
const (
	maxFaultText = 2 << 10
	maxErrorText = 12 << 10
)

func (e Error) Error() string {
	var lines []string
	length := 0
	for i, f := range e {
		if length > maxErrorText {
			lines = append(lines, fmt.Sprintf("and %d more", len(e)-i))
			break
		}

		line := f.String()
		if len(line) > maxFaultText { // the advice is at the end
			line = strings.ToValidUTF8(line[:maxFaultText/2]+"…"+line[len(line)-maxFaultText/2:], "")
		}
		lines, length = append(lines, line), length+len(line)
	}
	return strings.Join(lines, "\n")
}

// Parse reads the services in a YAML file, which may have several documents. It fills in defaults
// and reads included files. Unknown keys and invalid values yield an Error that lists every fault
// with its file, line, key and expected value.
func Parse(file string, content []byte) ([]appspec.Spec, error) {
	if len(content) > MaxSize {
		return nil, Error{{file, 0, fmt.Sprintf("the file is %d bytes long, and the limit is %d: split it", len(content), MaxSize)}}
	}

	content = textfile.Decode(content)

	var specs []appspec.Spec
	var faults Error
	var total Size
	names := map[string]int{} // service name to line number
	for d := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var doc yaml.Node
		err := d.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil { // the parser cannot continue after a syntax error
			if line, text := FindTextFault(content, nil, err); line > 0 {
				return nil, Error{{file, line, text}}
			}
			return nil, append(faults, syntaxFault(file, err))
		}

		if doc.Kind != yaml.DocumentNode || doc.Content[0].ShortTag() == "!!null" {
			continue // empty document
		}

		if root := doc.Content[0]; isKubernetesObject(root) {
			return nil, append(faults, Fault{file, root.Line, kubernetesFault})
		}

		if len(specs) == MaxServices {
			return nil, Error{{file, doc.Content[0].Line, TooManyServices}}
		}

		line, text := FindTextFault(nil, doc.Content, nil) // before parseDocument removes what is invalid
		spec, invalid := parseDocument(file, doc.Content[0], &total)
		if text := total.Fault(); text != "" {
			return nil, Error{{file, doc.Content[0].Line, text}}
		}
		if line > 0 && len(invalid) > 0 {
			invalid = append(Error{{file, line, text}}, invalid...)
		}

		if first, duplicate := names[spec.Name]; duplicate && spec.Name != "" {
			invalid = append(invalid, Fault{file, doc.Content[0].Line, fmt.Sprintf("name: duplicate service %q, first defined in the document at line %d; give each service a unique name",
				spec.Name, first)})
		} else {
			names[spec.Name] = doc.Content[0].Line
		}
		specs, faults = append(specs, spec), append(faults, invalid...)
	}

	if len(faults) > 0 {
		return nil, faults
	}
	if len(specs) == 0 {
		return nil, Error{{file, 0, "the file defines no service; start with name: and image:"}}
	}

	return specs, nil
}

// ParseDocument reads one YAML document. It removes invalid parts from root, so that the rest can
// be checked too.
func ParseDocument(file string, root *yaml.Node) (spec appspec.Spec, faults Error) {
	return parseDocument(file, root, &Size{})
}

// parseDocument adds the files that the document includes to total, and reads none once that exceeds a limit.
func parseDocument(file string, root *yaml.Node, total *Size) (spec appspec.Spec, faults Error) {
	if faults := CheckEntries(file, root); faults != nil {
		return spec, faults
	}

	c := newDocumentChecker(file)
	c.total = total
	c.resolveIncludes(root)
	if text := total.Fault(); text != "" {
		return spec, Error{{file, root.Line, text}}
	}
	c.checkValue(root, c.defaults, "")

	if root.Kind != yaml.MappingNode {
		return spec, c.faults
	}
	if err := root.Decode(&spec); err != nil {
		return spec, append(c.faults, syntaxFault(file, err))
	}

	if spec.Routes != nil && len(spec.Routes) == 0 {
		spec.Private = spec.Protocol == ""
	}

	spec = Normalize(spec)
	if invalid, ok := errors.AsType[appspec.SpecError](Validate(spec)); ok {
		for _, f := range invalid {
			if !c.hasFault(f.Key) {
				c.faults = append(c.faults, Fault{file, c.lineOf(f.Key, root.Line), f.String()})
			}
		}
	}

	slices.SortStableFunc(c.faults, func(a, b Fault) int { return cmp.Compare(a.Line, b.Line) })
	return spec, c.faults
}

var yamlLine = regexp.MustCompile(`^(?:yaml: )?line (\d+): ((?s).*)$`)

// syntaxFault converts a YAML parser error to a Fault, extracting the line number.
func syntaxFault(file string, err error) Fault {
	f := Fault{File: file, Text: err.Error()}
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
