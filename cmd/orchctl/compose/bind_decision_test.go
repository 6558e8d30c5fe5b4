package compose

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

const copyingDockerfile = "FROM x\nCOPY . /app\n"

func TestBuiltAssetsAreShared(t *testing.T) {
	const services = "web: {build: ., volumes: ['.:/app']}\nother: {build: ., volumes: ['.:/app'], command: %q}"
	const shared = "web v /app; other v /app; import ."
	for command, want := range map[string]string{
		"yarn build:css":                   shared,
		"sh -c 'npm ci && npm run watch'":  shared,
		"sh -c 'npm install && npm start'": "",
		"celery worker":                    "",
	} {
		p, err := readBinds(t, fmt.Sprintf(services, command), localFiles{"Dockerfile": copyingDockerfile}, Cluster{})
		if got := describeBinds(p); err != nil || got != want {
			t.Errorf("%s: mounts are %q with error %v, want %q", command, got, err, want)
		}
	}
}

func TestPathsOutsideTheProjectInOtherFiles(t *testing.T) {
	t.Chdir(filepath.Dir(writeProject(t, localFiles{
		"app/infra/db.yaml":    "services: {db: {image: x, volumes: ['../../backups:/backups']}}",
		"app/common/base.yaml": "services: {base: {image: x, volumes: ['../../uploads:/uploads']}}",
	})))
	const content = "include: [infra/db.yaml]\nservices: {web: {depends_on: [db], extends: {file: common/base.yaml, service: base}}}"
	p, err := Read(t.Context(), "app/compose.yaml", []byte(content), nil)
	if got, want := describeBinds(p), "db backups /backups; web uploads /uploads"; err != nil || got != want {
		t.Errorf("mounts are %q with error %v, want %q", got, err, want)
	}
}

func TestAdviceFitsTheService(t *testing.T) {
	files := localFiles{"Dockerfile": copyingDockerfile, "db.sqlite3": "SQLite\x00", "conf/a.conf": "x"}
	for service, ending := range map[string]string{
		"build: ., volumes: ['.:/app']":                 "to accept the loss, set 'x-orch: {as: copy}'",
		"image: x, volumes: ['./conf:/etc/a']":          copyNote,
		"image: x, volumes: ['./acme.json:/acme.json']": "create it; if it is meant to be a directory, set 'x-orch: {as: volume}' in the long form of the mount",
	} {
		p, err := readBinds(t, "a: {"+service+"}", files, Cluster{})
		got := strings.Join(p.Notes, "\n")
		if err != nil {
			got = err.Error()
		}
		if !strings.HasSuffix(got, ending) {
			t.Errorf("%s: got %q, want it to end with %q", service, got, ending)
		}
	}
}
