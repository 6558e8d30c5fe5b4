package schema

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"
	validator "github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/cmd/orchctl/compose"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// compile loads the command's output into another library than the one that generated it.
func compile(t *testing.T, args ...string) *validator.Schema {
	t.Helper()
	var out bytes.Buffer
	cmd := Command()
	cmd.SetOut(&out)
	must(t, cmd.RunE(cmd, args))
	document, err := validator.UnmarshalJSON(&out)
	must(t, err)
	compiler := validator.NewCompiler()
	must(t, compiler.AddResource("schema.json", document))
	s, err := compiler.Compile("schema.json")
	must(t, err)
	return s
}

func validate(t *testing.T, s *validator.Schema, text string) error {
	t.Helper()
	var document any
	must(t, yaml.Unmarshal([]byte(text), &document))
	return s.Validate(document)
}

// sampleValues are tried for every key.
var sampleValues = []string{
	"null", `""`, "[]", "{}", "[a]", "[1]", "{a: b}", "a", "/a", "0", "1", "-1", "2048", "2.0", "0.5", `"2"`, `" 2.0 "`,
	`"0x10"`, `"1_000"`, `"5e-1"`, "true", `"False"`, "yes", "off", "30s", "1m30s", "30 S", "1.5h", "750ms", "7d",
	"64MiB", "1 gib", "64m", "Unlimited", "5%", "0640", "TCP", "grpc", "h2c", "http2", "none", "image", "Always", "never",
	"exact", "all", "stop", "stop-first", "required", "node", "replica", "begin", "healthy:optional", "on-failure",
	"tcp", "always",
}

// undocumentedChoiceRE matches the samples that the parser takes for a choice, although the manual has none of them.
var undocumentedChoiceRE = regexp.MustCompile(`: (""|TCP|Always)[]}]|protocol: (h2c|grpc)`)

// siblings are the keys without which the parser rejects a mapping, whatever its other values are.
var siblings = map[string][]string{
	"":           {"name: web", "image: web"},
	"files":      {"target: /f", "content: YQ=="},
	"jobs":       {"schedule: '@daily'", "command: [a]"},
	"mounts":     {"source: /m", "target: /m"},
	"ports":      {"public: 81", "container: 81"},
	"rate_limit": {"requests: 1"},
	"ulimits":    {"soft: 1", "hard: 4096"},
	"volumes":    {"name: data", "target: /data"},
}

// templates returns a YAML value for s and for each place below it, with %s at that place.
func templates(s *jsonschema.Schema, path string) []string {
	all := []string{"%s"}
	wrap := func(inner *jsonschema.Schema, path, before, after string) {
		for _, template := range templates(inner, path) {
			all = append(all, before+template+after)
		}
	}
	if s.Items != nil {
		wrap(s.Items, path, "[", "]")
	}
	if s.Properties == nil && s.AdditionalProperties != nil {
		wrap(s.AdditionalProperties, path, "{nofile: ", "}") // a name that ulimits takes too
	}
	for key, value := range s.Properties {
		before := "{"
		for _, sibling := range siblings[path] {
			if !strings.HasPrefix(sibling, key+":") {
				before += sibling + ", "
			}
		}
		wrap(value, joinPath(path, key), before+key+": ", "}")
	}
	return all
}

func TestSpecSchemaAcceptsWhatTheParserDoes(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("a", []byte("A=1\n"), 0o600))
	generated, err := specSchema()
	must(t, err)
	s := compile(t, "spec")
	specs := []string{"{name: web, image: web, env_file: a, files: [{source: a, target: /a}]}"}
	for _, template := range templates(generated, "") {
		for _, value := range sampleValues {
			specs = append(specs, fmt.Sprintf(template, value))
		}
	}
	accepted := 0
	for _, spec := range specs {
		if _, err := specfile.Parse("web.yaml", []byte(spec)); err != nil {
			if strings.Contains(err.Error(), "has no value") && validate(t, s, spec) == nil {
				t.Errorf("%s was accepted, but the parser says: %v", spec, err)
			}
			continue
		}
		accepted++
		err := validate(t, s, spec)
		if err == nil {
			continue
		}
		if !undocumentedChoiceRE.MatchString(spec) || !strings.Contains(err.Error(), "must be one of") {
			t.Errorf("%s: %v", spec, err)
		}
	}
	t.Logf("the parser accepts %d of %d specs", accepted, len(specs))
	if accepted < 1000 {
		t.Error("too few specs were compared")
	}
}

func TestSpecSchemaRejectsMistakes(t *testing.T) {
	s := compile(t) // the default
	for keys, want := range map[string]string{
		"hostz: [a.test]":                 "hostz",
		"health: {pth: /}":                "pth",
		"jobs: {a: {shedule: x}}":         "shedule",
		"volumes: [{backup: {evry: 1h}}]": "evry",
		"ulimits: {nofile: {sotf: 1}}":    "sotf",
		"env_set: {}":                     "env_set",
		"hosts: a.test":                   "/hosts",
		"protocol: udp":                   "/protocol",
		"volumes: [{scope: Node}]":        "/scope",
		"volumes: [{backup: null}]":       "/backup",
		"allow:":                          "/allow",
		"basic_auth:":                     "/basic_auth",
		"rate_limit:":                     "/rate_limit",
		"timeout: 30":                     "/timeout",
		"timeout: soon":                   "/timeout",
		"max_body: 16MB":                  "/max_body",
		"sticky: maybe":                   "/sticky",
		"scale: {min: '${N}'}":            "/scale/min",
	} {
		err := validate(t, s, "name: web\nimage: web\n"+keys)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want one about %s", keys, err, want)
		}
	}
	if validate(t, s, "name: web") == nil {
		t.Error("a spec without an image was accepted")
	}
}

func TestComposeSchemaAgreesWithTheParser(t *testing.T) {
	t.Chdir(t.TempDir())
	s := compile(t, "compose")
	env := map[string]string{"N": "2", "OFF": "false"}
	for _, place := range []struct {
		template       string
		valid, invalid []string
	}{{
		"services: {a: {image: x, x-orch: %s}}",
		[]string{"null", "{rollout: {order: start-first}}", "{scale: {min: $N}, sticky: '${OFF}', timeout: '${N}m'}",
			"{protocol: '${P:-http}', max_body: '${N}MiB', ulimits: {nofile: $N}}"},
		[]string{"{hostz: []}", "{scale: {mni: 1}}", "{scale: {min: two}}", "{backup: {}}", "{hosts: $N}",
			"{allow: null}", "{basic_auth: null}", "{rate_limit: null}"},
	}, {
		"services: {a: {image: x, volumes: ['data:/d']}}\nvolumes: {data: {x-orch: %s}}",
		[]string{"{scope: '${S:-node}'}", "{backup: false, restore_after: false}", "{backup: $OFF}",
			"{backup: {keep: 7, service: a, dump: [a]}}", "{backup: {}, if_lost: restore, restore_after: 5m}"},
		[]string{"{scop: node}", "{scope: nod}", "{backup: true}", "{backup: {evry: 1h}}", "{as: copy}",
			"{scope: Node}", "{backup: null}"},
	}, {
		"services: {a: {image: x, volumes: [{type: bind, source: ./d, target: /d, x-orch: %s}]}}",
		[]string{"{as: volume, backup: {every: '${N}h', service: a}}", "{backup: false}"},
		[]string{"{az: copy}", "{as: link}", "{backup: {evry: 1h}}", "{scope: node}", "{as: Volume}", "{backup: null}"},
	}, {
		"services: {a: {image: x}}\nx-orch: %s",
		[]string{"{backup: {keep: 30d}}", "{backup: false}"},
		[]string{"{backup: {evry: 1h}}", "{backup: {dump: [a]}}", "{backup: null}"},
	}, {
		"x-orch: &shared %s\nservices: {a: {image: x, x-orch: {<<: *shared}}}",
		[]string{"{scale: {min: 2}}"},
		[]string{"{scale: {mni: 2}}"},
	}, {
		"services: {a: {image: x, %s}, b: {image: x}}",
		[]string{"pull_policy: '${P}always'", "scale: $N", "volumes: [{type: '${T:-tmpfs}', target: /t}]", "x-other: 1",
			"depends_on: {b: {condition: service_started, required: $OFF}}"},
		[]string{"portz: []", "hosts: [a.test]"},
	}} {
		for i, value := range append(place.valid, place.invalid...) {
			want := i < len(place.valid)
			text := "name: shop\n" + fmt.Sprintf(place.template, value)
			_, parseErr := compose.Read(t.Context(), "compose.yaml", []byte(text), env)
			schemaErr := validate(t, s, text)
			if (parseErr == nil) != want || (schemaErr == nil) != want {
				t.Errorf("%s\nparser: %v\nschema: %v\nwant valid = %v", text, parseErr, schemaErr, want)
			}
		}
	}
}
