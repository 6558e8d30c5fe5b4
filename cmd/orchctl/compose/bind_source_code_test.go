package compose

import (
	"maps"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

const sqliteHeader = "SQLite format 3\x00"

// withSources adds a program in ./py, whose image has that directory at /code.
func withSources(files localFiles) localFiles {
	all := localFiles{"py/Dockerfile": "FROM x\nWORKDIR /code\nCOPY . .\n", "py/main.py": "x"}
	maps.Copy(all, files)
	return all
}

func TestDatabaseInSourceCodeIsRefused(t *testing.T) {
	for _, c := range []struct{ mounts, file, content, want string }{
		{"./py:/code", "db.sqlite3", "", ":3: services.a.volumes[0]: ./py/db.sqlite3 is a database"},
		{"./py:/code", "instance/app.db", sqliteHeader, "also mount './py/instance:/code/instance'"},
		{"./py:/code, /code/instance", "instance/app.db", sqliteHeader, "is a database"},
		{"./py:/code, ./py/instance:/code/instance", "instance/app.db", sqliteHeader, ""},
		{"./py:/code, /code/data", "data/app.db", sqliteHeader, ""},
		{"'./py:/code:ro'", "db.sqlite3", "", ""},
		{"{type: bind, source: ./py, target: /code, x-orch: {as: copy}}", "db.sqlite3", "", ""},
		{"{type: bind, source: ./py, target: /code, x-orch: {as: volume}}", "db.sqlite3", "", ""},
		{"./py:/code", "geo.db", "\x00other", ""},
		{"./py:/code", "tests/a.sqlite", sqliteHeader, ""},
		{"./py:/code", "node_modules/m/a.db", sqliteHeader, ""},
	} {
		_, err := readBinds(t, "a: {build: py, volumes: ["+c.mounts+"]}", withSources(localFiles{"py/" + c.file: c.content}), Cluster{})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %s: error = %v, want %q", c.mounts, c.file, err, c.want)
		}
	}
}

func TestDatabaseInARunningCopyIsRefused(t *testing.T) {
	const service = "a: {image: x, volumes: [./py:/code]}"
	first, err := readBinds(t, service, withSources(nil), Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = readBinds(t, service, withSources(localFiles{"py/db.sqlite3": sqliteHeader}), runningCluster(first, appspec.ComposeLevel))
	if err == nil || !strings.Contains(err.Error(), "db.sqlite3 is a database") {
		t.Errorf("error = %v, want the database refused", err)
	}
}

func TestIgnoredFilesOfSourceCodeAreSentOrNamed(t *testing.T) {
	p, err := readBinds(t, "a: {build: py, volumes: [./py:/code, './own.ini:/code/config.ini:ro']}", withSources(localFiles{
		"py/.dockerignore": ".env*\n**/settings.py\n*.md\n*.log\n*.ini\nmodels\n!models/kept.bin\nnode_modules\nDockerfile\n",
		"py/.env":          "A=b", "py/.env.example": "A=", "py/app/settings.py": "x", "py/README.md": "x", "py/a.log": "x", "py/config.ini": "x",
		"py/models/a.bin": "x", "py/models/kept.bin": "x", "py/node_modules/a/config.js": "x", "own.ini": "x",
	}), Cluster{})
	if got, want := describeBinds(p), "a file /code/.env; a file /code/app/settings.py; a file /code/config.ini"; err != nil || got != want {
		t.Fatalf("mounts = %s (%v), want %s", got, err, want)
	}
	if f := p.Specs[0].Files[0]; !f.Secret {
		t.Errorf("%s is not sealed", f.Target)
	}
	wantNotes(t, p, "(see .dockerignore): models/a.bin. Mount")
}

func wantNotes(t *testing.T, p Project, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if notes := strings.Join(p.Notes, "\n"); !strings.Contains(notes, text) {
			t.Errorf("notes lack %q:\n%s", text, notes)
		}
	}
}
