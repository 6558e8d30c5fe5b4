package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"orch/fsm"
)

// writeServices writes the Compose file of project shop, with the volumes data and pgdata.
func writeServices(t *testing.T, services ...string) {
	t.Helper()
	writeTestFile(t, "compose.yaml", "name: shop\nvolumes: {data: {}, pgdata: {}}\nservices:\n  "+strings.Join(services, "\n  ")+"\n")
}

// wantServiceExists checks whether the cluster has a service that is not being deleted.
func wantServiceExists(t *testing.T, c *volumeCluster, name string, want bool) {
	t.Helper()
	if sv, ok := c.View().Service(name); (ok && !sv.Removing) != want {
		t.Errorf("service %s exists = %t, want %t", name, !want, want)
	}
}

const (
	oldDB     = "db: {image: 'store:1', volumes: ['data:/data']}"
	renamedDB = "postgres: {image: 'store:1', volumes: ['data:/data']}"
)

func TestNewServiceOnTheVolumeOfAServiceOutsideTheFile(t *testing.T) {
	const refused, warned, silent = "refused", "warned", "silent"
	const uploads = "deploy: {replicas: 2}, volumes: ['data:/data']"
	for name, x := range map[string]struct{ old, new, want string }{
		"same image":         {"image: 'store:1', volumes: ['data:/data']", "image: 'store:1', volumes: ['data:/data']", refused},
		"another tag":        {"image: 'store:1', volumes: ['data:/data']", "image: 'docker.io/library/store:2', volumes: ['data:/data/']", refused},
		"both built":         {"build: ., volumes: ['data:/data']", "build: ., volumes: ['data:/data']", refused},
		"directory":          {"image: store, volumes: ['./files:/data']", "image: store, volumes: ['./files:/data']", refused},
		"scaled directory":   {"image: store, scale: 2, volumes: ['./files:/data']", "image: store, scale: 2, volumes: ['./files:/data']", refused},
		"more replicas":      {"image: store, volumes: ['data:/data']", "image: store, " + uploads, refused},
		"another image":      {"image: store, volumes: ['data:/data']", "image: backup, volumes: ['data:/data']", warned},
		"only one built":     {"image: store, volumes: ['data:/data']", "build: ., volumes: ['data:/data']", warned},
		"neither is pulled":  {"image: a, pull_policy: never, volumes: ['data:/data']", "image: b, pull_policy: never, volumes: ['data:/data']", warned},
		"another path":       {"image: store, volumes: ['data:/data']", "image: store, volumes: ['data:/source']", silent},
		"new one only reads": {"image: store, volumes: ['data:/data']", "image: store, volumes: ['data:/data:ro']", silent},
		"old one only reads": {"image: store, volumes: ['data:/data:ro']", "image: store, volumes: ['data:/data']", silent},
		"many writers":       {"image: store, " + uploads, "image: store, " + uploads, silent},
	} {
		t.Run(name, func(t *testing.T) {
			c := newVolumeCluster(t)
			writeTestFile(t, "Dockerfile", "FROM scratch\n")
			writeServices(t, "db: {"+x.old+"}")
			mustRun(t, "apply", "--no-build")
			writeServices(t, "postgres: {"+x.new+"}")
			if x.want == refused {
				wantRejected(t, "apply --yes --no-build", "'orchctl service rm db'", "--share", "--prune")
				wantRejected(t, "apply --dry-run", "'orchctl service rm db'")
				wantServiceExists(t, c, "postgres", false)
				return
			}
			out := mustRun(t, "apply", "--no-build")
			if strings.Contains(out, "warning: service postgres would write to volume data at /data beside service db") != (x.want == warned) {
				t.Errorf("want the apply to be %s:\n%s", x.want, out)
			}
			wantServiceExists(t, c, "postgres", true)
		})
	}
}

func TestRenameInASpecFile(t *testing.T) {
	for keys, refused := range map[string]bool{
		"volumes: [{name: data, target: /data}]":                                  true,
		"volumes: [{name: data, target: /data}]\nproject: shop":                   true,
		"volumes: [{name: data, target: /data, scope: replica}]\nscale: {min: 2}": true,
		"volumes: [{name: data, target: /data, if_lost: wait}]\nscale: {max: 2}":  true,
		"volumes: [{name: data, target: /data, scope: cluster}]\nscale: {max: 2}": false,
		"volumes: [{name: data, target: /data, scope: node}]\nscale: {max: 1}":    false,
		"volumes: [{name: data, target: /data, if_lost: begin}]\nscale: {max: 1}": false,
	} {
		t.Run("", func(t *testing.T) {
			newVolumeCluster(t)
			for _, name := range []string{"db", "postgres"} {
				writeTestFile(t, name+".yaml", fmt.Sprintf("name: %s\nimage: store\nprivate: true\n%s\n", name, keys))
			}
			mustRun(t, "apply", "-f", "db.yaml")
			_, err := runCLI(t, "apply", "-f", "postgres.yaml", "--yes")
			if refused != (err != nil) || refused && !strings.Contains(err.Error(), "service rm db") {
				t.Errorf("with %s: error = %v, want a refusal = %t", keys, err, refused)
			}
		})
	}
}

func TestRenameIsRefusedUntilTheOldServiceGoes(t *testing.T) {
	for _, remedy := range []string{"service rm db --yes", "apply --prune --yes", "apply --share"} {
		t.Run(remedy, func(t *testing.T) {
			c := newVolumeCluster(t)
			writeServices(t, oldDB)
			mustRun(t, "apply")
			c.start("db", 1, "n1")
			c.commit(fsm.StopService{Service: "db", Stopped: true})
			writeServices(t, renamedDB)
			wantRejected(t, "apply --yes", "service rm db")
			if out := mustRun(t, strings.Fields(remedy)...); strings.Contains(out, "If it was renamed") {
				t.Errorf("the remedy asks for another:\n%s", out)
			}
			mustRun(t, "apply")
			if out := mustRun(t, "apply"); strings.Contains(out, "warning") {
				t.Errorf("a repeated apply warns:\n%s", out)
			}
			wantServiceExists(t, c, "postgres", true)
			wantServiceExists(t, c, "db", remedy == "apply --share")
		})
	}
}

// --prune removes neither a service with an inactive profile, nor one of another project.
func TestPruneDoesNotExcuseAServiceThatItKeeps(t *testing.T) {
	newVolumeCluster(t)
	writeServices(t, oldDB)
	mustRun(t, "apply")
	writeServices(t, strings.Replace(oldDB, "{", "{profiles: [old], ", 1), renamedDB)
	wantRejected(t, "apply --prune --yes", "'orchctl service rm db'")
	writeServices(t, renamedDB)
	wantRejected(t, "apply --prune --yes -p store --adopt", "'orchctl service rm db -p shop'")
}

func TestExistingServiceMayNotTakeOverAVolumeEither(t *testing.T) {
	newVolumeCluster(t)
	writeServices(t, oldDB, "postgres: {image: 'store:2', volumes: ['pgdata:/data']}")
	mustRun(t, "apply")
	writeServices(t, renamedDB)
	wantRejected(t, "apply --yes", "service rm db")
}

func TestChangedMountMayNotMakeASecondWriter(t *testing.T) {
	for _, mount := range []string{"data:/x", "data:/data:ro"} {
		t.Run(mount, func(t *testing.T) {
			newVolumeCluster(t)
			writeServices(t, oldDB, "postgres: {image: 'store:1', volumes: ['"+mount+"']}")
			mustRun(t, "apply")
			writeServices(t, renamedDB)
			wantRejected(t, "apply --yes", "service rm db")
		})
	}
}

func TestRollbackMayNotMakeASecondWriter(t *testing.T) {
	const onData, onOther = "volumes: [{name: data, target: /data}]", "volumes: [{name: other, target: /data}]"
	setUp := func(t *testing.T, pgRevisions ...string) *fakeLeader {
		l := newVolumeCluster(t).fakeLeader
		applyGood(t, l, onData)
		applyGood(t, l, onOther)
		for _, keys := range pgRevisions {
			writeTestFile(t, "pg.yaml", "name: pg\nprivate: true\n"+keys+"\n")
			mustRun(t, "apply", "--yes", "--share", "-f", "pg.yaml")
			propose(t, l, fsm.EndRollout{Service: "pg", Revision: newestOf(l, "pg").Number, Outcome: fsm.Good})
		}
		return l
	}
	t.Run("same image", func(t *testing.T) {
		l := setUp(t, "image: db:1\n"+onData, "image: db:2\n"+onData)
		wantRejectedWithoutChange(t, l, "rollback db --yes", "'orchctl service rm pg'")
		wantRejectedWithoutChange(t, l, "rollback db pg", "--share")
		mustRun(t, "service", "rm", "pg", "--yes")
		mustRun(t, "rollback", "db")
	})
	t.Run("another image", func(t *testing.T) {
		setUp(t, "image: backup\n"+onData)
		wantText(t, warningsOf(t, "rollback db"), "warning: service db would write to volume data at /data beside")
	})
	t.Run("the other has left", func(t *testing.T) {
		setUp(t, "image: db", "image: db\n"+onData)
		mustRun(t, "rollback", "pg")
		mustRun(t, "rollback", "db")
	})
	t.Run("already shared", func(t *testing.T) {
		setUp(t, "image: db\nvolumes: [{name: other, target: /data}, {name: logs, target: /l}]", "image: db\n"+onOther)
		if shown := warningsOf(t, "rollback pg"); strings.Contains(shown, "two writers") {
			t.Errorf("want no remark on a volume that it writes to already:\n%s", shown)
		}
	})
}

func TestServicesOfOneFileMayShareAVolume(t *testing.T) {
	newVolumeCluster(t)
	writeServices(t, oldDB)
	mustRun(t, "apply")
	writeServices(t, oldDB, renamedDB)
	if out := mustRun(t, "apply"); strings.Contains(out, "warning") || strings.Contains(out, "not in this file") {
		t.Errorf("want no remark:\n%s", out)
	}
}

func TestSecondWriterNeedsConfirmationInATerminal(t *testing.T) {
	c := newVolumeCluster(t)
	writeServices(t, oldDB)
	mustRun(t, "apply")
	writeServices(t, "backup: {image: restic, volumes: ['data:/data']}")
	user := openPseudoTerminal(t)
	for _, answer := range []string{"n", "y"} {
		fmt.Fprintln(user, answer)
		if _, err := runCLI(t, "apply"); (err == nil) != (answer == "y") {
			t.Errorf("answer %s: error = %v", answer, err)
		}
		wantServiceExists(t, c, "backup", answer == "y")
	}
}

func TestScopedUserMayShareOnlyWithinItsProject(t *testing.T) {
	c, _ := serveStaging(t)
	write := func(name, volume string) {
		writeTestFile(t, "app.yaml", fmt.Sprintf("services: {%s: {image: 'app:1', volumes: ['files:/data']}}\nvolumes: {files: {%s}}\n", name, volume))
	}
	write("app", "")
	mustRun(t, "apply", "-f", "app.yaml", "-p", "staging")
	write("sidecar", "")
	wantRejected(t, "apply -f app.yaml -p staging --yes", "service rm staging-app", "--share")
	mustRun(t, "apply", "-f", "app.yaml", "-p", "staging", "--share")
	wantServiceExists(t, c, "staging-sidecar", true)
	write("reader", "external: true, name: data")
	wantRejected(t, "apply -f app.yaml -p staging --yes --share", "volume data does not belong")
}

func TestPreviewReplacesARenamedService(t *testing.T) {
	l := withStaging(t)
	for _, service := range []string{oldDB, renamedDB} {
		_, stderr := previewUp(t, "volumes: {data: {}}\nservices:\n  web: {image: web, ports: ['80']}\n  "+service+"\n")
		if strings.Contains(stderr, "not in this file") || strings.Contains(stderr, "two writers") {
			t.Errorf("want no remark on a service that is removed:\n%s", stderr)
		}
	}
	for _, sv := range l.View().Services {
		if project, _ := l.View().Project(sv.Spec.Project); project.IsPreview() && sv.Spec.NameInFile() == "db" && !sv.Removing {
			t.Errorf("service %s is still there", sv.Name)
		}
	}
}

func TestPlanListsServicesOutsideTheFileOnce(t *testing.T) {
	c := newVolumeCluster(t)
	c.commit(fsm.PutService{Spec: fsm.Spec{Name: "blog", Project: "blog", Image: "x", Private: true}.WithDefaults()})
	writeServices(t, oldDB, "cron: {image: x}", "web: {image: x}", "debug: {image: x}")
	mustRun(t, "apply")
	writeServices(t, "backup: {image: restic, volumes: ['data:/data']}", "web: {image: x}", "debug: {image: x, profiles: [debug]}")
	if out := mustRun(t, "apply", "--dry-run"); strings.Count(out, "cron") != 1 || !strings.Contains(out, "not in this file, and left as they are: cron, db\n") {
		t.Errorf("want cron and db to be listed once:\n%s", out)
	}
	if out := mustRun(t, "apply", "--dry-run", "--prune"); strings.Count(out, "cron") != 1 || strings.Contains(out, "left as they are") {
		t.Errorf("with --prune, want only the removals:\n%s", out)
	}
	stdout, stderr, err := runWithStreams(t, "apply -o json")
	var plans []struct {
		NotInFile    []string `json:"not_in_file"`
		OtherWriters []string `json:"other_writers"`
	}
	if err != nil || json.Unmarshal([]byte(stdout), &plans) != nil || len(plans) != 2 ||
		fmt.Sprint(plans[0].NotInFile, plans[1]) != "[cron db] {[] []}" || !strings.Contains(fmt.Sprint(plans[0].OtherWriters), "beside service db") {
		t.Errorf("as JSON: %v, error = %v\n%s%s", plans, err, stdout, stderr)
	}
}

func TestPlanSaysThatAServiceLeavesItsData(t *testing.T) {
	const leaves = "the service starts with this empty volume, and its data stays in volume data\n"
	c := newVolumeCluster(t)
	writeServices(t, oldDB)
	mustRun(t, "apply")
	wantLeaves := func(service, text string, want bool) {
		t.Helper()
		writeServices(t, service)
		out := strings.ReplaceAll(mustRun(t, "apply", "--dry-run", "--prune"), "\n      ", " ") // unwrapped
		if strings.Contains(out, text) != want {
			t.Errorf("%s: want %q = %t\n%s", service, text, want, out)
		}
	}
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", "empty", false) // it has never run
	c.start("db", 1, "n1")
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['pgdata:/moved']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['./files:/data']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['data:/old', 'pgdata:/data']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['data:/data', 'pgdata:/more']}", "empty", false)
	wantLeaves("postgres: {image: store, volumes: ['pgdata:/data']}", "the data of service db stays in volume data\n", true)
	wantLeaves("cache: {image: other, volumes: ['pgdata:/data']}", "empty", false)

	c.commit(fsm.StopService{Service: "db", Stopped: true})
	c.removeContainers("db")
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", leaves, true)
	c.deploy("other", fsm.ScopeCluster, "pgdata")
	c.start("other", 1, "n1")
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", "empty", false)
}

// An image's VOLUME is kept in a volume that is named after the service.
func TestPlanSaysThatARenamedServiceLeavesItsAnonymousVolume(t *testing.T) {
	newVolumeCluster(t)
	writeServices(t, "db: {image: store, volumes: [/data]}")
	mustRun(t, "apply")
	writeServices(t, "postgres: {image: store, volumes: [/data]}")
	wantOutput(t, "apply --prune --dry-run", "starts with this empty volume", "the data of service db stays in volume db-data-")
}

func TestSnapshotRestoreDoesNotBringBackARenamedService(t *testing.T) {
	c := newVolumeCluster(t)
	writeServices(t, oldDB)
	mustRun(t, "apply")
	mustRun(t, "snapshot", "save", "before.snap")
	writeServices(t, renamedDB)
	mustRun(t, "apply", "--prune", "--yes")
	wantRejected(t, "snapshot restore before.snap --yes", "'orchctl service rm postgres")
	wantServiceExists(t, c, "db", false)
	mustRun(t, "service", "rm", "postgres", "--yes")
	mustRun(t, "snapshot", "restore", "before.snap", "--yes")
	wantServiceExists(t, c, "db", true)
}
