package schema

import (
	"reflect"
	"strings"
	"unicode"

	"github.com/google/jsonschema-go/jsonschema"

	"orch/fsm/appspec"
)

// The patterns use only the syntax that Go and JavaScript share.
const (
	numberPattern   = `[-+]?([0-9.][0-9_.]*([eE][-+]?[0-9]+)?|0[xXoObB][0-9a-fA-F_]+)`
	sizePattern     = `[0-9]+ ?[kKmMgG][iI][bB]`
	durationPattern = `[-+]?(0|([0-9.][0-9. ]*([nNuUµμmM]?[sS]|[mMhHdD]) *)+)`
)

// choices are the keys with a fixed set of values.
var choices = map[string][]string{
	"depends_on": {
		appspec.ConditionStarted, appspec.ConditionStarted + appspec.OptionalSuffix,
		appspec.ConditionHealthy, appspec.ConditionHealthy + appspec.OptionalSuffix,
		appspec.ConditionCompleted, appspec.ConditionCompleted + appspec.OptionalSuffix,
	},
	"certificates.reload": appspec.ReloadSignals,

	"files.encoding":  {appspec.Base64},
	"health.fallback": {appspec.HealthHTTP, appspec.HealthGRPC, appspec.HealthTCP, appspec.HealthNone},
	"health.type":     {appspec.HealthHTTP, appspec.HealthGRPC, appspec.HealthTCP, appspec.HealthCommand, appspec.HealthImage, appspec.HealthNone},
	"protocol":        {appspec.HTTP, appspec.HTTP2, appspec.TCP},
	"pull":            {appspec.PullMissing, appspec.PullAlways, appspec.PullNever},
	"rollout.order":   {appspec.StopFirst, appspec.StartFirst},
	"scale.count":     {appspec.AllRequests},
	"turn":            {"leased", "exact"},

	"volumes.backup.checkpoint": {appspec.CheckpointAuto, appspec.CheckpointRequired, appspec.CheckpointOff},
	"volumes.backup.quiesce":    {appspec.QuiescePause, appspec.QuiesceStop},
	"volumes.if_lost":           {appspec.IfLostWait, appspec.IfLostBegin, appspec.IfLostRestore},
	"volumes.scope":             {appspec.ScopeCluster, appspec.ScopeReplica, appspec.ScopeNode},
}

// scalarSchema returns the schema of a value that is neither a list nor a mapping. Each may be quoted.
func scalarSchema(t reflect.Type, path string) *jsonschema.Schema {
	limitPattern := numberPattern + "|" + anyCase("unlimited")
	switch {
	case choices[path] != nil:
		return choiceOf(choices[path]...)
	case path == "max_body", path == "resources.memory_mib", path == "resources.swap_mib":
		return typeOrString("integer", limitPattern+"|"+sizePattern, "an integer, a size such as 16MiB, or unlimited")
	case path == "resources.cpus":
		return typeOrString("number", limitPattern, "a number or unlimited")
	case t == reflect.TypeFor[appspec.Duration]():
		s := typeOrString("integer", durationPattern, "a duration such as 2m, 30s or 750ms")
		s.AnyOf = []*jsonschema.Schema{{Types: []string{"string", "null"}}, {Enum: []any{0}}} // only 0 needs no unit
		return s
	case t.Kind() == reflect.Bool:
		return typeOrString("boolean", anyCase("true|false|yes|no|on|off|y|n|null|~|"), "true or false")
	case t.Kind() == reflect.Int, t.Kind() == reflect.Int64:
		return typeOrString("integer", numberPattern, "an integer")
	}

	return anyScalar()
}

// anyScalar is the schema of a string, which needs no quotes even if it looks like a number.
func anyScalar() *jsonschema.Schema {
	return &jsonschema.Schema{Types: []string{"string", "number", "boolean", "null"}}
}

// choiceOf accepts exactly these values, and null for the default.
func choiceOf(values ...string) *jsonschema.Schema {
	s := &jsonschema.Schema{}
	for _, value := range values {
		s.Enum = append(s.Enum, value)
	}
	s.Enum = append(s.Enum, nil)
	return s
}

func typeOrString(jsonType, pattern, expected string) *jsonschema.Schema {
	s := &jsonschema.Schema{Types: []string{jsonType, "null"}}
	allowStrings(s, pattern, expected)
	return s
}

// allowStrings makes s accept the strings that match a pattern. For others, editors show what was expected.
func allowStrings(s *jsonschema.Schema, pattern, expected string) {
	allowTypes(s, "string")
	s.Pattern = `^\s*(` + pattern + `)\s*$`
	s.Extra = map[string]any{"patternErrorMessage": "Expected " + expected + "."}
}

// anyCase makes a pattern of lower-case words ignore case, for which JSON Schema has no flag.
func anyCase(words string) string {
	var pattern strings.Builder
	for _, r := range words {
		if unicode.IsLower(r) {
			pattern.WriteString("[" + string(r) + string(unicode.ToUpper(r)) + "]")
		} else {
			pattern.WriteRune(r)
		}
	}
	return pattern.String()
}
