package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const selectableFile = `name: shop
services:
  web:
    image: "web:${TAG:-1}"
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {image: "web:${TAG:-1}", depends_on: [Main_DB]}
  Main_DB: {image: db}
  api: {image: api}
  worker: {image: "worker:${TAG:-1}", environment: {API: "http://api:9000"}, blkio_config: {weight: 300}}
  debug: {image: debug, profiles: [tools], depends_on: [shell]}
  shell: {image: shell, profiles: [tools]}
  mail: {image: mail, profiles: [tools]}
  idle: {image: idle, scale: 0}
`

func serveSelectable(t *testing.T, more string) *clitest.VolumeCluster {
	t.Helper()
	c := clitest.NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	clitest.WriteTestFile(t, "compose.yaml", selectableFile+more)
	return c
}

func wantRevisions(t *testing.T, c *clitest.VolumeCluster, want map[string]uint64) {
	t.Helper()
	for service, number := range want {
		if got := clitest.NewestOf(c.FakeLeader, service).Number; got != number {
			t.Errorf("%s has revision %d, want %d", service, got, number)
		}
	}
}

func TestApplyOfServicesAddsOnlyTheirDependencies(t *testing.T) {
	for names, want := range map[string]string{
		"web":        "shop/main-db shop/migrate shop/web",
		"Main_DB":    "shop/main-db",
		"main-db":    "shop/main-db",
		"api worker": "shop/api shop/worker",
		"debug":      "shop/debug shop/shell",
	} {
		t.Run(names, func(t *testing.T) {
			c := serveSelectable(t, "")
			clitest.MustRun(t, strings.Fields("apply "+names)...)
			clitest.WantServices(t, c.FakeLeader, want)
		})
	}
}

// Only web shows that migrate runs once, and only worker shows the port of api.
func TestServiceGetsTheSpecOfAWholeApply(t *testing.T) {
	for _, isolated := range []bool{false, true} {
		c := serveSelectable(t, "")
		if isolated {
			clitest.MustRun(t, "project", "create", "shop")
		}

		clitest.MustRun(t, "apply", "migrate", "api")
		clitest.MustRun(t, "apply", "--yes")
		for _, sv := range c.View().Services {
			if revision := sv.Newest().Number; revision != 1 {
				t.Errorf("isolated = %v: %s has revision %d, want 1", isolated, sv.Name, revision)
			}
		}
	}
}

func TestApplyOfAServiceLeavesTheOthersAlone(t *testing.T) {
	c := serveSelectable(t, "  old: {image: old}\n")
	clitest.MustRun(t, "apply")
	c.EndRollouts(fsm.Good, "web", "migrate", "main-db", "api", "worker", "old")
	clitest.WriteTestFile(t, "compose.yaml", selectableFile)
	t.Setenv("TAG", "2")

	out := clitest.MustRun(t, "apply", "web", "--yes")
	wantRevisions(t, c, map[string]uint64{"web": 2, "migrate": 2, "main-db": 1, "worker": 1, "old": 1})
	for _, other := range []string{"worker", "service old", "not in", "debug", "idle"} {
		if strings.Contains(out, other) {
			t.Errorf("the output mentions %q:\n%s", other, out)
		}
	}

	c.EndRollouts(fsm.Good, "web", "migrate")
	if d := c.LatestDeployment(); d.Number != 2 || d.Result() != fsm.Good || len(d.Services) != 6 {
		t.Errorf("deployment = %+v, want a good number 2 with all six services", d)
	}

	clitest.MustRun(t, "rollback", "-p", "shop", "--to", "1", "--yes")
	wantRevisions(t, c, map[string]uint64{"web": 3, "worker": 1, "old": 1})
}

func TestForceReplacesOnlyTheNamedServices(t *testing.T) {
	c := serveSelectable(t, "")
	clitest.MustRun(t, "apply")
	clitest.MustRun(t, "apply", "web", "--force", "--yes")
	wantRevisions(t, c, map[string]uint64{"web": 2, "migrate": 1, "main-db": 1, "worker": 1})
}

func TestApplyOfAServiceBuildsOnlyItsImages(t *testing.T) {
	serveSelectable(t, "  one: {build: .}\n  two: {build: .}\n")
	clitest.WriteTestFile(t, "Dockerfile", "FROM scratch\n")

	out := clitest.MustRun(t, "apply", "one", "--dry-run")
	if !strings.Contains(out, "shop-one") || strings.Contains(out, "shop-two") {
		t.Errorf("want a build of shop-one alone:\n%s", out)
	}
}

func TestErrorsOfOtherServicesDoNotStopAnApply(t *testing.T) {
	c := serveSelectable(t, `  unbuilt: {build: ./absent}
  unset: {image: x, env_file: absent.env, depends_on: {api: {condition: service_completed_successfully}}}
  host: {image: x, network_mode: host}
`)
	clitest.WantRejected(t, "apply", "absent")
	clitest.WantRejected(t, "apply unset", "absent.env")

	clitest.WantOutput(t, "apply api", "not read, because of errors", "unbuilt", "unset", "host")
	clitest.WantServices(t, c.FakeLeader, "shop/api")
	if !clitest.NewestOf(c.FakeLeader, "api").Spec.RunOnce {
		t.Error("api does not run once, although a service waits for it to complete")
	}
}

func TestErrorsOfTheServiceThatBuildsTheImageStopAnApply(t *testing.T) {
	c := serveSelectable(t, `  app: {build: ., image: shop, network_mode: host}
  queue: {image: "shop:latest"}
  cron: {build: ., image: shop}
`)
	clitest.WriteTestFile(t, "Dockerfile", "FROM scratch\n")

	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "apply queue --dry-run", "builds the image of queue")
	clitest.WantOutput(t, "apply cron --dry-run", "not read, because of errors")
}

func TestMistakenArgumentsOfApplyChangeNothing(t *testing.T) {
	c := serveSelectable(t, "")
	clitest.WriteTestFile(t, "production", selectableFile)
	clitest.WriteRelease(t, 1, "", "")

	for args, want := range map[string]string{
		"web wroker":               `no service "wroker": did you mean worker?`,
		"nothing-alike":            "expected one of Main_DB, api,",
		"-f shop.yaml wroker":      "did you mean worker?",
		"compose.yaml":             "run 'orchctl apply -f compose.yaml'",
		"-f compose.yaml prod.yml": "run 'orchctl apply -f prod.yml'",
		"production":               "run 'orchctl apply -f production'",
		"idle":                     "has 0 replicas",
		"web --prune":              "--prune concerns the whole project",
		"web --adopt":              "--adopt concerns the whole project",
		"web --take-over":          "--take-over concerns the whole project",
	} {
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, "apply "+args, want)
	}
}

func TestApplyOfASpecFollowsItsDependencies(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteRelease(t, 1, "", "---\n{name: api, project: shop, image: api, private: true, depends_on: {db: started}}\n")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "api")
	clitest.WantServices(t, c.FakeLeader, "shop/api shop/db:data")
}

func TestAtomicApplyOfAServiceRollsBackOnlyThat(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	result := c.RunInBackground("apply -f shop.yaml worker -y --atomic")
	c.WaitForRevision("worker", 2)
	c.EndRollouts(fsm.Failed, "worker")
	c.WaitForRevision("worker", 3)
	c.EndRollouts(fsm.Good, "worker")

	_, err := result()
	clitest.WantError(t, err, "project shop was rolled back to deployment 1")
	wantRevisions(t, c, map[string]uint64{"web": 1, "db": 1})
}

func TestApplyOfAServiceWarnsOfAMigrationThatDoesNotRun(t *testing.T) {
	c := serveSelectable(t, `  app: {image: "worker:${TAG:-1}", x-orch: {before: [migrate]}}`+"\n")
	clitest.MustRun(t, "apply", "worker")
	c.EndRollouts(fsm.Good, "worker")
	t.Setenv("TAG", "2")

	clitest.WantOutput(t, "apply worker --dry-run", "service worker shares its code with app, whose before command")
	if out := clitest.MustRun(t, "apply", "worker", "app", "--dry-run"); strings.Contains(out, "shares its code") {
		t.Errorf("want no warning if the migration runs:\n%s", out)
	}
}
