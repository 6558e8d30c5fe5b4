package compose

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

// writeProject writes files to a new directory and returns the path of compose.yaml in it.
func writeProject(t testing.TB, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700), os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "compose.yaml")
}

func readProject(t *testing.T, file string) Project {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p, err := Read(t.Context(), file, content, nil)
	if err != nil || !IsComposeFile(content) {
		t.Fatalf("%s: recognized as Compose = %v, error = %v", file, IsComposeFile(content), err)
	}
	return p
}

func findSpec(t *testing.T, p Project, name string) appspec.Spec {
	t.Helper()
	i := slices.IndexFunc(p.Specs, func(s appspec.Spec) bool { return s.Name == name })
	if i < 0 {
		t.Fatalf("no service %s in %v", name, p.Chosen)
	}
	return p.Specs[i]
}

// The project has a web server in front of an application, a worker, a database and a cache. It
// uses variables, an anchor, an env_file and a mounted configuration file.
func TestTypicalWebApplication(t *testing.T) {
	p := readProject(t, "testdata/shop/compose.yaml")
	want := []string{
		"cache: private, reachable by name",
		"db: private, reachable by name",
		"app: private, reachable by name",
		"proxy: on ports 80, 443 of every node, reachable by name",
		"worker: private, reachable by name",
	}
	if !slices.Equal(p.Chosen, want) {
		t.Errorf("exposure = %q", p.Chosen)
	}
	proxy, app, db, worker := findSpec(t, p, "proxy"), findSpec(t, p, "app"), findSpec(t, p, "db"), findSpec(t, p, "worker")
	if !proxy.Public() || proxy.ContainerPort != 80 || !proxy.Writable() || !slices.Equal(proxy.Capabilities, []string{appspec.AllCapabilities}) ||
		len(proxy.Files) != 1 || proxy.Files[0].Target != "/etc/nginx/conf.d/default.conf" || !strings.Contains(proxy.Files[0].Content, "proxy_pass http://app:5000") {
		t.Errorf("proxy: %+v", proxy)
	}
	if app.Image != "registry.example/shop:7" || app.SecretEnv["DATABASE_URL"] != "postgres://shop:s3cret@db:5432/shop" || app.SecretEnv["SECRET_KEY"] != "abc" || app.Env["DEBUG"] != "0" ||
		app.Scale.Min != 2 || app.Scale.Max != 2 || app.Resources.MemoryMiB != 512 || app.Resources.CPUs != 0.5 || !app.Private || app.HealthType() != appspec.HealthTCP {
		t.Errorf("app: %+v", app)
	}
	if db.Protocol != appspec.TCP || db.PublicPort != 0 || !slices.Equal(db.Health.Command, []string{"/bin/sh", "-c", "pg_isready -U shop"}) || db.Health.Failures != 5 ||
		!slices.Equal(db.Volumes, []appspec.Volume{{Name: "pg-data", Target: "/var/lib/postgresql/data"}}) {
		t.Errorf("db: %+v", db)
	}
	if worker.HealthType() != appspec.HealthNone || !slices.Equal(worker.Command, []string{"celery", "-A", "shop", "worker", "--loglevel", "info"}) {
		t.Errorf("worker: %+v", worker)
	}
}

// A file has the same meaning in any encoding and YAML style.
func TestEncodingAndStyleDoNotMatter(t *testing.T) {
	const text = "services:\n  web:\n    image: \"nginx\"\n    ports:\n      - \"8080:80\"\n"
	wide := []byte{0xff, 0xfe}
	for _, c := range text {
		wide = append(wide, byte(c), 0)
	}
	want := readProject(t, writeProject(t, map[string]string{"compose.yaml": text}))
	for name, saved := range map[string]string{
		"BOM and CRLF": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), "UTF-16": string(wide),
		"an old version": "version: '2'\n" + text,
		"the long form":  "services:\n  web:\n    image: nginx\n    ports:\n    - {target: 80, published: '8080', protocol: tcp, mode: host}\n",
		"flow":           "{services: {web: {image: nginx, ports: [8080:80]}}}",
	} {
		got := readProject(t, writeProject(t, map[string]string{"compose.yaml": saved}))
		if !reflect.DeepEqual(got.Specs, want.Specs) || !slices.Equal(got.Chosen, want.Chosen) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	for name, content := range map[string]string{"tabs": "services:\n\tweb:\n", "Latin-1": "services:\n  caf\xe9: {}\n", "a native spec": "name: web\nimage: nginx\n", "empty": "", "a list": "- services"} {
		if IsComposeFile([]byte(content)) {
			t.Errorf("%s was recognized as a Compose file", name)
		}
	}
}

func TestReadOnlyDirectoryIsCopiedAsFiles(t *testing.T) {
	f := writeProject(t,
		map[string]string{"compose.yaml": "services: {web: {image: nginx, ports: ['80:80'], volumes: ['./conf:/etc/nginx:ro']}}\n", "conf/nginx.conf": "a", "conf/conf.d/site.conf": "b"})
	p, err := readFor(t.Context(), f, mustRead(os.ReadFile(f)), nil, Cluster{Level: appspec.ComposeLevel - 1})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, file := range findSpec(t, p, "web").Files {
		got = append(got, file.Target+"="+file.Content)
	}
	if want := []string{"/etc/nginx/conf.d/site.conf=b", "/etc/nginx/nginx.conf=a"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestExtendsIncludesProfiles also covers configs, secrets and x-orch.
func TestExtendsIncludesProfiles(t *testing.T) {
	f := writeProject(t, map[string]string{
		"compose.yaml": `
name: demo
include: [more.yaml]
services:
  web:
    extends: {file: base.yaml, service: base}
    ports: ["127.0.0.1:9000:9000"]
    configs: [{source: app, target: /etc/app.yml, mode: 0555}, inline]
    secrets: [pass, {source: tls, target: server.key}]
    x-orch:
      hosts: [shop.example.com]
      health: {path: /health}
      scale: {min: 2}
      env: {PASSWORD: mine}
      resources: {memory_mib: 64}
  dev: {image: x, profiles: [dev]}
configs: {app: {file: ./app.yml}, inline: {content: "of ${COMPOSE_PROJECT_NAME}"}}
secrets: {pass: {environment: PASS}, tls: {file: ./server.key}}
`,
		"base.yaml": `
services:
  base:
    image: shop:1
    user: "1000:1000"
    environment: [PASSWORD=x, discovery.type=single]
    read_only: true
    cap_drop: [ALL]
    cap_add: [net_bind_service]
    stop_signal: quit
    stop_grace_period: 1m30s
    tmpfs: /run
    healthcheck: {disable: true}
    entrypoint: /bin/app --x "two words"
`,
		"more.yaml": "services: {mail: {image: mailpit, ports: ['8025:8025'], x-orch: {routes: [/mail]}}}\n",
		".env":      "PASS=hunter2\n", "app.yml": "a: 1\n", "server.key": "k",
	})
	p := readProject(t, f)
	if len(p.Specs) != 2 || !slices.Equal(findSpec(t, p, "mail").Routes, []string{"/mail"}) {
		t.Errorf("services = %v, want web, and mail on /mail", p.Chosen)
	}
	yes := true
	want := appspec.Spec{
		ReadOnly: &yes, Source: appspec.SpecSource{Compose: true, Marks: appspec.SpecMarks{Compose: true}},
		Name: "web", Image: "shop:1", Env: map[string]string{"PASSWORD": "mine", "discovery.type": "single"}, User: "1000:1000",
		Entrypoint: []string{"/bin/app", "--x", "two words"}, StopSignal: "SIGQUIT", Grace: appspec.Duration(90e9), Tmpfs: []string{"/run"},
		Capabilities:  []string{"NET_BIND_SERVICE"},
		Ports:         []appspec.PublishedPort{{Public: 9000, Container: 9000, Address: appspec.LoopbackAddress}},
		ContainerPort: 9000, Hosts: []string{"shop.example.com"}, Health: appspec.Health{Path: "/health", StartTimeout: appspec.Duration(minStartTimeout)},
		Scale:     appspec.Scale{Min: 2},
		Resources: appspec.Resources{MemoryMiB: 64, CPUs: appspec.Unlimited, Pids: defaultPids}, Files: []appspec.File{
			{Target: "/etc/app.yml", Content: "a: 1\n", Executable: true, Mode: "0555"}, {Target: "/inline", Content: "of demo"},
			{Target: "/run/secrets/pass", Content: "hunter2", Secret: true},
			{Target: "/run/secrets/server.key", Content: "k", Secret: true, Mode: "0600"},
		},
		MaxBody: appspec.Unlimited, Timeout: appspec.Duration(responseTimeout), ExposeInternal: true, ImageTmp: true, AllowSetuid: true,
		TmpfsOptions: map[string]string{"/run": "rw"},
	}.WithDefaults()
	want.Restart = appspec.RestartOnFailure
	want.Source.DefaultTarget = true
	got := findSpec(t, p, "web")
	if !reflect.DeepEqual(got, want) {
		t.Errorf("web is\n%+v, want\n%+v", got, want)
	}
	t.Setenv("NOT_READ", "1") // variables come from Read's argument, not from the process
	if all, err := Read(t.Context(), f, mustRead(os.ReadFile(f)), map[string]string{"COMPOSE_PROFILES": "dev", "PASS": "other"}); err != nil || len(all.Specs) != 3 || findSpec(t, all, "web").Files[2].Content != "other" {
		t.Errorf("with a profile: %v, %v", all.Chosen, err)
	}
}

func mustRead(b []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return b
}

// This also catches the keys that a newer parser adds.
func TestEveryKeyIsConvertedOrReported(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[types.ServiceConfig]()) {
		key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		if f.Anonymous || key == "-" || strings.HasPrefix(key, "#") {
			continue
		}
		places := 0
		for _, in := range []bool{slices.Contains(supportedKeys, key), ignoredKeys[key] != "", rejectedKeys[key] != ""} {
			if in {
				places++
			}
		}
		if places != 1 {
			t.Errorf("%s is in %d of supportedKeys, ignoredKeys and rejectedKeys, want 1", key, places)
		}
	}
}

// All errors are reported at once, each with its file, line and key.
func TestErrorsNameLineAndKey(t *testing.T) {
	for definition, want := range map[string][]string{
		"image: x\n    routes: [/a]": {"4: services.web.routes: this is an orch spec key: move it under x-orch:"},
		"imgae: x\n    prots: [80]":  {`3: services.web.imgae: unknown key; did you mean "image"?`, `4: services.web.prots: unknown key; did you mean "ports"?`},
		"build: .":                   {"3: services.web.build: ", "Dockerfile does not exist"},
		"image: x\n    privileged: true\n    network_mode: host": {"4: services.web.privileged: ",
			"5: services.web.network_mode: "},
		"image: x\n    user: no/de": {`4: services.web: user: expected a user name or numeric ID`, `got "no/de"`},
		"image: x\n    volumes:\n    - .:/app\n    - ./no.conf:/etc/x": {
			"6: services.web.volumes[1]: file ", "no.conf does not exist"},
		"image: x\n    volumes: ['/var/run/docker.sock:/var/run/docker.sock']": {"4: services.web.volumes[0]: the Docker socket cannot be mounted"},
		"image: x\n    x-orch:\n      healht: {path: /x}\n      port_base: 1":  {`5: services.web: healht: unknown key; did you mean "health"?`, "6: services.web: port_base: expected 8000 to 8999, got 1"},
		"image: x\n    x-orch: 5":                   {"4: services.web.x-orch: expected a mapping of orch spec keys"},
		"image: x\n    command: ${NOPE:?is needed}": {"4: error while interpolating services.web.command: required variable NOPE is missing a value: is needed"},
		"image: x\n    ports: ['53:53/udp']":        {"4: services.web.ports[0]: the nodes publish only TCP"},
		"image: x\n    cap_add: [SYS_ADMIN]":        {"4: services.web.cap_add[0]: SYS_ADMIN is not granted"},
		"image: x\n    healthcheck: {tets: x}":      {"4: services.web.healthcheck"},
		"image: x\n    volumes: [data:/x]":          {"undefined volume data"},
	} {
		f := writeProject(t, nil)
		_, err := Read(t.Context(), f, []byte("services:\n  web:\n    "+definition+"\n"), nil)
		if _, ok := errors.AsType[specfile.Error](err); !ok {
			t.Errorf("%s: %v", definition, err)
			continue
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s:\n%v\nwant %s", definition, err, w)
			}
		}
	}
}
