package apply_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// writeServices writes the Compose file of project shop, with the volumes data and pgdata.
func writeServices(t *testing.T, services ...string) {
	t.Helper()
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nvolumes: {data: {}, pgdata: {}}\nservices:\n  "+strings.Join(services, "\n  ")+"\n")
}

// wantServiceExists checks whether the cluster has a service that is not being deleted.
func wantServiceExists(t *testing.T, c *clitest.VolumeCluster, name string, want bool) {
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
			c := clitest.NewVolumeCluster(t)
			clitest.WriteTestFile(t, "Dockerfile", "FROM scratch\n")
			writeServices(t, "db: {"+x.old+"}")
			clitest.MustRun(t, "apply", "--no-build")
			writeServices(t, "postgres: {"+x.new+"}")
			if x.want == refused {
				clitest.WantRejected(t, "apply --yes --no-build", "'orchctl service rm db'", "--share", "--prune")
				clitest.WantRejected(t, "apply --dry-run", "'orchctl service rm db'")
				wantServiceExists(t, c, "postgres", false)
				return
			}
			out := clitest.MustRun(t, "apply", "--no-build")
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
			clitest.NewVolumeCluster(t)
			for _, name := range []string{"db", "postgres"} {
				clitest.WriteTestFile(t, name+".yaml", fmt.Sprintf("name: %s\nimage: store\nprivate: true\n%s\n", name, keys))
			}
			clitest.MustRun(t, "apply", "-f", "db.yaml")
			_, err := clitest.Run(t, "apply", "-f", "postgres.yaml", "--yes")
			if refused != (err != nil) || refused && !strings.Contains(err.Error(), "service rm db") {
				t.Errorf("with %s: error = %v, want a refusal = %t", keys, err, refused)
			}
		})
	}
}

func TestRenameIsRefusedUntilTheOldServiceGoes(t *testing.T) {
	for _, remedy := range []string{"service rm db --yes", "apply --prune --yes", "apply --share"} {
		t.Run(remedy, func(t *testing.T) {
			c := clitest.NewVolumeCluster(t)
			writeServices(t, oldDB)
			clitest.MustRun(t, "apply")
			c.Start("db", 1, "n1")
			c.Commit(fsm.StopService{Service: "db", Stopped: true})
			writeServices(t, renamedDB)
			clitest.WantRejected(t, "apply --yes", "service rm db")
			if out := clitest.MustRun(t, strings.Fields(remedy)...); strings.Contains(out, "If it was renamed") {
				t.Errorf("the remedy asks for another:\n%s", out)
			}
			clitest.MustRun(t, "apply")
			if out := clitest.MustRun(t, "apply"); strings.Contains(out, "warning") {
				t.Errorf("a repeated apply warns:\n%s", out)
			}
			wantServiceExists(t, c, "postgres", true)
			wantServiceExists(t, c, "db", remedy == "apply --share")
		})
	}
}

// --prune removes neither a service with an inactive profile, nor one of another project.
func TestPruneDoesNotExcuseAServiceThatItKeeps(t *testing.T) {
	serveOpenShop(t)
	writeServices(t, oldDB)
	clitest.MustRun(t, "apply")
	writeServices(t, strings.Replace(oldDB, "{", "{profiles: [old], ", 1), renamedDB)
	clitest.WantRejected(t, "apply --prune --yes", "'orchctl service rm db'")
	writeServices(t, renamedDB)
	clitest.WantRejected(t, "apply --prune --yes -p store --adopt", "'orchctl service rm db -p shop'")
}

func TestExistingServiceMayNotTakeOverAVolumeEither(t *testing.T) {
	clitest.NewVolumeCluster(t)
	writeServices(t, oldDB, "postgres: {image: 'store:2', volumes: ['pgdata:/data']}")
	clitest.MustRun(t, "apply")
	writeServices(t, renamedDB)
	clitest.WantRejected(t, "apply --yes", "service rm db")
}

func TestChangedMountMayNotMakeASecondWriter(t *testing.T) {
	for _, mount := range []string{"data:/x", "data:/data:ro"} {
		t.Run(mount, func(t *testing.T) {
			clitest.NewVolumeCluster(t)
			writeServices(t, oldDB, "postgres: {image: 'store:1', volumes: ['"+mount+"']}")
			clitest.MustRun(t, "apply")
			writeServices(t, renamedDB)
			clitest.WantRejected(t, "apply --yes", "service rm db")
		})
	}
}

func TestRollbackMayNotMakeASecondWriter(t *testing.T) {
	const onData, onOther = "volumes: [{name: data, target: /data}]", "volumes: [{name: other, target: /data}]"
	setUp := func(t *testing.T, pgRevisions ...string) *clitest.FakeLeader {
		l := clitest.NewVolumeCluster(t).FakeLeader
		clitest.ApplyGood(t, l, onData)
		clitest.ApplyGood(t, l, onOther)
		for _, keys := range pgRevisions {
			clitest.WriteTestFile(t, "pg.yaml", "name: pg\nprivate: true\n"+keys+"\n")
			clitest.MustRun(t, "apply", "--yes", "--share", "-f", "pg.yaml")
			clitest.Propose(t, l, fsm.EndRollout{Service: "pg", Revision: clitest.NewestOf(l, "pg").Number, Outcome: fsm.Good})
		}
		return l
	}
	t.Run("same image", func(t *testing.T) {
		l := setUp(t, "image: db:1\n"+onData, "image: db:2\n"+onData)
		clitest.WantRejectedWithoutChange(t, l, "rollback db --yes", "'orchctl service rm pg'")
		clitest.WantRejectedWithoutChange(t, l, "rollback db pg", "--share")
		clitest.MustRun(t, "service", "rm", "pg", "--yes")
		clitest.MustRun(t, "rollback", "db")
	})
	t.Run("another image", func(t *testing.T) {
		setUp(t, "image: backup\n"+onData)
		clitest.WantText(t, clitest.WarningsOf(t, "rollback db"), "warning: service db would write to volume data at /data beside")
	})
	t.Run("the other has left", func(t *testing.T) {
		setUp(t, "image: db", "image: db\n"+onData)
		clitest.MustRun(t, "rollback", "pg")
		clitest.MustRun(t, "rollback", "db")
	})
	t.Run("already shared", func(t *testing.T) {
		setUp(t, "image: db\nvolumes: [{name: other, target: /data}, {name: logs, target: /l}]", "image: db\n"+onOther)
		if shown := clitest.WarningsOf(t, "rollback pg"); strings.Contains(shown, "two writers") {
			t.Errorf("want no remark on a volume that it writes to already:\n%s", shown)
		}
	})
}

func TestServicesOfOneFileMayShareAVolume(t *testing.T) {
	clitest.NewVolumeCluster(t)
	writeServices(t, oldDB)
	clitest.MustRun(t, "apply")
	writeServices(t, oldDB, renamedDB)
	if out := clitest.MustRun(t, "apply"); strings.Contains(out, "warning") || strings.Contains(out, "not in this file") {
		t.Errorf("want no remark:\n%s", out)
	}
}

func TestSecondWriterNeedsConfirmationInATerminal(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	writeServices(t, oldDB)
	clitest.MustRun(t, "apply")
	writeServices(t, "backup: {image: restic, volumes: ['data:/data']}")
	user := clitest.OpenPseudoTerminal(t)
	for _, answer := range []string{"n", "y"} {
		fmt.Fprintln(user, answer)
		if _, err := clitest.Run(t, "apply"); (err == nil) != (answer == "y") {
			t.Errorf("answer %s: error = %v", answer, err)
		}
		wantServiceExists(t, c, "backup", answer == "y")
	}
}

func TestScopedUserMayShareOnlyWithinItsProject(t *testing.T) {
	c, _ := clitest.ServeStaging(t)
	write := func(name, volume string) {
		clitest.WriteTestFile(t, "app.yaml", fmt.Sprintf("services: {%s: {image: 'app:1', volumes: ['files:/data']}}\nvolumes: {files: {%s}}\n", name, volume))
	}
	write("app", "")
	clitest.MustRun(t, "apply", "-f", "app.yaml", "-p", "staging")
	write("sidecar", "")
	clitest.WantRejected(t, "apply -f app.yaml -p staging --yes", "service rm staging-app", "--share")
	clitest.MustRun(t, "apply", "-f", "app.yaml", "-p", "staging", "--share")
	wantServiceExists(t, c, "staging-sidecar", true)
	write("reader", "external: true, name: data")
	clitest.WantRejected(t, "apply -f app.yaml -p staging --yes --share", "volume data does not belong")
}

func TestPreviewReplacesARenamedService(t *testing.T) {
	l := clitest.WithStaging(t)
	for _, service := range []string{oldDB, renamedDB} {
		_, stderr := clitest.PreviewUp(t, "volumes: {data: {}}\nservices:\n  web: {image: web, ports: ['80']}\n  "+service+"\n")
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
	c := clitest.NewVolumeCluster(t)
	c.Commit(fsm.PutService{Spec: appspec.Spec{Name: "blog", Project: "blog", Image: "x",
		Private: true}.WithDefaults()})
	writeServices(t, oldDB, "cron: {image: x}", "web: {image: x}", "debug: {image: x}")
	clitest.MustRun(t, "apply")
	writeServices(t, "backup: {image: restic, volumes: ['data:/data']}", "web: {image: x}", "debug: {image: x, profiles: [debug]}")
	if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Count(out, "cron") != 1 || !strings.Contains(out, "not in this file, and left as they are: cron, db\n") {
		t.Errorf("want cron and db to be listed once:\n%s", out)
	}
	if out := clitest.MustRun(t, "apply", "--dry-run", "--prune"); strings.Count(out, "cron") != 1 || strings.Contains(out, "left as they are") {
		t.Errorf("with --prune, want only the removals:\n%s", out)
	}
	stdout, stderr, err := clitest.RunWithStreams(t, "apply -o json")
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
	c := clitest.NewVolumeCluster(t)
	writeServices(t, oldDB)
	clitest.MustRun(t, "apply")
	wantLeaves := func(service, text string, want bool) {
		t.Helper()
		writeServices(t, service)
		out := strings.ReplaceAll(clitest.MustRun(t, "apply", "--dry-run", "--prune"), "\n      ", " ") // unwrapped
		if strings.Contains(out, text) != want {
			t.Errorf("%s: want %q = %t\n%s", service, text, want, out)
		}
	}
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", "empty", false) // it has never run
	c.Start("db", 1, "n1")
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['pgdata:/moved']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['./files:/data']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['data:/old', 'pgdata:/data']}", leaves, true)
	wantLeaves("db: {image: store, volumes: ['data:/data', 'pgdata:/more']}", "empty", false)
	wantLeaves("postgres: {image: store, volumes: ['pgdata:/data']}", "the data of service db stays in volume data\n", true)
	wantLeaves("cache: {image: other, volumes: ['pgdata:/data']}", "empty", false)

	c.Commit(fsm.StopService{Service: "db", Stopped: true})
	c.RemoveContainers("db")
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", leaves, true)
	c.RestoreVolumeAs("aside", fsm.RestoreSource{Key: "data", Backup: "4f1c"})
	file := "name: shop\nvolumes: {aside: {external: true}}\nservices: {old: {image: store, volumes: ['aside:/data']}}"
	clitest.WriteTestFile(t, "compose.yaml", file)
	if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "the service starts with") {
		t.Errorf("a restored volume is called empty:\n%s", out)
	}
	c.Deploy("other", appspec.ScopeCluster, "pgdata")
	c.Start("other", 1, "n1")
	wantLeaves("db: {image: store, volumes: ['pgdata:/data']}", "empty", false)
}

// An image's VOLUME is kept in a volume that is named after the service.
func TestPlanSaysThatARenamedServiceLeavesItsAnonymousVolume(t *testing.T) {
	clitest.NewVolumeCluster(t)
	writeServices(t, "db: {image: store, volumes: [/data]}")
	clitest.MustRun(t, "apply")
	writeServices(t, "postgres: {image: store, volumes: [/data]}")
	clitest.WantOutput(t, "apply --prune --dry-run", "starts with this empty volume", "the data of service db stays in volume db-data-")
}

func TestSnapshotRestoreDoesNotBringBackARenamedService(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	writeServices(t, oldDB)
	clitest.MustRun(t, "apply")
	clitest.MustRun(t, "snapshot", "save", "before.snap")
	writeServices(t, renamedDB)
	clitest.MustRun(t, "apply", "--prune", "--yes")
	clitest.WantRejected(t, "snapshot restore before.snap --yes", "'orchctl service rm postgres")
	wantServiceExists(t, c, "db", false)
	clitest.MustRun(t, "service", "rm", "postgres", "--yes")
	clitest.MustRun(t, "snapshot", "restore", "before.snap", "--yes")
	wantServiceExists(t, c, "db", true)
}

func TestApplyOfAServiceSeesTheStoredMountsOfTheOthers(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	writeServices(t, oldDB)
	clitest.MustRun(t, "apply")

	for _, mount := range []string{"pgdata:/data", "data:/old", "data:/data:ro"} {
		writeServices(t, "db: {image: 'store:1', volumes: ['"+mount+"']}", renamedDB)
		clitest.WantRejected(t, "apply postgres --yes", "beside service db", "apply that service too")
		wantServiceExists(t, c, "postgres", false)
	}

	writeServices(t, oldDB, renamedDB)
	clitest.MustRun(t, "apply", "postgres", "--yes")
}
