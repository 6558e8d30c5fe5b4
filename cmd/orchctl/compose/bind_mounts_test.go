package compose

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/runner/bundles"
	"orch/fsm/appspec"
)

type localFiles = map[string]string

// readBinds converts services, given as YAML, beside some files.
func readBinds(t *testing.T, services string, files localFiles, cluster Cluster) (Project, error) {
	t.Helper()
	file := writeProject(t, files)
	return readFor(t.Context(), file, []byte("name: p\nservices:\n  "+strings.ReplaceAll(services, "\n", "\n  ")+"\n"), nil, cluster)
}

var volumeHashRE = regexp.MustCompile(`-[0-9a-f]{6}$`)

// describeBinds lists the mounts of all services, and the imports.
func describeBinds(p Project) string {
	var out []string
	for _, s := range p.Specs {
		add := func(kind, target string, readOnly bool) {
			out = append(out, strings.TrimSuffix(fmt.Sprintf("%s %s %s ro=%v", s.Name, kind, target, readOnly), " ro=false"))
		}
		for _, v := range s.Volumes {
			add(volumeHashRE.ReplaceAllString(v.Name, ""), v.Target, v.ReadOnly)
		}
		for _, b := range s.Bundles {
			add("bundle", b.Target, !b.Writable)
		}
		for _, f := range s.Files {
			add("file", f.Target, false)
		}
		for _, m := range s.Mounts {
			add("host", m.Target, !m.Writable)
		}
	}
	for _, a := range p.Anonymous {
		out = append(out, "anonymous "+a.Volume.Target)
	}
	for _, dir := range p.Binds.Imports {
		out = append(out, "import "+dir.Name)
	}
	return strings.ReplaceAll(strings.Join(out, "; "), " ro=true", ":ro")
}

func TestWhatBindMountsBecome(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	const copiesAll = "FROM x\nWORKDIR /app\nCOPY . .\n"
	large := strings.Repeat("x", appspec.MaxFiles+1)
	for _, c := range []struct {
		services string
		files    localFiles
		want     string
	}{
		{"a: {image: x, volumes: [./db.d:/a, ./pg.data:/b, ../up:/c, ~/home:/d, './1 x:/e']}", nil, "a db-d /a; a pg-data /b; a up /c; a home /d; a v1-x /e"},
		{"a: {image: x, volumes: ['${DIR}:/a']}", localFiles{".env": "DIR=../lib"}, "a lib /a"},
		{"a: {image: x, volumes: [./d:/d]}\nb: {image: x, volumes: ['./d/:/e:ro']}", localFiles{"d/.gitkeep": "", "d/README.md": "x"}, "a d /d; b d /e:ro"},
		{"a: {image: x, volumes: [./d:/d]}\nb: {image: x, volumes: ['./d/x/y:/e:ro']}", localFiles{"d/x/y/.keep": ""}, "a d /d; a d-x-y /d/x/y; b d-x-y /e:ro"},
		{"a: {image: x, volumes: ['./none:/etc/x:ro']}", nil, "a bundle /etc/x:ro"},
		{"a: {image: x, volumes: [./c:/etc/app, './c:/x:ro']}", localFiles{"c/a.conf": large}, "a bundle /etc/app; a bundle /x:ro"},
		{"a: {image: x, volumes: [./z:/etc/bind]}", localFiles{"z/example.db": "$TTL 1"}, "a bundle /etc/bind"},
		{"a: {image: x, volumes: ['./s:/s:ro', './l:/l:ro', ./s:/w]}", localFiles{"s": "x", "l": large}, "a bundle /l:ro; a bundle /w; a file /s"},
		{"a: {image: x, volumes: ['./s:/s:ro', './l:/l:ro']}", localFiles{"s": large[:30<<10], "l": large[:40<<10]}, "a bundle /l:ro; a file /s"},
		{"a: {image: x, volumes: [./c:/etc/app]}", localFiles{"c/gravity.db": "SQLite format 3\x00"}, "a c /etc/app; import ./c"},
		{"a: {image: x, volumes: [./u:/srv/uploads, ./config:/config, ./dags:/opt/airflow/dags]}", localFiles{"u/a.jpg": "x", "config/a.yaml": "x", "dags/a.py": "x"},
			"a u /srv/uploads; a config /config; a dags /opt/airflow/dags; import ./config; import ./dags; import ./u"},
		{"a: {image: x, volumes: [{type: bind, source: ./dags, target: /dags, x-orch: {as: copy}}]}", localFiles{"dags/a.py": "x"}, "a bundle /dags"},
		{"a: {image: x, volumes: [{type: bind, source: ./c, target: /etc/c, x-orch: {as: volume}}]}", localFiles{"c/a": "x"}, "a c /etc/c; import ./c"},
		{"a: {image: x, volumes: [/srv/absent:/a, '/sys:/b:ro']}", nil, "a host /a; a host /b:ro"},

		{"a: {image: x, build: ., volumes: ['.:/app', /app/node_modules, /app/data]}\nb: {image: x, volumes: ['.:/app']}",
			localFiles{"Dockerfile": copiesAll, "main.js": "x"}, "anonymous /app/data"},
		{"a: {image: x, build: ., volumes: [./src:/app/src, ./uploads:/app/uploads, ./config:/app/config]}",
			localFiles{"Dockerfile": copiesAll, "src/a": "x", "uploads/a": "x", "config/a": "x"}, "a uploads /app/uploads; a bundle /app/config; import ./uploads"},
		{"a: {image: x, build: ., volumes: [./src:/app/src]}", localFiles{"Dockerfile": copiesAll, ".dockerignore": "src/", "src/a": "x"}, "a bundle /app/src"},
		{"a: {image: x, build: ., volumes: ['.:/app', /app/node_modules]}", localFiles{"Dockerfile": "FROM x\nCOPY package.json /app/", "package.json": "", "main.js": "x"},
			"a bundle /app; anonymous /app/node_modules"},
		{"a: {image: x, build: ., volumes: ['.:/app']}", localFiles{"Dockerfile": "FROM x\nCOPY *.js /app/", "main.js": "x"}, ""},
		{"a: {image: x, volumes: ['.:/app']}\nb: {image: y, volumes: [./pg:/pg]}", localFiles{"main.js": "x", "pg/PG_VERSION": "17"}, "a pg /app/pg; a bundle /app; b pg /pg; import ./pg"},
	} {
		p, err := readBinds(t, c.services, c.files, Cluster{})
		if got := describeBinds(p); err != nil || got != c.want {
			t.Errorf("%s:\n got %s (%v)\nwant %s", c.services, got, err, c.want)
		}
		for _, s := range p.Specs {
			for _, b := range s.Bundles {
				if bundles.Digest(p.Binds.Bundles[b.Digest]) != b.Digest {
					t.Errorf("%s: no archive for %s", c.services, b.Target)
				}
			}
			for _, v := range s.Volumes {
				if !slices.Contains(p.OwnVolumes, v.Name) {
					t.Errorf("%s: volume %s does not belong to the project", c.services, v.Name)
				}
			}
		}
	}
}

func TestCopyLeavesOutTheDirectoryOfADevCluster(t *testing.T) {
	files := localFiles{"d/app.js": "the code", "d/run/engine": "docker", "d/run/node1/ca.key": "the key"}
	p, err := readBinds(t, "a: {image: x, volumes: ['./d:/d:ro']}", files, Cluster{})
	if err != nil || len(p.Binds.Bundles) != 1 {
		t.Fatalf("got %d copies and error %v, want one copy", len(p.Binds.Bundles), err)
	}

	for _, archive := range p.Binds.Bundles {
		if !bytes.Contains(archive, []byte("the code")) || bytes.Contains(archive, []byte("the key")) {
			t.Errorf("copy = %q, want the code without the key", bytes.ReplaceAll(archive, []byte{0}, nil))
		}
	}
}

func TestRefusedBindMounts(t *testing.T) {
	for services, want := range map[string]string{
		"a: {image: x, volumes: [./nginx.conf:/x]}":                                    "nginx.conf does not exist",
		"a: {image: x, volumes: [./app.db:/app.db]}":                                   "app.db holds data",
		"a: {image: x, volumes: ['/:/host:ro']}":                                       "--allow-mount",
		"a: {image: 'traefik:3', volumes: [/var/run/docker.sock:/docker.sock]}":        "hosts: [example.com]",
		"a: {image: x, volumes: ['x:/x']}":                                             "one letter",
		"a: {image: x, volumes: ['x:/x:ro']}":                                          "one letter",
		"a: {image: x, volumes: [{type: bind, source: ./d, target: /d, x-orch: yes}]}": "expected {as: volume} or {as: copy}",
	} {
		_, err := readBinds(t, services, localFiles{"app.db": "\x00"}, Cluster{})
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), ":3: services.a.volumes[0]") {
			t.Errorf("%s: error = %v, want the line and %q", services, err, want)
		}
	}
}

func TestDirectoriesKeepTheirKind(t *testing.T) {
	const parent, child = "a: {image: x, volumes: [./d:/etc/d]}", "\nb: {image: x, volumes: [./d/sub:/sub]}"
	config := localFiles{"d/a.conf": "x"}
	for _, c := range []struct {
		first      string
		firstFiles localFiles
		then       string
		thenFiles  localFiles
		want       string
	}{
		{parent, nil, parent, config, "a d /etc/d; import ./d"},
		{parent, nil, parent, localFiles{"d": "now a file"}, "a d /etc/d"},
		{parent + child, nil, parent, nil, "a d /etc/d; a d-sub /etc/d/sub"},
		{parent, nil, parent + child, nil, "./d/sub is part of ./d, which is already a volume"},
		{parent, config, parent, localFiles{"d/.keep": ""}, "a bundle /etc/d"},
		{parent, config, parent, nil, "does not exist: restore it"},
		{"a: {image: x, volumes: ['./d:/d:ro']}", nil, "a: {image: x, volumes: ['./d:/d:ro']}", nil, "a bundle /d:ro"},
	} {
		first, err := readBinds(t, c.first, c.firstFiles, Cluster{})
		if err != nil {
			t.Fatal(err)
		}
		p, err := readBinds(t, c.then, c.thenFiles, runningCluster(first, appspec.ComposeLevel))
		if got := describeBinds(p); got != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s, then %s with %v:\n got %s (%v)\nwant %s", c.first, c.then, c.thenFiles, got, err, c.want)
		}
	}
}

func TestEarlierServicesKeepTheirMounts(t *testing.T) {
	file := writeProject(t, localFiles{"c/a.conf": "a", "f": "f"})
	content := []byte("services: {a: {image: x, volumes: ['./c:/etc/c:ro', './f:/f', 'data:/data:ro']}}\nvolumes: {data: }")
	old := Cluster{Level: appspec.ComposeLevel - 1}
	before, err := readFor(t.Context(), file, content, nil, old)
	if got, want := describeBinds(before), "a data /data; a file /etc/c/a.conf; a file /f"; err != nil || got != want {
		t.Fatalf("before the upgrade: %s (%v), want %s", got, err, want)
	}
	after, err := readFor(t.Context(), file, content, nil, runningCluster(before, old.Level))
	before.Specs[0].Source.Marks = appspec.SpecMarks{Compose: true, AllowsWorker: true} // not part of the stored spec
	if err != nil || !reflect.DeepEqual(after.Specs, before.Specs) {
		t.Errorf("after the upgrade: %s (%v), want no change", describeBinds(after), err)
	}
	added, err := readFor(t.Context(), file, content, nil, Cluster{})
	if got, want := describeBinds(added), "a data /data:ro; a bundle /etc/c:ro; a bundle /f"; err != nil || got != want {
		t.Errorf("as a new service: %s (%v), want %s", got, err, want)
	}
	if _, err := readBinds(t, "a: {image: x, volumes: [./d:/d]}", nil, old); err == nil || !strings.Contains(err.Error(), "upgrade --finish") {
		t.Errorf("a directory before the upgrade: %v, want the advice to finish it", err)
	}
}

func TestTimeZoneFilesNeedNoHostPath(t *testing.T) {
	p, err := readBinds(t, "a: {image: x, volumes: ['/etc/localtime:/etc/localtime:ro', /etc/timezone:/etc/timezone]}", nil, Cluster{})
	if err != nil || len(p.Specs[0].Mounts)+len(p.Specs[0].Bundles) > 0 {
		t.Errorf("mounts = %s (%v), want only files", describeBinds(p), err)
	}
}

// Services find their data by these names, so they must never change.
func TestGeneratedVolumeNames(t *testing.T) {
	for got, want := range map[string]string{
		directoryVolume("./data"):                      "data-b089f9",
		volumeName("db_data"):                          "db-data",
		volumeName("1st"):                              "v1st-e01ddf",
		volumeName("production_postgres_data_backups"): "production-postgres-data-084be6",
	} {
		if got != want {
			t.Errorf("volume name = %s, want %s", got, want)
		}
	}
}

func TestDockerfileCopies(t *testing.T) {
	dir := filepath.Dir(writeProject(t, localFiles{"src/a.py": "x"}))
	const stages = "FROM x AS dev\nCOPY src /build/src\nFROM x\n"
	for _, c := range []struct {
		dockerfile, target string
		want               bool
	}{
		{"FROM x\nARG HOME=/app\nWORKDIR ${HOME}\ncopy --chown=a:b \\\n# comment\n . .", "", true},
		{"FROM x\nENV DIR /app\nADD [\"./src\", \"$DIR/src\"]", "", true},
		{"FROM x AS base\nWORKDIR /app\nFROM base\nCOPY src src", "", true},
		{stages + "COPY --from=dev /build /app", "", true},
		{stages + "COPY --from=0 /build/src /app/src", "", true},
		{stages + "COPY --from=dev /build/binary /app/", "", false},
		{stages + "COPY . /app", "dev", false},
		{"FROM x\nCOPY src /app", "", false},
	} {
		copies := contextCopies(&types.BuildConfig{Context: dir, DockerfileInline: c.dockerfile, Target: c.target})
		if got := isCopied(copies, filepath.Join(dir, "src"), "/app/src"); got != c.want {
			t.Errorf("%q: src is at /app/src = %v, want %v", c.dockerfile, got, c.want)
		}
	}
}

func FuzzDockerfileCopies(f *testing.F) {
	dir := f.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), nil, 0o600); err != nil {
		f.Fatal(err)
	}
	f.Add("ARG A=/x\nFROM x AS b\nARG A\nWORKDIR $A\nCOPY ../* [.\nFROM b\nCOPY --from=b [\"/x\", \"${B:-y}/\"]")
	f.Add("FROM x\nENV A=" + strings.Repeat("x", 4096) + "\nWORKDIR " + strings.Repeat("$A", 50_000) + "\nCOPY a .")
	f.Fuzz(func(t *testing.T, dockerfile string) {
		for _, c := range contextCopies(&types.BuildConfig{Context: dir, DockerfileInline: dockerfile}) {
			if _, inContext := relativeTo(dir, c.source); !inContext || !filepath.IsAbs(c.target) {
				t.Errorf("copy = %+v, want a source in the context and an absolute target", c)
			}
		}
	})
}

func TestWithoutMountContentNothingIsPacked(t *testing.T) {
	file := writeProject(t, localFiles{"site/index.html": "content of the page", "site/.env": "A=1"})
	content := []byte("name: p\nservices:\n  web: {image: nginx, volumes: ['./site:/site:ro']}\n")

	for _, without := range []bool{false, true} {
		in := Input{Files: []File{{file, content}}, WithoutMountContent: without}
		p, err := ReadFiles(t.Context(), in, func([]appspec.Spec) Cluster { return Cluster{} })
		if err != nil || p.Name != "p" || len(p.Specs[0].Bundles) != 1 {
			t.Fatalf("project = %+v, %v; want p with one bundle", p, err)
		}

		isPacked := bytes.Contains(p.Binds.Bundles[p.Specs[0].Bundles[0].Digest], []byte("content of the page"))
		isSearched := strings.Contains(fmt.Sprint(p.Notes), "site/.env")
		if isPacked == without || isSearched == without {
			t.Errorf("WithoutMountContent = %t: packed %t, searched %t", without, isPacked, isSearched)
		}
	}
}
