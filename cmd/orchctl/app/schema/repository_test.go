package schema

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	validator "github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

// forEachFile visits the source files of the repository that have one of the extensions.
func forEachFile(t *testing.T, visit func(file, content string), extensions ...string) {
	t.Helper()
	top := os.DirFS("../../../..")
	for _, root := range []string{"README.md", "acts", "agent", "cmd", "deploy", "docs", "fsm", "proxy", "scripts"} {
		must(t, fs.WalkDir(top, root, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !slices.Contains(extensions, path.Ext(file)) {
				return err
			}
			content, err := fs.ReadFile(top, file)
			visit(file, string(content))
			return err
		}))
	}
}

// documentChecker validates the YAML documents that are specs or Compose files, and counts them.
type documentChecker struct {
	t                   *testing.T
	spec, compose       *validator.Schema
	specs, composeFiles int
}

func newDocumentChecker(t *testing.T) *documentChecker {
	return &documentChecker{t: t, spec: compile(t, "spec"), compose: compile(t, "compose")}
}

// check validates a document, and reports whether it is a spec or a Compose file.
func (c *documentChecker) check(file string, document map[string]any) bool {
	var s *validator.Schema
	var mappings []map[string]any
	switch {
	case document["services"] != nil || document["include"] != nil:
		c.composeFiles++
		s = c.compose
		mappings = findExtensions(document)
	case document["name"] != nil && document["image"] != nil:
		c.specs++
		s = c.spec
		mappings = append(mappings, document)
	default:
		return false
	}
	if err := s.Validate(document); err != nil {
		c.t.Errorf("%s: %v", file, err)
	}
	for _, mapping := range mappings {
		for _, key := range slices.Sorted(maps.Keys(mapping)) {
			mapping[key+"x"] = mapping[key]
			if s.Validate(document) == nil {
				c.t.Errorf("%s: the misspelled key %sx was accepted", file, key)
			}
			delete(mapping, key+"x")
		}
	}
	return true
}

// findExtensions returns each x-orch below a value, except in other extensions, which only hold anchors.
func findExtensions(value any) (found []map[string]any) {
	children, _ := value.([]any)
	mapping, _ := value.(map[string]any)
	if extension, ok := mapping["x-orch"].(map[string]any); ok {
		found = append(found, extension)
	}
	for key, child := range mapping {
		if !strings.HasPrefix(key, "x-") {
			children = append(children, child)
		}
	}
	for _, child := range children {
		found = append(found, findExtensions(child)...)
	}
	return found
}

func decodeDocuments(text string) (documents []map[string]any, err error) {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document map[string]any
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return documents, nil
		}
		if err != nil {
			return nil, err
		}
		documents = append(documents, document)
	}
}

// ourYAMLRE matches text that must not be skipped if it is invalid YAML.
var ourYAMLRE = regexp.MustCompile(`^\s*(name|services|x-orch):|(?m)^(image|services):`)

func TestFilesOfTheRepositoryAreValid(t *testing.T) {
	c := newDocumentChecker(t)
	forEachFile(t, func(file, content string) {
		if strings.Contains(file, "postgres/specs/") {
			content += "image: added-by-orchctl\n"
		}
		documents, err := decodeDocuments(content)
		if err != nil && ourYAMLRE.MatchString(content) {
			t.Errorf("%s: %v", file, err)
		}
		for _, document := range documents {
			c.check(file, document)
		}
	}, ".yaml", ".yml")
	t.Logf("%d specs, %d Compose files", c.specs, c.composeFiles)
	if c.specs < 5 || c.composeFiles < 15 {
		t.Error("too few files were found")
	}
}

// exampleRE captures a fenced block, a here-document or an indented block.
var exampleRE = regexp.MustCompile("(?s:```\\w*\n(.*?)```)|\n\n    .*<<'?END'?\n((?s).*?) +END|\n((?:\n    .*)+)")

// acceptsExcerpt reports whether keys are valid in one of the places of a Compose file that the manual quotes.
func (c *documentChecker) acceptsExcerpt(keys map[string]any) bool {
	places := []string{"", "services a", "services a x-orch", "volumes a", "volumes a x-orch"}
	return slices.ContainsFunc(places, func(place string) bool {
		document := keys
		for _, key := range slices.Backward(strings.Fields(place)) {
			document = map[string]any{key: document}
		}
		extension, _ := document["x-orch"].(map[string]any)
		isIgnored := extension != nil && extension["backup"] == nil
		return !isIgnored && c.compose.Validate(document) == nil
	})
}

func TestExamplesOfTheManualAreValid(t *testing.T) {
	c := newDocumentChecker(t)
	excerpts := 0
	forEachFile(t, func(file, page string) {
		for _, m := range exampleRE.FindAllStringSubmatch(page, -1) {
			example := strings.Join(m[1:], "")
			documents, err := decodeDocuments(example)
			if err != nil && ourYAMLRE.MatchString(example) {
				t.Errorf("%s: %v in:\n%s", file, err, example)
			}
			first, _, _ := strings.Cut(strings.TrimSpace(example), ":")
			isOurKey := first == "x-orch" || first == "backup" || c.spec.Properties[first] != nil
			for _, document := range documents {
				isWorkflow := document["on"] != nil
				if c.check(file, document) || !isOurKey || isWorkflow {
					continue
				}
				excerpts++
				if !c.acceptsExcerpt(document) {
					t.Errorf("%s: this is valid nowhere in a Compose file:\n%s", file, example)
				}
			}
		}
	}, ".md")
	t.Logf("%d specs, %d Compose files, %d excerpts", c.specs, c.composeFiles, excerpts)
	if c.specs < 10 || c.composeFiles < 5 || excerpts < 10 {
		t.Error("too few examples were found; has their format changed?")
	}
}
