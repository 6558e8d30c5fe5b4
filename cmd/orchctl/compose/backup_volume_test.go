package compose

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestVolumeBackupReachesItsServices(t *testing.T) {
	p := readProject(t, writeProject(t, map[string]string{"compose.yaml": `
services:
  app: {image: x, volumes: ["uploads:/u"]}
  worker: {image: x, volumes: ["uploads:/u"]}
  db: {image: x, volumes: ["data:/d"]}
  report: {image: x, volumes: ["data:/d:ro"]}
  index: {image: x, volumes: ["shared:/s"]}
  search: {image: x, volumes: ["shared:/s"]}
volumes:
  uploads: {x-orch: {scope: cluster, backup: {every: 10m, keep: 14}, if_lost: restore, restore_after: 2m}}
  data: {x-orch: {backup: {dump: [pg_dumpall]}}}
  shared: {x-orch: {backup: {service: search, verify: [check]}, if_lost: restore}}
`}))
	uploads := appspec.Volume{Name: "uploads", Target: "/u", Scope: appspec.ScopeCluster, IfLost: appspec.IfLostRestore,
		RestoreAfter: appspec.Duration(2 * time.Minute), Backup: &appspec.Backup{Every: appspec.Duration(10 * time.Minute), Keep: "14"}}
	for service, want := range map[string][]appspec.Volume{
		"app":    {uploads},
		"worker": {uploads},
		"db":     {{Name: "data", Target: "/d", Backup: &appspec.Backup{Dump: []string{"pg_dumpall"}}}},
		"report": {{Name: "data", Target: "/d", ReadOnly: true}},
		"index":  {{Name: "shared", Target: "/s"}},
		"search": {{Name: "shared", Target: "/s", IfLost: appspec.IfLostRestore, Backup: &appspec.Backup{Verify: []string{"check"}}}},
	} {
		if got := findSpec(t, p, service).Volumes; !reflect.DeepEqual(got, want) {
			t.Errorf("volumes of %s = %+v, want %+v", service, got, want)
		}
	}
}

func TestPasswordsInBackupAndProbeCommandsAreSealed(t *testing.T) {
	db := findSpec(t, readProject(t, writeProject(t, map[string]string{"compose.yaml": `
services:
  db:
    image: x
    environment: {DB_PASSWORD: correct-horse}
    volumes: [data:/d]
    x-orch:
      ready: {command: [primary, correct-horse]}
      health: {type: tcp, port: 8008}
      rollout: {check: {command: [replicating, correct-horse]}}
volumes:
  data: {x-orch: {backup: {dump: [dump, correct-horse], verify: [load, correct-horse]}}}
`})), "db")
	backup := db.Volumes[0].Backup
	for _, command := range [][]string{backup.Dump, backup.Verify, db.Ready.Command, db.Rollout.Check.Command} {
		if slices.Contains(command, "correct-horse") || db.ExpandSecrets(command)[1] != "correct-horse" {
			t.Errorf("command = %q, want a reference to the password", command)
		}
	}
	if db.Health.Port != 8008 {
		t.Errorf("health.port = %d, want 8008", db.Health.Port)
	}
}

func TestVolumeBackupErrorsNameTheLine(t *testing.T) {
	const one = "services:\n  web: {image: x, volumes: [data:/a]}\nvolumes:\n  data:\n    x-orch:\n      backup:\n        "
	two := strings.Replace(one, "\nvolumes:", "\n  db: {image: x, volumes: [data:/a]}\nvolumes:", 1)
	for content, want := range map[string]string{
		one + "every: often": ":7: services.web: volumes[0].backup.every",
		one + "evry: 1h":     ":7: services.web: volumes[0].backup.evry",
		one + "service: db":  `:7: volumes.data.x-orch.backup.service: expected a service that mounts the volume (web), got "db"`,
		two + "dump: [x]":    ":7: volumes.data.x-orch.backup: several services mount the volume (db, web)",
		one:                  ":6: volumes.data.x-orch.backup: has no value",
	} {
		if _, err := Read(t.Context(), writeProject(t, nil), []byte(content), nil); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s\nerror = %v, want only %q", content, err, want)
		}
	}
}
