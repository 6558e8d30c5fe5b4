package specfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

// This is the file that `make up` applies.
func TestShippedSpecIsRead(t *testing.T) {
	b, err := os.ReadFile("../../../deploy/acts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	specs, err := Parse("acts.yaml", b)
	if err != nil || len(specs) != 1 {
		t.Fatalf("%+v, %v", specs, err)
	}
	s := specs[0]
	if s.Name != "acts" || s.Scale.Max != 10 || s.Scale.Window != appspec.Duration(2*time.Minute) || s.Env["ACTS_DATA"] != "/data" || len(s.Uncounted) != 3 {
		t.Errorf("spec = %+v, want the values of the file", s)
	}
}

func TestShippedSpecsAreSafeInPublic(t *testing.T) {
	for _, file := range []string{"acts.yaml", "users.yaml"} {
		b, err := os.ReadFile("../../../deploy/" + file)
		if err != nil {
			t.Fatal(err)
		}
		specs, err := Parse(file, b)
		if err != nil {
			t.Fatal(err)
		}

		for _, s := range specs {
			if s.Env["ACTS_ACCOUNTS"] != "true" || s.ExposeInternal || s.DebugHeaders {
				t.Errorf("%s: %+v, want accounts, and neither internal routes nor debug headers", file, s)
			}
		}
	}
}

func TestFaultsNameFileLineAndKey(t *testing.T) {
	for name, c := range map[string]struct {
		yaml string
		want []string // each fault, in order
	}{
		"an unknown key":                {"name: acts\nimage: a\nimgae: b\n", []string{`f.yaml:3: imgae: unknown key; did you mean "image"?`}},
		"a misspelled key":              {"nmae: acts\nimage: a\n", []string{`f.yaml:1: nmae: unknown key; did you mean "name"?`}},
		"Docker's ports":                {"name: acts\nimage: a\nports: [80]\n", []string{`ports[0]: expected a mapping such as {public: 8080, container: 80}, got 80; ports publishes TCP ports on every node: to serve HTTP on port 80, set container_port instead`}},
		"Docker's port mapping":         {"name: acts\nimage: a\nports: [\"80:80\"]\n", []string{`ports[0]: expected a mapping such as {public: 8080, container: 80}, got "80:80"`}},
		"Docker's replicas":             {"name: acts\nimage: a\nreplicas: 2\n", []string{`replicas: unknown key; did you mean "scale.min"?`}},
		"a misspelled Docker key":       {"name: acts\nimage: a\nenviroment: {A: b}\n", []string{`enviroment: unknown key; did you mean "env"?`}},
		"not a size":                    {"name: acts\nimage: a\nmax_body: big\n", []string{`max_body: expected an integer or a size such as 16MiB, got "big"`}},
		"a nested key":                  {"name: acts\nimage: a\nscale:\n  mx: 3\n", []string{`f.yaml:4: scale.mx: unknown key; did you mean "max"?`}},
		"no similar key":                {"name: acts\nimage: a\nhealth: {banana: 1}\n", []string{"f.yaml:3: health.banana: unknown key; valid keys are command, failures, fallback, host, ignore_after, interval, path, port, silence, start_timeout, timeout, type"}},
		"a nested key at the top level": {"name: acts\nimage: a\nmin: 3\n", []string{`f.yaml:3: min: unknown key; "min" belongs under scale:`}},
		"a top-level key in a block":    {"name: acts\nimage: a\nscale: {turn: exact}\n", []string{`f.yaml:3: scale.turn: unknown key; "turn" belongs at the top level`}},
		"a wrong value":                 {"name: acts\nimage: a\nscale:\n  min: 2\n  max: 900\n", []string{"f.yaml:5: scale.max: expected 1 to 500, got 900"}},
		"two faults":                    {"name: Acts\nimage: a\nturn: fair\n", []string{`f.yaml:1: name: expected a lower-case letter`, `f.yaml:3: turn: expected "leased" or "exact", got "fair"`}},
		"a wrong type":                  {"name: acts\nimage: a\nscale: {min: many}\n", []string{`f.yaml:3: scale.min: expected an integer, got "many"`}},
		"a fraction":                    {"name: acts\nimage: a\nscale: {min: 2.5}\n", []string{"f.yaml:3: scale.min: expected an integer, got 2.5"}},
		"a wrong duration":              {"name: acts\nimage: a\ntimeout: soon\n", []string{`f.yaml:3: timeout: expected a duration such as 2m, 30s or 750ms, got "soon"`}},
		"no unit":                       {"name: acts\nimage: a\ntimeout: 30\n", []string{"f.yaml:3: timeout: expected a duration such as 2m, 30s or 750ms, got 30"}},
		"not a boolean":                 {"name: acts\nimage: a\nexpose_internal: 3\n", []string{"f.yaml:3: expose_internal: expected true or false, got 3"}},
		"not a number":                  {"name: acts\nimage: a\nresources: {cpus: all}\n", []string{`f.yaml:3: resources.cpus: expected a number, got "all"`}},
		"an octal number":               {"name: acts\nimage: a\ncontainer_port: 0777\nport_base: \"08000\"\n", []string{"f.yaml:3: container_port: expected a number without a leading 0, got 0777", "f.yaml:4: port_base: expected a number without a leading 0, got 08000"}},
		"an empty item":                 {"name: acts\nimage: a\ncommand:\n  - --prefix\n  -\n  - --verbose\nroutes: [~]\n", []string{`f.yaml:5: command[1]: empty list item: write "" for an empty string`, "f.yaml:7: routes[0]: empty list item"}},
		"quoted non-integers":           {"name: acts\nimage: a\nscale: {min: \"2 3\", max: \"3.5\"}\n", []string{`scale.min: expected an integer, got "2 3"`, `scale.max: expected an integer, got 3.5`}},
		"a zero": {"name: acts\nimage: a\nscale: {min: 0}\ndrain: 0s\ncommand: []\n", []string{
			"f.yaml:3: scale.min: 0 is not allowed: use another value, or omit the key to get the default (1)", `f.yaml:4: drain: "0s" is not allowed: use another value, or omit the key to get the default (30s)`}},
		"no mapping": {"- a\n- b\n", []string{"f.yaml:1: service: expected a mapping, got a list; " +
			"valid keys are alert, aliases, allow, allow_setuid, basic_auth, before,"}},
		"a value for a group":  {"name: acts\nimage: a\nscale: 3\n", []string{"f.yaml:3: scale: expected a mapping, got 3; valid keys are cooldown, count, cpu, in_flight, max, min"}},
		"a value for a list":   {"name: acts\nimage: a\ncommand: run\nenv: [A]\n", []string{`f.yaml:3: command: expected a list such as [first, second], got "run"`, "f.yaml:4: env: expected a mapping such as {KEY: value}, got a list"}},
		"in a list":            {"name: acts\nimage: a\nvolumes:\n  - name: x\n    target: y\n", []string{`f.yaml:5: volumes[0].target: expected an absolute path such as /data, got "y"`}},
		"nothing":              {"", []string{"f.yaml: the file defines no service"}},
		"only a separator":     {"---\n", []string{"f.yaml: the file defines no service"}},
		"no name":              {"image: a\n", []string{`f.yaml:1: name: expected a lower-case letter`}},
		"broken":               {"name: [", []string{"f.yaml:1: invalid YAML: did not find"}},
		"tabs":                 {"name: a\nscale:\n\tmin: 1\n", []string{"f.yaml:3: this line is indented with a tab"}},
		"a no-break space":     {"name:\u00a0a\nimage: a\n", []string{"f.yaml:1: this line has a no-break space"}},
		"a no-break indent":    {"name: a\nimage: a\nscale:\n\u00a0\u00a0min: 1\n", []string{"f.yaml:4: this line has a no-break space", "unknown key"}},
		"a code fence":         {"\ufeff```yaml\r\nname: a\r\nimage: a\r\n```\r\n", []string{"f.yaml:1: this line is a Markdown code fence"}},
		"an unquoted ::1":      {"name: a\nimage: a\nallow: [10.0.0.1, ::1]\n", []string{`f.yaml:3: YAML needs quotes around an address that begins with a colon: write "::1"`}},
		"a tab in UTF-16":      {"\xff\xfea\x00:\x00\n\x00\t\x00b\x00", []string{"f.yaml:2: this line is indented with a tab"}},
		"a duplicate service":  {"name: a\nimage: a\n---\nname: a\nimage: b\n", []string{`f.yaml:4: name: duplicate service "a", first defined in the document at line 1`}},
		"an alias":             {"name: acts\nimage: &a x\nuser: *a\n", []string{"f.yaml:3: user: YAML aliases such as *a"}},
		"an alias for a key":   {"name: acts\nimage: &image x\n*image : y\n", []string{"f.yaml:3: *image: expected a plain key"}},
		"an alias in a map":    {"name: acts\nimage: &a x\nenv: {A: *a}\n", []string{"f.yaml:3: env.A: YAML aliases such as *a"}},
		"a merge":              {"name: acts\nimage: a\nscale: {<<: {min: 2}}\n", []string{"f.yaml:3: scale.<<: expected a plain key"}},
		"a scheme and a path":  {"name: acts\nimage: a\nhosts:\n  - shop.example\n  - HTTP://Shop.example/x\n", []string{`f.yaml:5: hosts[1]: expected only the name Shop.example, got "HTTP://Shop.example/x"; put paths under routes`}},
		"one host twice":       {"name: acts\nimage: a\nhosts: [bücher.example, XN--bcher-KVA.example.]\n", []string{`f.yaml:3: hosts[1]: "xn--bcher-kva.example" duplicates hosts[0]`}},
		"an unquoted wildcard": {"name: acts\nimage: a\nhosts: [a.example, *.a.example]\n", []string{`f.yaml:3: invalid YAML: did not find expected alphabetic or numeric character; quote a value that begins with * or &: "*.example.com"`}},
		"host for hosts":       {"name: acts\nimage: a\nhost: a.example\n", []string{`f.yaml:3: host: unknown key; did you mean "hosts"? "host" belongs under health:`}},
		"a duplicate key":      {"name: acts\nimage: a\nimage: b\n", []string{"f.yaml:3: image: duplicate key, first set on line 2"}},
		"a long strange key":   {"name: acts\nimage: a\n\"\\e[31m" + strings.Repeat("x", 99) + "\": b\n", []string{`f.yaml:3: "\x1b[31mxxx`}},
		"of every kind, over two documents": {
			"name: acts\nimgae: b\nimage: a\nturn: fair\nscale: {min: many, max: 900}\n---\nimage: [x]\nname: B\ncolour: red\n",
			[]string{
				`f.yaml:2: imgae: unknown`, `f.yaml:4: turn: expected "leased"`, `f.yaml:5: scale.min: expected an integer, got "many"`, "f.yaml:5: scale.max: expected 1 to 500, got 900",
				"f.yaml:7: image: expected a string, got a list", "f.yaml:8: name: expected", "f.yaml:9: colour: unknown",
			},
		},
	} {
		_, err := Parse("f.yaml", []byte(c.yaml))
		var faults Error
		if !errors.As(err, &faults) || len(faults) != len(c.want) {
			t.Errorf("%s: %v, want %d faults", name, err, len(c.want))
			continue
		}
		for i, want := range c.want {
			if !strings.Contains(faults[i].String(), want) {
				t.Errorf("%s: %q, want %q", name, faults[i], want)
			}
		}
	}
}

// Empty documents are skipped.
func TestSeveralServices(t *testing.T) {
	specs, err := Parse("f.yaml", []byte("# two\n---\nname: a\nimage: x\nscale:\n---\n---\nname: b\nimage: y\nuser: 1000\nenv: {PORT: 80, EMPTY: }\ndrain: 1ms\n---\n"))
	if err != nil || len(specs) != 2 {
		t.Fatalf("%+v, %v", specs, err)
	}
	a, b := specs[0], specs[1]
	if a.Name != "a" || a.Scale.Max != 10 || b.Name != "b" || b.User != "1000" || b.Env["PORT"] != "80" || b.Drain != appspec.Duration(time.Millisecond) {
		t.Errorf("%+v\n%+v", a, b)
	}
}

// Strings stay exactly as they are written.
func TestUnambiguousValuesAreCoerced(t *testing.T) {
	typed := `name: a
image: x
turn: LEASED
scale: {min: "3", max: 5.0}
container_port: ' 80 '
resources: {cpus: "0.5", memory_mib: 1GiB}
max_body: 32 mib
expose_internal: "True"
timeout: 30 S
drain: 1M 30s
env: {PORT: 0777, MODE: LEASED, WAIT: 30 S, YES: yes, HALF: "0.50", DAY: 2026-12-21, BIG: 1_000, OFF: Off}
command: ["", 0777, --Verbose]
`
	specs, err := Parse("f.yaml", []byte(typed))
	if err != nil {
		t.Fatal(err)
	}
	s := specs[0]
	if s.Turn != "leased" || s.Scale.Min != 3 || s.Scale.Max != 5 || s.ContainerPort != 80 || s.Resources.CPUs != 0.5 || s.Resources.MemoryMiB != 1024 || s.MaxBody != 32<<20 || !s.ExposeInternal ||
		s.Timeout != appspec.Duration(30*time.Second) || s.Drain != appspec.Duration(90*time.Second) {
		t.Errorf("spec = %+v, want every value coerced", s)
	}
	if want := map[string]string{"PORT": "0777", "MODE": "LEASED", "WAIT": "30 S", "YES": "yes", "HALF": "0.50", "DAY": "2026-12-21", "BIG": "1_000", "OFF": "Off"}; !maps.Equal(s.Env, want) {
		t.Errorf("env %q", s.Env)
	}
	if !slices.Equal(s.Command, []string{"", "0777", "--Verbose"}) {
		t.Errorf("command %q", s.Command)
	}
}

func TestProtocolSpellingsAreNormalized(t *testing.T) {
	for typed, want := range map[string]appspec.Spec{
		"":               {},
		"routes: []":     {Private: true},
		"private: yes":   {Private: true},
		"protocol: HTTP": {},
		"protocol: gRPC": {Protocol: appspec.HTTP2},
		"protocol: h2c":  {Protocol: appspec.HTTP2},
		"protocol: TCP":  {Protocol: appspec.TCP},
		"protocol: tcp\nroutes: []\npublic_port: '1883'": {Protocol: appspec.TCP, PublicPort: 1883},
	} {
		specs, err := Parse("f.yaml", []byte("name: a\nimage: x\n"+typed+"\nlabels: {turn: LEFT, type: Big}\n"))
		if err != nil {
			t.Errorf("%s: %v", typed, err)
			continue
		}
		s := specs[0]
		if s.Private != want.Private || s.Protocol != want.Protocol || s.PublicPort != want.PublicPort || s.Public() != (len(s.Routes) == 1) || s.Labels["turn"] != "LEFT" || s.Labels["type"] != "Big" {
			t.Errorf("%s: %+v", typed, s)
		}
	}
}

// Neither the spelling of a host nor a BOM or CRLF line endings matter.
func TestHostsAreNormalized(t *testing.T) {
	for typed, want := range map[string]string{
		"[shop.example, '*.shop.example']":           "shop.example *.shop.example",
		"[Shop.EXAMPLE., ' *.shop.example ']":        "shop.example *.shop.example",
		"\r\n  - \"shop.example\"\r\n  - localhost":  "shop.example localhost",
		"[bücher.example, '*.BU\u0308CHER.example']": "xn--bcher-kva.example *.xn--bcher-kva.example",
		"[straße.example, 例え。テスト, 10.0.0.1]":         "xn--strae-oqa.example xn--r8jz45g.xn--zckzah 10.0.0.1",
		"[]": "",
	} {
		specs, err := Parse("f.yaml", []byte("\ufeffname: shop\r\nimage: x\r\nhosts: "+typed+"\r\n"))
		if err != nil || strings.Join(specs[0].Hosts, " ") != want {
			t.Errorf("%s: %+v, %v", typed, specs, err)
			continue
		}
		if again := normalizeHosts(specs[0]); !slices.Equal(again.Hosts, specs[0].Hosts) {
			t.Errorf("%s: normalizing again gives %v, want %v", typed, again.Hosts, specs[0].Hosts)
		}
	}
}

// An accepted spec is valid and unchanged by the server's normalization. Every fault has a line and
// a text.
func FuzzParse(f *testing.F) {
	f.Add([]byte("name: acts\nimage: a\n"))
	f.Add([]byte("name: acts\nimage: a\nvolumes: [{name: x, target: /y}]\n---\nscale: {min: 1}"))
	f.Add([]byte("name: acts\nimage: &a a\nenv: {A: *a, <<: {b: c}}\nroutes: []\ntimeout: 0s\nscale: {min: 2.5, max: !!binary AA==}\n? [x]\n: y"))
	f.Add([]byte("name: acts\nimage: a\nuncounted: []\nread_only: false\nlabels: {A: ''}\nhealth: {type: none}\nroutes: []\n---\nname: db\nimage: a\nprotocol: TCP\npublic_port: 5432\nsecret_env: {A: \"b\\nc\"}"))
	f.Add([]byte("name: acts\nimage: a\nhosts: [Shop.Example., '*.bücher.example', ' a。b ', 1.2, http://x/y]"))
	f.Add([]byte("name: a\nimage: x\nfiles: [{target: /a, content: ''}, {target: /b, content: /w==, encoding: base64, secret: yes}, {target: /c, content: \"\\ufeffx\\r\\n\\u2028\"}]\nenv_file: none"))
	f.Add([]byte("name: a\nimage: x\nfiles: [{target: /a, content: ''}, {target: /c, content: \"\\ufeffx\\r\\n \\n\", executable: true}]"))
	f.Fuzz(func(t *testing.T, b []byte) {
		specs, err := Parse("f.yaml", b)
		var faults Error
		if err != nil && (!errors.As(err, &faults) || len(faults) == 0) {
			t.Fatalf("%q: %v names no fault", b, err)
		}
		for _, x := range faults {
			if x.Line < 0 || x.Line > bytes.Count(b, []byte("\n"))+bytes.Count(b, []byte("\r"))+bytes.Count(b, []byte("\u2028"))+bytes.Count(b, []byte("\u2029"))+bytes.Count(b, []byte("\u0085"))+1 || x.Text == "" {
				t.Errorf("%q: fault %+v", b, x)
			}
		}
		for _, s := range specs {
			if err := s.Validate(); err != nil {
				t.Errorf("%q was accepted: %v", b, err)
			}
			sent, err := json.Marshal(s)
			if err != nil {
				t.Fatal(err)
			}
			var back appspec.Spec
			if err := json.Unmarshal(sent, &back); err != nil {
				t.Fatalf("%q: %v", b, err)
			}
			if text, err := Marshal(s); err != nil {
				t.Errorf("%q cannot be marshaled: %v\n%s", b, err, text)
			}
			if got, err := json.Marshal(normalizeHosts(back.WithDefaults())); err != nil || !bytes.Equal(got, sent) {
				t.Errorf("%q: the server normalizes it to %s, want %s; %v", b, got, sent, err)
			}
		}
	})
}
