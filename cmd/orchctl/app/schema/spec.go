package schema

import (
	"reflect"
	"slices"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"orch/fsm/appspec"
)

// draft07 is the version of JSON Schema that editors support best.
const draft07 = "http://json-schema.org/draft-07/schema#"

// keysWithoutNull need a value, because without one they would look like a protection and be none.
var keysWithoutNull = []string{
	"allow", "basic_auth", "deny", "deny.addresses", "deny.agents", "rate_limit", "rollout.max_errors", "volumes.backup",
}

// specSchema returns the schema of one document of a spec file.
func specSchema() (*jsonschema.Schema, error) {
	s, err := serviceSchema("Default")
	if err != nil {
		return nil, err
	}
	s.Schema = draft07
	s.Title = "orch service spec"
	s.Required = []string{"name", "image"}
	return s, nil
}

// serviceSchema returns the keys of a service, all optional. defaultLabel introduces a key's default.
func serviceSchema(defaultLabel string) (*jsonschema.Schema, error) {
	s, err := jsonschema.For[appspec.Spec](nil)
	if err != nil {
		return nil, err
	}
	adaptToYAML(s, reflect.TypeFor[appspec.Spec](), "")
	addShortForms(s.Properties)
	rows, err := loadDescriptions()
	if err != nil {
		return nil, err
	}
	rows.describe(s, "", defaultLabel)
	return s, nil
}

// adaptToYAML turns the schema of a type's JSON into that of the YAML which agent/api/specfile reads. There, null
// usually means an omitted key. A path, such as volumes.scope, leaves out list indexes and the keys of maps.
func adaptToYAML(s *jsonschema.Schema, t reflect.Type, path string) {
	switch t.Kind() {
	case reflect.Pointer:
		adaptToYAML(s, t.Elem(), path)
	case reflect.Slice:
		adaptToYAML(s.Items, t.Elem(), path)
	case reflect.Map:
		allowTypes(s, "null")
		adaptToYAML(s.AdditionalProperties, t.Elem(), path)
	case reflect.Struct:
		keys := map[string]*jsonschema.Schema{}
		for field := range t.Fields() {
			jsonKey, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
			if key != "-" {
				keys[key] = s.Properties[jsonKey]
				adaptToYAML(keys[key], field.Type, joinPath(path, key))
			}
		}
		*s = *mappingOf(keys)
	default:
		*s = *scalarSchema(t, path)
	}

	if slices.Contains(keysWithoutNull, path) {
		s.Types = slices.DeleteFunc(s.Types, func(name string) bool { return name == "null" })
	}
}

// addShortForms adds the keys and forms that the parser rewrites before it decodes a spec.
func addShortForms(keys map[string]*jsonschema.Schema) {
	keys["files"].Items.Properties["source"] = anyScalar()
	keys["env_file"] = anyScalar()
	for _, key := range []string{"env_file", "depends_on"} {
		allowTypes(keys[key], "array")
		keys[key].Items = anyScalar()
	}
	allowTypes(keys["jobs"].AdditionalProperties.Properties["command"], "string", "number", "boolean")
	allowTypes(keys["networks"].Items, "string", "number", "boolean")
	ulimit := keys["ulimits"].AdditionalProperties
	allowTypes(ulimit, "integer")
	allowStrings(ulimit, numberPattern, "a number, or soft and hard")
}

// mappingOf returns the schema of a mapping that has no other keys than these.
func mappingOf(keys map[string]*jsonschema.Schema) *jsonschema.Schema {
	return &jsonschema.Schema{
		Types:                []string{"object", "null"},
		Properties:           keys,
		AdditionalProperties: &jsonschema.Schema{Not: &jsonschema.Schema{}},
	}
}

// allowTypes adds to the types that s accepts.
func allowTypes(s *jsonschema.Schema, types ...string) {
	if s.Type != "" {
		s.Types = []string{s.Type}
		s.Type = ""
	}
	s.Types = slices.Concat(s.Types, types) // clones of a schema share the slice
}

func joinPath(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }
