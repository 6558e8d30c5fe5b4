package schema

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"
)

var update = flag.Bool("update", false, "rewrite descriptions.json from the manual")

var (
	tableHeaderRE = regexp.MustCompile("^\\| key(?: [a-z ]+ `(\\w+)`)? \\| default \\| meaning \\|$")
	tableRowRE    = regexp.MustCompile("^\\| `([\\w.]+)` \\| (.+) \\| (.+) \\|$")
	linkRE        = regexp.MustCompile(`\[([^\[\]]+)\]\([^)]+\)`)
)

// addTables adds the tables of keys in services.md, and those on any page whose header names their parent, as in
// "key of `backup`".
func (rows descriptions) addTables(file, page string) {
	var heading, parent string
	inTable := false
	for line := range strings.SplitSeq(linkRE.ReplaceAllString(page, "$1"), "\n") {
		header := tableHeaderRE.FindStringSubmatch(line)
		row := tableRowRE.FindStringSubmatch(line)
		switch {
		case line == "":
			inTable = false
		case strings.HasPrefix(line, "#"):
			heading = strings.ToLower(strings.TrimLeft(line, "# "))
		case header != nil:
			parent = header[1]
			inTable = parent != "" || path.Base(file) == "services.md"
		case inTable && row != nil:
			d := description{Meaning: row[3]}
			if row[2] != "none" && row[2] != "required" {
				d.Default = row[2]
			}
			rows[joinPath(parent, row[1])] = d
			if group, _, nested := strings.Cut(row[1], "."); nested && rows[group].Meaning == "" {
				rows[group] = description{Meaning: heading} // such as health, which has a section and no row
			}
		}
	}
}

func TestDescriptionsAreThoseOfTheManual(t *testing.T) {
	rows := descriptions{}
	forEachFile(t, rows.addTables, ".md")
	want, err := json.MarshalIndent(rows, "", "  ")
	must(t, err)
	want = append(want, '\n')
	if *update {
		must(t, os.WriteFile("descriptions.json", want, 0o644))
		descriptionsJSON = want
	}
	if !bytes.Equal(descriptionsJSON, want) {
		t.Error("a table of keys in the manual has changed: run 'go test ./cmd/orchctl/app/schema -update'")
	}
}

func TestEveryKeyIsDescribed(t *testing.T) {
	spec, err := specSchema()
	must(t, err)
	var check func(s *jsonschema.Schema, path string)
	check = func(s *jsonschema.Schema, path string) {
		if s == nil {
			return
		}
		check(s.Items, path)
		check(s.AdditionalProperties, path)
		for key, value := range s.Properties {
			if value.Description == "" {
				t.Errorf("%s has no description: add it to a table in services.md", joinPath(path, key))
			}
			check(value, joinPath(path, key))
		}
	}
	check(spec, "")

	// Defaults are shown too, also from other pages.
	for want, s := range map[string]*jsonschema.Schema{
		"Default: `1h`":  volumeKey(spec, "backup").Properties["every"],
		"Default: `UTC`": spec.Properties["jobs"].AdditionalProperties.Properties["timezone"],
	} {
		if !strings.HasSuffix(s.Description, want) {
			t.Errorf("description = %q, want it to end with %q", s.Description, want)
		}
	}
}
