package compose

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/agent/lib/textfile"
)

const (
	// maxSources limits the files of one project, with those of include and extends.
	maxSources = 1000
	// maxDocuments limits the YAML documents of one file.
	maxDocuments = 100
)

// source is one YAML file of a project.
type source struct {
	name      string
	path      string // absolute
	content   []byte
	documents []*yaml.Node
	// Its lines are offset+1 to offset+lines in the lineIndex.
	offset, lines int
	edited        bool // documents differ from content

	size     specfile.Size // with aliases written out
	extended bool          // a service has a base in it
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
	cr.lines = lineIndex{directories: map[*yaml.Node]string{}, bases: map[*yaml.Node]*yaml.Node{},
		indexes: map[*yaml.Node]keyIndex{}, baseFileEntries: map[*yaml.Node]int{}}
	cr.work.included = map[string]int{}
	for _, f := range cr.input.Files {
		cr.addSource(f)
	}
	for _, s := range cr.lines.sources[:len(cr.input.Files)] {
		cr.addToProject(s, filepath.Dir(cr.file), 0)
	}
}

// addSource parses a file and numbers its lines after those of the other files. A file with a
// fault has no documents.
func (cr *converter) addSource(f File) *source {
	s := &source{name: f.Name, content: textfile.DecodeLines(f.Content)}
	s.path, _ = filepath.Abs(f.Name) // load has reported an error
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

	if len(documents) > maxDocuments {
		cr.addLoadError(s.offset+documents[maxDocuments].Line,
			fmt.Sprintf("the file has more than %d documents: merge them", maxDocuments))
		return s
	}

	for _, document := range documents {
		if faults := specfile.CheckEntries(f.Name, document); faults != nil {
			cr.addLoadError(s.offset+faults[0].Line, faults[0].Text)
			return s
		}

		walk(document, nil, func(n *yaml.Node, _ []string) { n.Line += s.offset })
		if line := findRecursiveAlias(document, nil); line > 0 {
			cr.addLoadError(line, "this alias refers to a value that contains it: write the value out")
			return s
		}
		if faults := cr.work.sizes.Measure(cr.file, document); faults != nil {
			cr.exceedLimit(faults[0])
			return s
		}
		s.size = s.size.Plus(cr.work.sizes.Of(document))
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
	path, _ := filepath.Abs(file) // load has reported an error
	for _, s := range l.sources {
		if s.path == path {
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
// start at dir, and depth counts the includes that have led to it.
func (cr *converter) addToProject(s *source, dir string, depth int) {
	for _, document := range s.documents {
		if !cr.addDocumentWork(document) {
			return
		}

		for _, entry := range listItems(cr.lines.child(document, "include")) {
			cr.addInclude(resolveAlias(entry), dir, depth+1)
		}

		if !slices.Contains(cr.lines.roots, document) { // it may be included again with other variables
			cr.lines.roots, cr.lines.directories[document] = append(cr.lines.roots, document), dir
		}
	}

	for _, document := range s.documents {
		cr.indexExtends(document, s, dir)
		cr.addServicesWork(document)
	}
}

// addInclude adds the files of one entry of include.
func (cr *converter) addInclude(entry *yaml.Node, dir string, depth int) {
	if depth > specfile.MaxDepth {
		cr.exceedLimitAt(entry.Line, fmt.Sprintf("include is nested more than %d deep: include the files directly",
			specfile.MaxDepth))
	}

	paths := []*yaml.Node{entry}
	if entry.Kind == yaml.MappingNode {
		paths = listItems(cr.lines.child(entry, "path"))
	}

	includedDir := ""
	if own := cr.lines.child(entry, "project_directory"); own != nil {
		includedDir = joinPath(dir, cr.variables.expand(own.Value))
	}

	var files []*source
	for _, path := range paths {
		if included := cr.readReferencedFile(resolveAlias(path), dir); included != nil {
			files = append(files, included)
		}
	}
	if len(files) == 0 || cr.work.exceeded {
		return
	}

	includedDir = cmp.Or(includedDir, filepath.Dir(files[0].name))
	outer := cr.variables.all
	cr.variables.all = cr.withIncludedVariables(entry, dir, includedDir)
	defer func() { cr.variables.all = outer }()

	// As in the parser, the same project is read once and then copied.
	key := includeKey(files, includedDir, cr.variables.all)
	if entries, seen := cr.work.included[key]; seen {
		cr.addWork(entry.Line, specfile.Size{Entries: 1 + entries/validationsPerEntry})
		return
	}

	// An included project is validated by itself, and then as a part of the one that includes it.
	merged := cr.work.merged
	cr.work.included[key], cr.work.merged = 0, 0
	for _, included := range files {
		cr.addToProject(included, includedDir, depth)
	}
	cr.work.included[key] = cr.work.merged
	cr.addWork(entry.Line, specfile.Size{Entries: cr.work.merged / validationsPerEntry})
	cr.work.merged += merged
}

// includeKey identifies what an entry of include yields.
func includeKey(files []*source, dir string, variables map[string]string) string {
	hash := sha256.New()
	for _, s := range files {
		fmt.Fprintf(hash, "%q", s.name)
	}
	fmt.Fprintf(hash, "%q%q", dir, variables)
	return string(hash.Sum(nil))
}

// indexExtends finds the services that those of a document of file s extend.
func (cr *converter) indexExtends(document *yaml.Node, s *source, dir string) {
	for _, key := range []string{"services", "jobs"} {
		services := cr.lines.child(document, key)
		for _, name := range cr.lines.keysOf(services) {
			cr.indexBase(cr.lines.child(services, name), s, dir)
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
		if s = cr.readReferencedFile(file, dir); s == nil {
			return
		}

		dir = filepath.Dir(s.name)
		cr.lines.baseFileEntries[extends] = s.size.Entries
		if !s.extended {
			s.extended = true
			cr.addWork(file.Line, s.size)
			for _, document := range s.documents { // the parser expands the ports of all its services
				cr.addServicesWork(document)
			}
		}
	}

	for _, document := range s.documents {
		if base := cr.lines.child(cr.lines.child(document, "services"), cr.variables.expand(name.Value)); base != nil {
			cr.lines.bases[extends], cr.lines.directories[base] = base, dir
			cr.indexBase(base, s, dir)
		}
	}
}

// readReferencedFile returns the file that a value of include or extends names, or nil.
func (cr *converter) readReferencedFile(path *yaml.Node, dir string) *source {
	if path.Kind != yaml.ScalarNode || cr.work.exceeded {
		return nil
	}

	name := joinPath(dir, cr.variables.expand(path.Value))
	if s := cr.lines.sourceOf(name); s != nil {
		return s
	}
	if len(cr.lines.sources) >= maxSources {
		cr.exceedLimitAt(path.Line, fmt.Sprintf("the project has more than %d Compose files: merge some", maxSources))
		return nil
	}

	content, err := readTextFile(name)
	switch {
	case err == nil && cr.addWork(path.Line, specfile.Size{Bytes: len(content)}):
		return cr.addSource(File{name, content})
	case err == nil:
		return nil
	case strings.Contains(path.Value, "://") || strings.HasPrefix(path.Value, "git@"):
		cr.addLoadError(path.Line, "remote Compose files are not supported: download the file and give its path")
	case !strings.Contains(path.Value, "$") || exists(name): // the parser reports a variable that is not set
		cr.addLoadError(path.Line, err.Error())
	}
	return nil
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
