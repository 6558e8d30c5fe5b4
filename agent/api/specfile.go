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

// MaxSpecFile is the longest spec file read, in bytes: a spec must fit into one
// command of 64 KiB, and a file may hold several.
const MaxSpecFile = 1 << 20

// SpecFault is one thing wrong with a spec file.
type SpecFault struct {
	File string
	Line int // from 1; 0 where it is the whole file
	Text string
}

func (f SpecFault) String() string {
	if f.Line == 0 {
		return f.File + ": " + f.Text
	}
	return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Text)
}

// SpecFileError is everything that is wrong with a file, one line a fault.
type SpecFileError []SpecFault

func (e SpecFileError) Error() string {
	lines := make([]string, len(e))
	for i, f := range e {
		lines[i] = f.String()
	}
	return strings.Join(lines, "\n")
}

// ParseSpecs reads the services of a YAML file, several documents allowed, with
// defaults filled in, and with what they name beside it. Unknown keys and wrong values are a SpecFileError: every fault
// at once, each with file, line, key and what would be right.
func ParseSpecs(file string, content []byte) ([]fsm.Spec, error) {
	if len(content) > MaxSpecFile {
		return nil, SpecFileError{{file, 0, fmt.Sprintf("is %d bytes long; at most %d are read: split it", len(content), MaxSpecFile)}}
	}
	var specs []fsm.Spec
	var faults SpecFileError
	names := map[string]int{} // and the line of each
	for d := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var doc yaml.Node
		err := d.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil { // what follows can not be told apart any more
			if line := notText(content); line > 0 {
				return nil, SpecFileError{{file, line, "this line has letters in an old encoding: save the file as UTF-8"}}
			}
			return nil, append(faults, syntaxFault(file, err))
		}
		if doc.Kind != yaml.DocumentNode || doc.Content[0].ShortTag() == "!!null" {
			continue // nothing between two ---
		}
		spec, wrong := ParseSpec(file, doc.Content[0])
		if first, twice := names[spec.Name]; twice && spec.Name != "" {
			wrong = append(wrong, SpecFault{file, doc.Content[0].Line, fmt.Sprintf("name: %q stands twice in this file, first in the document of line %d; give each service a name of its own", spec.Name, first)})
		} else {
			names[spec.Name] = doc.Content[0].Line
		}
		specs, faults = append(specs, spec), append(faults, wrong...)
	}
	if len(faults) > 0 {
		return nil, faults
	}
	if len(specs) == 0 {
		return nil, SpecFileError{{file, 0, "holds no service; begin with name: and image:"}}
	}
	return specs, nil
}

// ParseSpec reads one document. What is wrong is taken out of it, so that the rest is
// checked too.
func ParseSpec(file string, root *yaml.Node) (spec fsm.Spec, faults SpecFileError) {
	if faults := CheckEntries(file, root); faults != nil {
		return spec, faults
	}
	w := newSpecWalk(file)
	w.readBeside(root)
	w.value(root, w.spec, "")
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
	var wrong fsm.SpecError
	if errors.As(spec.Validate(), &wrong) {
		for _, f := range wrong {
			if !w.blamed(f.Key) {
				w.faults = append(w.faults, SpecFault{file, w.lineOf(f.Key, root.Line), f.String()})
			}
		}
	}
	slices.SortStableFunc(w.faults, func(a, b SpecFault) int { return cmp.Compare(a.Line, b.Line) })
	return spec, w.faults
}

// notText is the first line that is not in UTF-8, or 0. UTF-16 is text to YAML.
func notText(content []byte) int {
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

// syntaxFault takes the line out of the parser's own words.
func syntaxFault(file string, err error) SpecFault {
	f := SpecFault{File: file, Text: err.Error()}
	if m := yamlLine.FindStringSubmatch(f.Text); m != nil {
		f.Line, _ = strconv.Atoi(m[1])
		f.Text = m[2]
	}
	f.Text = strings.TrimPrefix(f.Text, "yaml: ")
	want := "write `key: value` lines, indented with blanks and never with tabs, with every quote and bracket closed"
	if strings.Contains(f.Text, "expected alphabetic or numeric") || strings.HasPrefix(f.Text, "unknown anchor") {
		want = `a value that begins with * or & needs quotes: "*.example.com"` // else it names another value
	}
	f.Text = "this is no YAML: " + f.Text + "; " + want
	return f
}
