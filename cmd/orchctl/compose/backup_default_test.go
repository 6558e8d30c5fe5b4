package compose

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func backupsByTarget(spec appspec.Spec) map[string]*appspec.Backup {
	backups := map[string]*appspec.Backup{}
	for _, v := range spec.Volumes {
		backups[v.Target] = v.Backup
	}
	return backups
}

func TestDirectoryMountHasABackup(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"conf/app.conf": "x", "compose.yaml": `
services:
  app:
    image: x
    volumes:
      - {type: bind, source: ./uploads, target: /u, x-orch: {backup: {keep: 14}}}
      - {type: bind, source: ./conf, target: /etc/app, x-orch: {as: volume, backup: {}}}
      - ./pg:/pg
  db:
    image: x
    volumes: [./uploads:/u, {type: bind, source: ./pg, target: /pg, x-orch: {backup: {dump: [pg_dumpall]}}}]
`}))
	for service, want := range map[string]map[string]*appspec.Backup{
		"app": {"/u": {Keep: "14"}, "/etc/app": {}, "/pg": nil},
		"db":  {"/u": {Keep: "14"}, "/pg": {Dump: []string{"pg_dumpall"}}},
	} {
		if got := backupsByTarget(findSpec(t, p, service)); !reflect.DeepEqual(got, want) {
			t.Errorf("backups of %s = %+v, want %+v", service, got, want)
		}
	}
}

func TestProjectHasADefaultBackup(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"compose.yaml": `
x-orch: {backup: {every: 2h, keep: 90d, quiesce: stop}}
services:
  app:
    image: x
    volumes: [plain:/plain, dumped:/dumped, cache:/cache, scratch:/scratch, theirs:/theirs, ./uploads:/uploads,
      {type: bind, source: ./logs, target: /logs, x-orch: {backup: false}}]
  db: {image: x, volumes: [paused:/paused, /var/lib/anonymous]}
  native: {image: x, x-orch: {volumes: [{name: own, target: /own, if_lost: restore}]}}
volumes:
  plain:
  paused: {x-orch: {backup: {quiesce: pause}}}
  dumped: {x-orch: {backup: {every: 6h, dump: [dump]}}}
  cache: {x-orch: {scope: node}}
  scratch: {x-orch: {backup: false}}
  theirs: {external: true}
`}))
	stopped := &appspec.Backup{Every: appspec.Duration(2 * time.Hour), Keep: "90d", Quiesce: appspec.QuiesceStop}
	paused := &appspec.Backup{Every: stopped.Every, Keep: "90d", Quiesce: appspec.QuiescePause}
	for service, want := range map[string]map[string]*appspec.Backup{
		"app": {"/plain": stopped, "/uploads": stopped, "/dumped": {Every: appspec.Duration(6 * time.Hour), Keep: "90d", Dump: []string{"dump"}},
			"/cache": nil, "/scratch": nil, "/theirs": nil, "/logs": nil},
		"db":     {"/paused": paused},
		"native": {"/own": stopped},
	} {
		if got := backupsByTarget(findSpec(t, p, service)); !reflect.DeepEqual(got, want) {
			t.Errorf("backups of %s = %+v, want %+v", service, got, want)
		}
	}
	if len(p.Anonymous) != 1 || !reflect.DeepEqual(p.Anonymous[0].Volume.Backup, paused) {
		t.Errorf("anonymous volumes = %+v, want one with the default and the quiesce of its service", p.Anonymous)
	}
	if notes := strings.Join(p.Notes, "\n"); !strings.Contains(notes, "does not apply to an external volume") || strings.Contains(notes, "ignored") {
		t.Errorf("notes = %s; want one on the external volume, and nothing ignored", notes)
	}
}

func TestBackupKeyWithoutEffectIsReported(t *testing.T) {
	const key = "x-orch: {backup: {}}"
	web := func(keys string) string { return "services:\n  web: {image: x, " + keys + "}\n" }
	mount := func(keys string) string { return web("volumes: [{target: /d, " + keys + "}]") }
	for content, want := range map[string]string{
		web("") + "volumes:\n  unused: {" + key + "}":                                                      ":4: volumes.unused.x-orch.backup: ignored",
		web("volumes: [./uploads:/d]") + "volumes:\n  " + directoryVolume("./uploads") + ": {" + key + "}": "backup: ignored, because no active service mounts",
		web("volumes: [data:/d], x-orch: {volumes: []}") + "volumes:\n  data: {" + key + "}":               ":4: volumes.data.x-orch.backup: ignored",
		web("volumes: [data:/d]") + "volumes:\n  data: {x-backup: {}}":                                     ":4: volumes.data.x-backup: ignored",
		web("") + "networks:\n  default: {" + key + "}":                                                    ":4: networks.default.x-orch.backup: ignored",
		web("") + key:                                                         ":3: x-orch.backup: applies to no volume",
		web("") + "x-orch: {backups: {}}":                                     ":3: x-orch.backups: ignored",
		web("") + "x-orch: {backup: {every: 1s}}":                             ":3: x-orch.backup.every: expected 10s",
		web("") + "x-orch: {backup: {dump: [x]}}":                             ":3: x-orch.backup.dump: cannot be a default",
		web("") + "x-orch: {backup: }":                                        ":3: x-orch.backup: has no value",
		web("") + "include: [included.yaml]":                                  "included.yaml:1: x-orch.backup: ignored in an included file",
		web(key):                                                              ":2: services.web.x-orch.backup: a service has no backup",
		mount("type: tmpfs, " + key):                                          "x-orch.backup: ignored",
		mount("type: bind, source: /srv/pictures, " + key):                    "this mount is not one",
		mount("type: bind, source: ./conf, read_only: true, " + key):          "this mount is not one",
		mount("type: bind, source: ./conf/app.conf, " + key):                  "this mount is not one",
		mount("type: bind, source: ./uploads, bind: {" + key + "}"):           "bind.x-orch.backup: ignored",
		mount("type: bind, source: ./uploads, x-orch: {backup: {keep: x}}"):   ":2: services.web: volumes[0].backup.keep",
		mount("type: bind, source: ./uploads, x-orch: {backup: {}, as: vol}"): "expected {as: volume}",
		mount("type: bind, source: ./uploads, "+key) + "  db: {image: x, volumes: [{type: bind, source: ./uploads, target: /d, x-orch: {backup: false}}]}": "has a different backup",
	} {
		file := writeProject(t, map[string]string{"conf/app.conf": "x", "included.yaml": key + "\nservices: {other: {image: x}}"})
		p, err := Read(t.Context(), file, []byte(content), nil)
		got := strings.Join(p.Notes, "\n")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s\nreported %q, want %q", content, got, want)
		}
	}
}

func TestReadBackIsADefaultAndAKeyOfAVolume(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"compose.yaml": `
x-orch: {backup: {read_back: off}}
services:
  app: {image: x, volumes: [cache:/a, data:/b]}
volumes:
  cache: {}
  data: {x-orch: {backup: {read_back: 30d}}}
`}))
	want := map[string]*appspec.Backup{"/a": {ReadBack: "off"}, "/b": {ReadBack: "30d"}}
	if got := backupsByTarget(findSpec(t, p, "app")); !reflect.DeepEqual(got, want) {
		t.Errorf("backups = %+v, want %+v", got, want)
	}
}
