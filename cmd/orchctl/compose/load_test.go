package compose

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

// readFound writes files to a new current directory, and reads them as apply does without -f.
func readFound(t *testing.T, in Input, files map[string]string) (Project, error) {
	t.Helper()
	t.Chdir(filepath.Dir(writeProject(t, files)))
	if err := in.FindFiles(); err != nil {
		return Project{}, err
	}
	return ReadFiles(t.Context(), in, func([]appspec.Spec) Cluster { return Cluster{} })
}

func mustReadFound(t *testing.T, in Input, files map[string]string) Project {
	t.Helper()
	p, err := readFound(t, in, files)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// wantFaults checks that err has exactly one fault for each prefix, in that order.
func wantFaults(t *testing.T, err error, prefixes ...string) {
	t.Helper()
	var faults specfile.Error
	errors.As(err, &faults)
	if !slices.EqualFunc(faults, prefixes, func(f specfile.Fault, prefix string) bool { return strings.HasPrefix(f.String(), prefix) }) {
		t.Errorf("faults:\n%v\nwant:\n%s", err, strings.Join(prefixes, "\n"))
	}
}

func TestFindFilesAsComposeDoes(t *testing.T) {
	for _, c := range []struct {
		files, want []string
		env         map[string]string
		dotenv      string
	}{
		{files: []string{"sub/compose.yaml", "sub/docker-compose.yml", "compose.yaml"}, want: []string{"compose.yaml"}},
		{files: []string{"docker-compose.yml", "docker-compose.override.yml"}, want: []string{"../docker-compose.yml", "../docker-compose.override.yml"}},
		{files: []string{"sub/compose.yaml", "sub/compose.override.yaml", "sub/a.yml", "sub/b.yml"}, dotenv: "COMPOSE_FILE=a.yml:b.yml", want: []string{"a.yml", "b.yml"}},
		{files: []string{"sub/a.yml", "sub/b.yml"}, dotenv: "COMPOSE_FILE=a.yml", env: map[string]string{"COMPOSE_FILE": "b.yml"}, want: []string{"b.yml"}},
	} {
		files := map[string]string{"sub/.env": c.dotenv}
		for _, name := range c.files {
			files[name] = ""
		}
		t.Chdir(filepath.Join(filepath.Dir(writeProject(t, files)), "sub"))
		in := Input{Env: c.env}
		if err := in.FindFiles(); err != nil || !slices.EqualFunc(in.Files, c.want, func(f File, name string) bool { return f.Name == name }) {
			t.Errorf("%v: files = %v, %v; want %v", c.files, in.Files, err, c.want)
		}
	}
}

func TestOverrideFileIsMerged(t *testing.T) {
	p := mustReadFound(t, Input{}, map[string]string{
		"compose.yaml":          "services:\n  web: {image: 'a:1', environment: {A: a, B: b}, labels: {old: x}, working_dir: /old}\n",
		"compose.override.yaml": "services:\n  web: {image: 'a:2', environment: {B: c}, labels: !override {new: y}, working_dir: !reset null}\n",
	})
	web := findSpec(t, p, "web")
	if web.Image != "a:2" || web.Env["A"] != "a" || web.Env["B"] != "c" || fmt.Sprint(web.Labels) != "map[new:y]" || web.WorkingDir != "" {
		t.Errorf("web = %+v, want the values of the override file", web)
	}
}

func TestProjectNameAndProfiles(t *testing.T) {
	files := map[string]string{
		"compose.yaml": "name: file\nservices: {a: {image: x}, b: {image: x, profiles: [b]}, c: {image: x, profiles: [c]}}\n",
		".env":         "COMPOSE_PROJECT_NAME=dotenv\nCOMPOSE_PROFILES=b\n", "other.env": "",
	}
	for want, in := range map[string]Input{
		"dotenv a b":  {},
		"shell a b c": {Env: map[string]string{"COMPOSE_PROJECT_NAME": "shell", "COMPOSE_PROFILES": "b,c"}},
		"flag a c":    {ProjectName: "flag", Profiles: []string{"c"}},
		"file a":      {EnvFiles: []string{"other.env"}},
	} {
		p := mustReadFound(t, in, files)
		got := p.Name
		for _, s := range p.Specs {
			got += " " + s.Name
		}
		if got != want {
			t.Errorf("%+v: project and services = %q, want %q", in, got, want)
		}
	}
}

func TestFaultsNameTheFileThatHasTheKey(t *testing.T) {
	_, err := readFound(t, Input{}, map[string]string{
		"compose.yaml":          "include: [sub/more.yaml]\nservices:\n  web:\n    extends: {file: base.yaml, service: base}\n    volumes:\n    - /a\n    - /b\n",
		"compose.override.yaml": "services:\n  web:\n    volumes:\n    - /a\n    - /var/run/docker.sock:/var/run/docker.sock\n",
		"base.yaml":             "services:\n  base:\n    image: x\n\n\n    user: no/de\n",
		"sub/more.yaml":         "services:\n  mail:\n    image: x\n    privileged: true\n",
	})
	wantFaults(t, err, "compose.override.yaml:5: services.web.volumes[2]: ", "sub/more.yaml:4: services.mail.privileged: ", "base.yaml:6: services.web: user: ")
}

func TestAllFaultsComeInOneRound(t *testing.T) {
	_, err := readFound(t, Input{}, map[string]string{"compose.yaml": `x-env: &env
  A: ${A:?set it}-${B?}
servics: {}
services:
  web:
    imgae: x
    environment: *env
    volumes:
    - ${DATA:?}:/data
    env_file:
    - a.env
    - b.env
    healthcheck:
      tets: x
      intervall: 1s
  db:
    image: x
    user: no/de
    privileged: true
    environment: *env
    env_file: a.env
    volumes:
    - data:/data
    depends_on:
    - nope
    ports:
    - abc:80
    stop_grace_period: soon
    command: echo ${
`})
	wantFaults(t, err,
		"compose.yaml:2: error while interpolating x-env.A: required variable A is missing a value: set it",
		"compose.yaml:2: error while interpolating x-env.A: required variable B",
		"compose.yaml:3: servics: unknown key",
		`compose.yaml:6: services.web.imgae: unknown key; did you mean "image"?`,
		"compose.yaml:9: error while interpolating services.web.volumes[0]: required variable DATA",
		"compose.yaml:11: services.web.env_file[0]: file ", "compose.yaml:12: services.web.env_file[1]: file ",
		"compose.yaml:14: services.web.healthcheck.tets: unknown key", "compose.yaml:15: services.web.healthcheck.intervall: unknown key",
		"compose.yaml:18: services.db: user: ", "compose.yaml:19: services.db.privileged: ",
		`compose.yaml:23: service "db" refers to undefined volume data`, `compose.yaml:25: service "db" depends on undefined service "nope"`,
		"compose.yaml:27: services.db.ports[0]: ", "compose.yaml:28: services.db.stop_grace_period: ",
		"compose.yaml:29: services.db.command: invalid variable reference")
}

func TestNotesAreGrouped(t *testing.T) {
	p := mustReadFound(t, Input{}, map[string]string{"compose.yaml": `version: "3"
services:
  a: {image: x, annotations: {a: b}, command: [$ONE, $TWO]}
  b: {image: x, annotations: {a: b}, command: [$ONE, $THREE]}
  c: {image: x, profiles: [debug]}
  d: {image: x, profiles: [test, ci]}
`})
	for _, want := range []string{
		"compose.yaml:3: variables ONE, TWO, THREE are not set: using empty strings",
		"compose.yaml:3: services.a.annotations: ignored: use labels instead (also b.annotations on line 4)",
		"compose.yaml:5: skipped, because their profiles are not selected with --profile: c (debug), d (test, ci)",
	} {
		if !slices.Contains(p.Notes, want) {
			t.Errorf("no note %q in %q", want, p.Notes)
		}
	}
}

func TestValuesFromEnvFileAreKnown(t *testing.T) {
	file := writeProject(t, map[string]string{
		".env":    "PASS=hunter2\nPASSED=through\nSHADOWED=in-file\nUNUSED=unused\n",
		"app.env": "PLAIN=plain\nDERIVED=x-${PASS}\n",
	})
	content := `services:
  web:
    image: x
    command: serve --password=${PASS} --verbose
    env_file: app.env
    environment: ["URL=db://${PASS}@db", PASSED, "OTHER=${SHADOWED}", "DEFAULT=${UNSET:-fallback}", "NAME=${COMPOSE_PROJECT_NAME}"]
`
	load := func(content string) *converter {
		in := Input{Files: []File{{file, []byte(content)}}, Env: map[string]string{"SHADOWED": "in-shell"}, ProjectName: "demo"}
		cr := &converter{file: file, input: in, faultyLines: map[int]bool{}}
		if !cr.load(t.Context()) || len(cr.errs) > 0 {
			t.Fatal(cr.errs)
		}
		return cr
	}
	cr := load(content)
	for value, want := range map[string]bool{
		"db://hunter2@db": true, "--password=hunter2": true, "through": true, "x-hunter2": true,
		"--verbose": false, "in-shell": false, "fallback": false, "plain": false, "unused": false, "demo": false, "": false,
	} {
		if got := cr.fromEnvFile(value); got != want {
			t.Errorf("fromEnvFile(%q) = %v, want %v", value, got, want)
		}
	}
	if cr := load("services: {web: {image: x, env_file: .env}}"); !cr.fromEnvFile("unused") || !cr.fromEnvFile("in-file") {
		t.Errorf("with env_file: .env, known values = %v, want all of the file", cr.variables.fromFiles)
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	clean := map[string]string{
		"compose.yaml": "name: demo\nservices:\n  web:\n    image: nginx:${TAG}\n    env_file: app.env\n",
		".env":         "TAG=1\nOTHER=2\n", "app.env": "A=é\nB=2\n",
	}
	want := mustReadFound(t, Input{}, clean)
	utf16 := func(order unicode.Endianness, mark unicode.BOMPolicy) func(string) string {
		return func(s string) string {
			return string(mustRead(unicode.UTF16(order, mark).NewEncoder().Bytes([]byte(s))))
		}
	}
	for name, save := range map[string]func(string) string{
		"BOM and CRLF": func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":           func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16LE":     utf16(unicode.LittleEndian, unicode.UseBOM), "UTF-16BE": utf16(unicode.BigEndian, unicode.UseBOM),
	} {
		saved := map[string]string{}
		for file, text := range clean {
			saved[file] = save(text)
		}
		if got, err := readFound(t, Input{}, saved); err != nil || !reflect.DeepEqual(got.Specs, want.Specs) {
			t.Errorf("%s: specs = %+v, %v; want those of the clean files", name, got.Specs, err)
		}
	}
	for _, c := range []struct{ file, text, want string }{
		{"compose.yaml", "```yaml\n" + clean["compose.yaml"] + "```\n", "compose.yaml:1: " + fenceFault},
		{"compose.yaml", "name:\u00a0demo\nservices: {}\n", "compose.yaml:1: this line has a no-break space"},
		{"compose.yaml", "services:\n  web:\n\u00a0\u00a0  image: x\n", "compose.yaml:3: this line has a no-break space"},
		{"compose.yaml", "services:\n  web:\n    image: caf\xe9\n", "compose.yaml:3: " + notUTF8Fault},
		{"compose.yaml", "services: {}\nname:\n", "compose.yaml:2: name must be a string"},
		{".env", "```\nTAG=1\n```\n", ".env:1: " + fenceFault},
		{".env", "TAG=1\nPASS=\"hunter2\nB=1\n", ".env:2: the quote"},
		{".env", "TAG=1\nmy pass is hunter2!\n", ".env:2: expected NAME=VALUE"},
		{"app.env", "# caf\xe9\nA=caf\xe9\n", "app.env:2: " + notUTF8Fault},
		{"app.env", utf16(unicode.BigEndian, unicode.IgnoreBOM)("A=1\n"), "app.env:1: " + notUTF8Fault},
		{"compose.yaml", utf16(unicode.BigEndian, unicode.IgnoreBOM)("name: a\n"), "compose.yaml:1: " + notUTF8Fault},
	} {
		files := map[string]string{"compose.yaml": clean["compose.yaml"], ".env": clean[".env"], "app.env": clean["app.env"]}
		files[c.file] = c.text
		if _, err := readFound(t, Input{}, files); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: error = %v, want %q and no value", c.text, err, c.want)
		}
	}
}

func TestSecretsAndMountedFilesKeepTheirBytes(t *testing.T) {
	for _, content := range []string{"\ufeffkey\r\n", inUTF16("key\r\n")} {
		p := mustReadFound(t, Input{}, map[string]string{
			"compose.yaml": "services:\n  web: {image: x, secrets: [s], configs: [c], volumes: ['./file:/bound:ro']}\n" +
				"secrets: {s: {file: file}}\nconfigs: {c: {file: file}}\n",
			"file": content,
		})
		files, want := findSpec(t, p, "web").Files, appspec.FileOf("", []byte(content))
		if len(files) != 3 {
			t.Fatalf("files = %+v, want a secret, a config and a bind mount", files)
		}
		for _, f := range files {
			if f.Content != want.Content || f.Encoding != want.Encoding {
				t.Errorf("content of %s = %q, want %q", f.Target, f.Content, want.Content)
			}
		}
	}
}

func TestRawEnvFileKeepsQuotesAndDollars(t *testing.T) {
	p := mustReadFound(t, Input{}, map[string]string{
		"compose.yaml": "services: {web: {image: x, env_file: [{path: raw.env, format: raw}, {path: none.env, required: false}]}}",
		"raw.env":      "# comment\nA=\"$b\"\n",
	})
	if env := findSpec(t, p, "web").Env; len(env) != 1 || env["A"] != `"$b"` {
		t.Errorf("env = %q, want A with its quotes", env)
	}
}

// FuzzReadFiles checks that any pair of files and .env gives specs or faults, and never a panic.
func FuzzReadFiles(f *testing.F) {
	file := writeProject(f, map[string]string{"Dockerfile": ""})
	envFile := filepath.Join(filepath.Dir(file), "fuzz.env")
	f.Add("services: {a: {imgae: x, ports: ['${P:?}:x'], env_file: [fuzz.env]}}", "services: {a: {ports: !override [1], build: .}}", "P=1\nQ='\n")
	f.Add("include: [{path: [compose.yaml]}]\nservices: {a: &a {extends: {service: b}, x: 1}, b: {<<: *a}}", "---\n---\nname: $A", "\xff\xfeA\x00")
	f.Add("services: {a: {build: {context: ., additional_contexts: {b: 'service:a'}, ulimits: {nofile: 1}}}}", "services: [1]", "A=${B:?}")
	f.Add("services: {a: {image: x, environment: {A: $A20}, env_file: fuzz.env}}", "{}", exponentialEnvFile())
	f.Add("name: "+strings.Repeat("$A", 20_000), "services: {a: {image: x}}", "A="+strings.Repeat("x", 100_000))
	f.Fuzz(func(t *testing.T, first, second, env string) {
		if err := os.WriteFile(envFile, []byte(env), 0o600); err != nil {
			t.Fatal(err)
		}
		in := Input{Files: []File{{file, []byte(first)}, {"second.yaml", []byte(second)}}, EnvFiles: []string{envFile}}
		p, err := ReadFiles(t.Context(), in, func([]appspec.Spec) Cluster { return Cluster{} })
		var faults specfile.Error
		if errors.As(err, &faults); (len(faults) == 0) == (len(p.Specs) == 0) {
			t.Errorf("%d specs and error %v, want either specs or faults", len(p.Specs), err)
		}
	})
}
