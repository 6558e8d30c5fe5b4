package compose

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestSQLiteIsRecognizedByItsHeader(t *testing.T) {
	for service, target := range map[string]string{
		"a: {image: x, volumes: [./py/repo.fossil:/repo]}": "/repo",
		"a: {image: x, volumes: [./py:/code]}":             "/code/repo.fossil",
		"a: {build: py, volumes: [./py:/code]}":            "/code/repo.fossil",
	} {
		files := withSources(localFiles{"py/repo.fossil": "text", "py/.coverage": sqliteHeader})
		first, err := readBinds(t, service, files, Cluster{})
		if err != nil {
			t.Fatalf("%s: %v", service, err)
		}

		files["py/repo.fossil"] = sqliteHeader
		_, err = readBinds(t, service, files, Cluster{})
		if err == nil || !strings.Contains(err.Error(), "'docker compose up -d'") {
			t.Errorf("%s: error = %v, want a refusal that says how to recreate the container", service, err)
		}

		p, err := readBinds(t, service, files, runningCluster(first, appspec.ComposeLevel))
		if got, want := describeBinds(p), describeBinds(first); err != nil || got != want {
			t.Errorf("%s: mounts of the running service = %q, %v; want %q", service, got, err, want)
		}
		wantNotes(t, p, "./py/repo.fossil ("+target+" in a): this is a SQLite database")
	}
}

func TestDirectoryWithSQLiteBecomesAVolume(t *testing.T) {
	p, err := readBinds(t, "a: {image: x, volumes: [./conf:/etc/a]}", localFiles{"conf/users": sqliteHeader}, Cluster{})
	if got, want := describeBinds(p), "a conf /etc/a; import ./conf"; err != nil || got != want {
		t.Errorf("mounts = %q, %v; want %q", got, err, want)
	}
}
