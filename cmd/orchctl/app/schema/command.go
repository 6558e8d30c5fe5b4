// Package schema generates the JSON Schemas with which editors check and complete specs and Compose files.
//
// A schema checks keys, types and fixed sets of values, and leaves ranges and combinations of keys to the parsers.
// It accepts what they accept, except that a value from a fixed set must be spelled as in the manual.
package schema

import (
	"encoding/json"
	"fmt"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/spf13/cobra"
)

var generators = map[string]func() (*jsonschema.Schema, error){"spec": specSchema, "compose": composeSchema}

// Command returns 'orchctl schema'.
func Command() *cobra.Command {
	return &cobra.Command{
		Use:   "schema [spec|compose]",
		Short: "Print a JSON Schema for editors",
		Long: `Print the JSON Schema of a spec (the default), or of a Compose file with x-orch.
It needs no cluster. An editor with the YAML language server then completes, explains and
checks the keys of a spec, or those in x-orch. Begin the file with this line, and repeat
it after each ---:

  # yaml-language-server: $schema=compose.schema.json`,
		Example:   "  orchctl schema compose >compose.schema.json\n  orchctl schema spec >spec.schema.json",
		Args:      cobra.MaximumNArgs(1),
		ValidArgs: []string{"spec", "compose"},
		RunE: func(cmd *cobra.Command, args []string) error {
			kind := "spec"
			if len(args) > 0 {
				kind = args[0]
			}

			generate, known := generators[kind]
			if !known {
				return fmt.Errorf("unknown schema %q: expected spec or compose", kind)
			}

			s, err := generate()
			if err != nil {
				return fmt.Errorf("generate the %s schema: %w", kind, err)
			}

			encoder := json.NewEncoder(cmd.OutOrStdout())
			encoder.SetIndent("", "  ")
			return encoder.Encode(s)
		},
	}
}
