package schema

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	composespec "github.com/compose-spec/compose-go/v2/schema"
	"github.com/google/jsonschema-go/jsonschema"
)

// variablePattern matches a string that refers to a variable, and so may become any value.
const variablePattern = `\$[{A-Za-z_]`

// composeSchema returns the schema of the Compose Specification with x-orch added. An editor uses one schema for
// a file, so one of x-orch alone would take away the completion of Compose's own keys.
func composeSchema() (*jsonschema.Schema, error) {
	service, err := serviceSchema("Default in a spec") // a Compose file has others
	if err != nil {
		return nil, err
	}
	var s jsonschema.Schema
	if err := json.Unmarshal([]byte(composespec.Schema), &s); err != nil {
		return nil, err
	}
	s.ID = ""
	s.Title = "Compose file for orch"
	s.Comment = "The schema of the Compose Specification (https://github.com/compose-spec/compose-go, Apache-2.0), " +
		"changed to check x-orch and to accept variables."
	s.AllOf = append(s.AllOf, extensionPlaces(service))
	allowVariables(&s)
	return &s, nil
}

// extensionPlaces returns a schema that checks x-orch wherever it is read, and nothing else.
func extensionPlaces(spec *jsonschema.Schema) *jsonschema.Schema {
	place := func(extension *jsonschema.Schema, description string) *jsonschema.Schema {
		extension.Description = description
		return &jsonschema.Schema{Properties: map[string]*jsonschema.Schema{"x-orch": extension}}
	}
	mount := place(mountExtension(spec), "orch's settings for a bind mount")
	service := place(spec.CloneSchemas(), "keys of an orch spec, which override the rest of the service")
	service.Properties["volumes"] = &jsonschema.Schema{Items: mount}
	volume := place(volumeExtension(spec), "orch's settings for this volume")
	file := place(projectExtension(spec), "orch's defaults for all volumes")
	file.Properties["services"] = &jsonschema.Schema{AdditionalProperties: service}
	file.Properties["volumes"] = &jsonschema.Schema{AdditionalProperties: volume}
	return file
}

func volumeExtension(spec *jsonschema.Schema) *jsonschema.Schema {
	return mappingOf(map[string]*jsonschema.Schema{
		"scope":         volumeKey(spec, "scope"),
		"if_lost":       volumeKey(spec, "if_lost"),
		"restore_after": orFalse(volumeKey(spec, "restore_after")),
		"backup":        volumeBackup(spec),
	})
}

func mountExtension(spec *jsonschema.Schema) *jsonschema.Schema {
	as := choiceOf("volume", "copy")
	as.Description = "whether the source becomes a volume, or a copy in each container"
	return mappingOf(map[string]*jsonschema.Schema{"as": as, "backup": volumeBackup(spec)})
}

func projectExtension(spec *jsonschema.Schema) *jsonschema.Schema {
	backup := volumeKey(spec, "backup")
	delete(backup.Properties, "dump")
	delete(backup.Properties, "verify")
	s := mappingOf(map[string]*jsonschema.Schema{"backup": orFalse(backup)})
	// Files keep what their services share in 'x-orch: &anchor'. Editors accept a pattern's keys, but offer none.
	serviceKeys := "^(" + strings.Join(slices.Sorted(maps.Keys(spec.Properties)), "|") + ")$"
	s.PatternProperties = map[string]*jsonschema.Schema{
		serviceKeys: {Description: "ignored here, unless a service refers to it with a YAML alias"},
	}
	return s
}

func volumeBackup(spec *jsonschema.Schema) *jsonschema.Schema {
	service := anyScalar()
	service.Description = "the service that runs `dump` and `verify`"
	backup := volumeKey(spec, "backup")
	backup.Properties["service"] = service
	return orFalse(backup)
}

// volumeKey returns a copy of the schema that a key has in the volumes of a spec.
func volumeKey(spec *jsonschema.Schema, key string) *jsonschema.Schema {
	return spec.Properties["volumes"].Items.Properties[key].CloneSchemas()
}

// orFalse also accepts false, which turns a setting off.
func orFalse(s *jsonschema.Schema) *jsonschema.Schema {
	return &jsonschema.Schema{
		Description: s.Description,
		AnyOf:       []*jsonschema.Schema{s, {Enum: []any{false, "false"}}},
	}
}

// allowVariables accepts ${NAME} wherever s restricts a string, because editors see a file before interpolation.
func allowVariables(s *jsonschema.Schema) {
	if s == nil {
		return
	}

	children := slices.Concat(s.AllOf, s.AnyOf, s.OneOf, []*jsonschema.Schema{s.Items, s.AdditionalProperties})
	for _, named := range []map[string]*jsonschema.Schema{s.Defs, s.Properties, s.PatternProperties} {
		children = slices.AppendSeq(children, maps.Values(named))
	}

	for _, child := range children {
		allowVariables(child)
	}

	if s.Pattern != "" {
		s.Pattern += "|" + variablePattern
	}
	if s.Type == "boolean" {
		allowTypes(s, "string")
		s.Pattern = variablePattern + "|^(true|false)$"
	}
	if s.Enum != nil {
		s.AnyOf = []*jsonschema.Schema{{Enum: s.Enum}, {Type: "string", Pattern: variablePattern}}
		s.Enum = nil
	}
}
