package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"orch/agent/specfile"
)

// maxSources limits the files of one project, with those of include and extends.
const maxSources = 1000

// source is one YAML file of a project.
type source struct {
	name      string
	content   []byte
	documents []*yaml.Node
	// Its lines are offset+1 to offset+lines in the lineIndex.
	offset, lines int
	edited        bool // documents differ from content
}

// currentContent returns the file with its edits.
func (s *source) currentContent() ([]byte, error) {
	if !s.edited {
		return append([]byte{}, s.content...), nil // the parser takes nil as a request to read the file
	}
	var content bytes.Buffer
	encoder := yaml.NewEncoder(&content)
	for _, document := range s.documents {
		if err := encoder.Encode(document); err != nil {
			return nil, err
		}
	}
	err := encoder.Close()
	return content.Bytes(), err
}

// readSources indexes the given files, and those that they include or extend.
func (cr *converter) readSources() {
	cr.lines = lineIndex{directories: map[*yaml.Node]string{}, bases: map[*yaml.Node]*yaml.Node{}, indexes: map[*yaml.Node]keyIndex{}}
	for _, f := range cr.input.Files {
		cr.addSource(f)
	}
	for _, s := range cr.lines.sources[:len(cr.input.Files)] {
		cr.addToProject(s, filepath.Dir(cr.file))
	}
}

// addSource parses a file and numbers its lines after those of the other files. A file with a
// fault has no documents.
func (cr *converter) addSource(f File) *source {
	s := &source{name: f.Name, content: normalizeText(f.Content)}
	s.lines = bytes.Count(s.content, []byte("\n")) + 1
	if n := len(cr.lines.sources); n > 0 {
		s.offset = cr.lines.sources[n-1].offset + cr.lines.sources[n-1].lines
	}

	cr.lines.sources = append(cr.lines.sources, s)
	if len(f.Content) > specfile.MaxSize {
		cr.errs = append(cr.errs, specfile.Fault{File: f.Name, Text: fmt.Sprintf("the file is longer than %d bytes: split it", specfile.MaxSize)})
		return s
	}

	documents, err := parseDocuments(s.content)
	if line, text := specfile.FindTextFault(s.content, documents, err); line > 0 {
		cr.addLoadError(s.offset+line, text)
		return s
	}
	if err != nil {
		cr.errs = append(cr.errs, cr.lines.syntaxFault(f.Name, strings.TrimPrefix(err.Error(), "yaml: ")))
		return s
	}

	for _, document := range documents {
		walk(document, nil, func(n *yaml.Node, _ []string) { n.Line += s.offset })
		if faults := specfile.CheckEntries(cr.file, document); faults != nil {
			cr.errs = append(cr.errs, faults...)
			return s
		}
		if line := findRecursiveAlias(document, nil); line > 0 {
			cr.addLoadError(line, "this alias refers to a value that contains it: write the value out")
			return s
		}
	}

	s.documents = documents
	return s
}

func parseDocuments(content []byte) (documents []*yaml.Node, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		documents = append(documents, document.Content...)
	}
}

// syntaxFault returns the fault for an error in a file, whose text may name a line of that file.
func (l lineIndex) syntaxFault(file, text string) specfile.Fault {
	s, m := l.sourceOf(file), lineRE.FindStringSubmatchIndex(text)
	if s == nil || m == nil {
		return specfile.Fault{File: file, Text: text}
	}
	line, _ := strconv.Atoi(text[m[2]:m[3]])
	return specfile.Fault{File: l.sources[0].name, Line: s.offset + min(line, s.lines), Text: text[:m[0]] + text[m[1]:]}
}

func (l lineIndex) sourceOf(file string) *source {
	for _, s := range l.sources {
		if samePath(s.name, file) {
			return s
		}
	}
	return nil
}

func samePath(a, b string) bool {
	a, errA := filepath.Abs(a)
	b, errB := filepath.Abs(b)
	return errA == nil && errB == nil && a == b
}

// addToProject adds the documents of a file after those that they include. Its relative paths
// start at dir.
func (cr *converter) addToProject(s *source, dir string) {
	for _, document := range s.documents {
		for _, entry := range listItems(cr.lines.child(document, "include")) {
			paths := []*yaml.Node{entry}
			if entry.Kind == yaml.MappingNode {
				paths = listItems(cr.lines.child(entry, "path"))
			}

			includedDir := ""
			if own := cr.lines.child(entry, "project_directory"); own != nil {
				includedDir = joinPath(dir, cr.variables.expand(own.Value))
			}

			for _, path := range paths {
				included, isNew := cr.readReferencedFile(path, dir)
				if included == nil {
					continue
				}

				includedDir = cmp.Or(includedDir, filepath.Dir(included.name))
				outer, inner := cr.variables.all, cr.withIncludedVariables(entry, dir, includedDir)
				if isNew {
					cr.variables.all = inner
					cr.addToProject(included, includedDir)
					cr.variables.all = outer
				}
			}
		}

		cr.lines.roots, cr.lines.directories[document] = append(cr.lines.roots, document), dir
	}

	cr.indexExtends(s, dir)
}

// indexExtends finds the services that those of a file extend.
func (cr *converter) indexExtends(s *source, dir string) {
	for _, document := range s.documents {
		services := cr.lines.child(document, "services")
		for i := 1; services != nil && i < len(services.Content); i += 2 {
			cr.indexBase(services.Content[i], s, dir)
		}
	}
}

// indexBase finds the service that a service of file s extends, and in turn that one's base.
func (cr *converter) indexBase(service *yaml.Node, s *source, dir string) {
	extends := cr.lines.child(service, "extends")
	if extends == nil || cr.lines.bases[extends] != nil {
		return
	}

	name := extends
	if extends.Kind == yaml.MappingNode {
		if name = cr.lines.child(extends, "service"); name == nil {
			return
		}
	}

	if file := cr.lines.child(extends, "file"); file != nil {
		if s, _ = cr.readReferencedFile(file, dir); s == nil {
			return
		}
		dir = filepath.Dir(s.name)
	}

	for _, document := range s.documents {
		if base := cr.lines.child(cr.lines.child(document, "services"), cr.variables.expand(name.Value)); base != nil {
			cr.lines.bases[extends], cr.lines.directories[base] = base, dir
			cr.indexBase(base, s, dir)
		}
	}
}

// readReferencedFile returns the file that a value of include or extends names, or nil.
func (cr *converter) readReferencedFile(path *yaml.Node, dir string) (s *source, isNew bool) {
	name := joinPath(dir, cr.variables.expand(path.Value))
	if s := cr.lines.sourceOf(name); s != nil || path.Kind != yaml.ScalarNode || len(cr.lines.sources) >= maxSources {
		return s, false
	}
	content, err := readTextFile(name)
	switch {
	case err == nil:
		return cr.addSource(File{name, content}), true
	case strings.Contains(path.Value, "://") || strings.HasPrefix(path.Value, "git@"):
		cr.addLoadError(path.Line, "remote Compose files are not supported: download the file and give its path")
	case !strings.Contains(path.Value, "$"): // an included project may have variables of its own
		cr.addLoadError(path.Line, err.Error())
	}
	return nil, false
}

// readTextFile reads a regular file of limited size.
func readTextFile(name string) ([]byte, error) {
	info, err := os.Stat(name) // opening a pipe would block
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("file %s does not exist", name)
	case err != nil:
		return nil, err
	case name == os.DevNull:
		return nil, nil
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", name)
	case info.Size() > specfile.MaxSize:
		return nil, fmt.Errorf("file %s is longer than %d bytes", name, specfile.MaxSize)
	}
	return os.ReadFile(name)
}

func joinPath(dir, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(dir, name)
}

// listItems returns the items of a list, or a single value as a list of one.
func listItems(n *yaml.Node) []*yaml.Node {
	switch {
	case n == nil || n.ShortTag() == "!!null":
		return nil
	case n.Kind == yaml.SequenceNode:
		return n.Content
	}
	return []*yaml.Node{n}
}

// serviceNames returns the names of the services in all files of the project, sorted.
func (l lineIndex) serviceNames() (names []string) {
	for _, root := range l.roots {
		services := l.child(root, "services")
		for i := 0; services != nil && services.Kind == yaml.MappingNode && i < len(services.Content); i += 2 {
			names = append(names, services.Content[i].Value)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
