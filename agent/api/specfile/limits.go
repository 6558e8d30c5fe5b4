package specfile

import (
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/fsm"
)

// The limits of spec, Compose and env files. They are far above what real files have, and are checked before the
// parsers run, whose time and memory can grow much faster than a file.
const (
	// MaxEntries limits the keys of a mapping and the items of a list in a spec or Compose file. More
	// would never fit into a command, and YAML decoders compare each key of a mapping with every other.
	MaxEntries = 10_000
	// MaxDepth limits how deep mappings and lists are nested, and also include and extends.
	MaxDepth = 32
	// MaxServices is as many as a cluster can have.
	MaxServices = fsm.MaxServiceAddress

	// maxAliases limits the aliases of a document. The Compose parser compares each with all earlier ones.
	maxAliases = 5_000
	// maxDefaultsInLine limits references such as ${A:-b}. For each, the parser reads the rest of the line again.
	maxDefaultsInLine = 250

	maxTotalEntries = 200_000
	maxTotalBytes   = 16 << 20
)

// Size is how much a parser has to read, with everything that is referred to written out.
type Size struct{ Entries, Bytes int }

// Plus returns the sum of both.
func (s Size) Plus(other Size) Size { return Size{s.Entries + other.Entries, s.Bytes + other.Bytes} }

// Fault says which limit a total size exceeds, or returns "".
func (s Size) Fault() string {
	const text = "with aliases, ranges and other files written out, there %s: repeat less, or split the application"
	switch {
	case s.Entries > maxTotalEntries:
		return fmt.Sprintf(text, fmt.Sprintf("are more than %d entries", maxTotalEntries))
	case s.Bytes > maxTotalBytes:
		return fmt.Sprintf(text, fmt.Sprintf("is more than %d MiB of text", maxTotalBytes>>20))
	}
	return ""
}

// CheckEntries returns a fault if n has more than MaxEntries entries in one place, or is nested deeper than
// MaxDepth. It does not follow aliases.
func CheckEntries(file string, n *yaml.Node) Error { return checkEntries(file, n, "the file", 1) }

func checkEntries(file string, n *yaml.Node, name string, depth int) Error {
	if count := entriesOf(n); count > MaxEntries {
		return Error{{file, n.Line, fmt.Sprintf("%s has %d entries; at most %d are allowed: move them into a file in the image or a volume",
			name, count, MaxEntries)}}
	}
	if len(n.Content) > 0 && depth > MaxDepth {
		return Error{{file, n.Line, tooDeep}}
	}

	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			name = displayKey(c)
		}
		if faults := checkEntries(file, c, name, depth+1); faults != nil {
			return faults
		}
	}
	return nil
}

// TooManyServices is the fault of files that exceed MaxServices.
var TooManyServices = fmt.Sprintf("there are more than %d services, which no cluster can run: define fewer",
	MaxServices)

var tooDeep = fmt.Sprintf("mappings and lists are nested more than %d deep: use fewer levels", MaxDepth)

func entriesOf(n *yaml.Node) int {
	if n.Kind == yaml.MappingNode {
		return len(n.Content) / 2
	}
	return len(n.Content)
}

// Sizes has the size of YAML nodes with their aliases written out. The zero value is ready for use.
type Sizes struct {
	known   map[*yaml.Node]nodeSize
	aliases int
}

type nodeSize struct {
	Size
	depth int
}

// Of returns the size of a mapping or list in a document that has passed Measure.
func (s *Sizes) Of(n *yaml.Node) Size { return s.known[n].Size }

// Measure returns a fault if a document exceeds a limit once its aliases are written out. It visits each node once.
// The document must have passed CheckEntries, and no alias may refer to a node that contains it.
func (s *Sizes) Measure(file string, document *yaml.Node) Error {
	if s.known == nil {
		s.known = map[*yaml.Node]nodeSize{}
	}

	s.aliases = 0
	if _, fault := s.measure(document); fault != nil {
		fault.File = file
		return Error{*fault}
	}
	return nil
}

func (s *Sizes) measure(n *yaml.Node) (size nodeSize, fault *Fault) {
	if n.Kind == yaml.AliasNode {
		s.aliases++
		if s.aliases > maxAliases {
			return size, &Fault{Line: n.Line,
				Text: fmt.Sprintf("the file has more than %d aliases: use fewer", maxAliases)}
		}
		return s.known[n.Alias], nil // an anchor comes before its aliases
	}

	bytes, text := interpolatedSize(n.Value)
	size.Size = Size{entriesOf(n), bytes}
	for _, child := range n.Content {
		inner, fault := s.measure(child)
		if fault != nil {
			return size, fault
		}

		size = nodeSize{size.Plus(inner.Size), max(size.depth, inner.depth+1)}
		if text := size.Fault(); text != "" {
			return size, &Fault{Line: child.Line, Text: text}
		}
	}

	if size.depth > MaxDepth {
		text = tooDeep
	}
	if text != "" {
		return size, &Fault{Line: n.Line, Text: text}
	}

	if n.Anchor != "" || len(n.Content) > 0 {
		s.known[n] = size
	}
	return size, nil
}

// defaultRE matches the start of a reference with a default value, an alternative value or an error message.
var defaultRE = regexp.MustCompile(`\$\{\w+:?[-+?]`)

// interpolatedSize returns the bytes that are read to interpolate a text, and a fault if a line exceeds its limit.
func interpolatedSize(text string) (bytes int, fault string) {
	bytes = len(text)
	for line := range strings.Lines(text) {
		if !strings.Contains(line, "${") {
			continue
		}

		references := defaultRE.FindAllStringIndex(line, maxDefaultsInLine+1)
		if len(references) > maxDefaultsInLine {
			return bytes, fmt.Sprintf("one line has more than %d variables such as ${NAME:-default}: "+
				"use fewer, or split the line", maxDefaultsInLine)
		}
		for _, at := range references {
			bytes += len(line) - at[0]
		}
	}
	return bytes, ""
}

// AddEnvFile adds the size of an env file to a total, before the file is parsed. It returns the limit that is then
// exceeded, or "".
func (s *Size) AddEnvFile(content []byte) (fault string) {
	text := string(content)
	bytes, fault := interpolatedSize(text)
	s.Bytes += bytes

	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			s.Entries++
		}
	}

	if fault != "" {
		return fault
	}
	return s.Fault()
}
