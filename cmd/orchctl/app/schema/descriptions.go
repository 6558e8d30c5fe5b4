package schema

import (
	_ "embed"
	"encoding/json"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
)

// descriptionsJSON is extracted from the tables of the manual by this package's tests, with -update.
//
//go:embed descriptions.json
var descriptionsJSON []byte

// description is a row of a table of keys.
type description struct {
	Meaning string `json:"meaning"`
	Default string `json:"default,omitempty"`
}

// descriptions has the rows by the key's name in the manual.
type descriptions map[string]description

// manualNames converts a path to the name under which the manual describes it.
var manualNames = strings.NewReplacer("volumes.backup.", "backup.", "rollout.check.", "ready.")

func loadDescriptions() (rows descriptions, err error) {
	err = json.Unmarshal(descriptionsJSON, &rows)
	return rows, err
}

// describe sets the description of each key below s.
func (rows descriptions) describe(s *jsonschema.Schema, path, defaultLabel string) {
	if s == nil {
		return
	}
	rows.describe(s.Items, path, defaultLabel)
	rows.describe(s.AdditionalProperties, path, defaultLabel)
	for key, value := range s.Properties {
		keyPath := joinPath(path, key)
		row := rows[manualNames.Replace(keyPath)]
		value.Description = row.Meaning
		if row.Default != "" {
			value.Description += "\n\n" + defaultLabel + ": " + row.Default
		}
		rows.describe(value, keyPath, defaultLabel)
	}
}
