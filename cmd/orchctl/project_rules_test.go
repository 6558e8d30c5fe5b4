package main

import (
	"bytes"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/pflag"

	"orch/agent/api"
	"orch/fsm"
)

const shopFile = `services:
  db: {image: postgres, container_name: pg, volumes: ['db_data:/data']}
  web: {image: "${IMAGE:?}", depends_on: [db]}
  cache: {image: redis, profiles: [full]}
volumes: {db_data: }
`

// serveTwoCopies applies shopFile as the open project live, and without its cache as staging. It
// leaves the file in the current directory as that of staging, without its variable.
func serveTwoCopies(t *testing.T, isolated bool) *volumeCluster {
	t.Helper()
	c := newVolumeCluster(t)
	if isolated {
		c.commit(fsm.PutProject{Name: "staging", Isolated: true})
	}
	writeTestFile(t, "compose.yaml", "name: staging\n"+shopFile)
	writeTestFile(t, "app.env", "IMAGE=app:1\n")
	mustRun(t, "apply", "--env-file", "app.env", "-p", "live", "--profile", "full")
	mustRun(t, "apply", "--env-file", "app.env", "--separate")
	return c
}

// runWithStreams runs orchctl with separate streams. An empty argument is written as two quotes.
func runWithStreams(t *testing.T, line string) (stdout, stderr string, err error) {
	t.Helper()
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "''", "")
	}
	var out, errOut bytes.Buffer
	err = run(t.Context(), args, &out, &errOut)
	return out.String(), errOut.String(), err
}

// wantExecIn checks in which service an exec runs, and all of its stderr.
func wantExecIn(t *testing.T, args, service, stderrPattern string) {
	t.Helper()
	out, errOut, err := runWithStreams(t, "exec "+args+" -- true")
	if !strings.HasPrefix(out, service+"/") || !regexp.MustCompile(`(?s)^`+stderrPattern+`\n?$`).MatchString(errOut) {
		t.Errorf("exec %s: stdout %q, stderr %q, error %v; want service %s and stderr %q", args, out, errOut, err, service, stderrPattern)
	}
}

func TestEveryCommandWithNamesKnowsItsProject(t *testing.T) {
	c := serveTwoCopies(t, false)
	writeTestFile(t, "other.yaml", "name: other\nproject: live\nimage: a:1\nprivate: true\nvolumes: [{name: theirs, target: /d, scope: cluster}]\n")
	mustRun(t, "apply", "-f", "other.yaml", "--yes")
	for _, cmd := range leafCommands((&app{}).rootCommand()) {
		name := commandName(cmd)
		if name == "postgres create" { // it needs a database; postgres_attach_test.go has this case
			continue
		}
		var lines []string
		switch usage := strings.Fields(cmd.Use + " -")[1]; {
		case strings.Contains(usage, "SERVICE"), strings.Contains(usage, "VOLUME"), cmd.Parent().Name() == "volume" && usage == "NAME":
			arg := "theirs"
			if strings.Contains(usage, "SERVICE") {
				arg = "other"
			}
			if len(strings.Fields(cmd.Use)) > 2 {
				arg += " 2"
			}
			if lines = append(lines, arg); strings.Contains(usage, "…") {
				lines = append(lines, "web "+arg)
			}
		case strings.Contains(cmd.Use, "SERVICE"):
			t.Errorf("%s: selection.Rule only handles names in the first arguments", name)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name == "service" || f.Name == "volume" {
				lines = append(lines, "--"+f.Name+" "+map[string]string{"service": "other", "volume": "theirs"}[f.Name])
			}
		})
		for _, line := range lines { // a failure here usually means that the command does not use selection.Bind
			wantRejectedWithoutChange(t, c.fakeLeader, name+" -p staging "+line, "belongs to project live, not to staging")
		}
	}
}

func TestEveryListKnowsItsProject(t *testing.T) {
	serveTwoCopies(t, false)
	lists := regexp.MustCompile(`^(List|Show|Print|Back up) .*\b(services?|volumes?|containers|jobs|backups)\b`)
	var checked []string
	for _, cmd := range leafCommands((&app{}).rootCommand()) {
		if lists.MatchString(cmd.Short) && cmd.ValidateArgs(nil) == nil {
			checked = append(checked, commandName(cmd))
			wantRejected(t, commandName(cmd)+" -p none", "no such project") // or it does not use selection.Bind
		}
	}
	for _, name := range []string{"ls", "ps", "volume ls", "job ls", "backup status"} {
		if !slices.Contains(checked, name) {
			t.Errorf("checked %q, want %s among them", checked, name)
		}
	}
}

func TestProjectIsChosenInOrder(t *testing.T) {
	serveTwoCopies(t, false)
	const fromFile = `project staging \(from compose.yaml\)`
	wantExecIn(t, "db", "staging-db", fromFile)
	wantExecIn(t, "pg/2", "staging-db", fromFile)
	wantExecIn(t, "staging-db", "staging-db", fromFile)
	wantExecIn(t, "cache", "cache", "warning: project staging .* has no service cache; using service cache of project live .*")
	wantExecIn(t, "-p '' db", "db", "")
	wantExecIn(t, "--project-name live pg", "db", `project live \(from --project\)`)
	t.Setenv("ORCH_PROJECT", "live")
	wantExecIn(t, "db", "db", `project live \(from \$ORCH_PROJECT\)`)
	wantExecIn(t, "--project staging db", "staging-db", "project staging .*")
	wantExecIn(t, "-p '' staging-db", "staging-db", "")
	wantRejected(t, "exec staging-db -- true", "belongs to project staging")
	wantRejected(t, "exec none -- true", `"none" in project live`)
	wantRejected(t, "ps -p stagin", "no such project")

	t.Setenv("ORCH_PROJECT", "")
	interceptRequests(t, respondAt("/v1/projects", `[{"name":"ci","scoped":true,"services":[{"name":"staging-web","name_in_file":"web"}]}]`))
	wantExecIn(t, "web", "staging-web", `project ci \(your only project\)`)
}

func TestIsolatedDirectoryNeverLeadsOutside(t *testing.T) {
	c := serveTwoCopies(t, true)
	wantExecIn(t, "db", "staging-db", "project staging .*")
	wantRejected(t, "exec cache -- true", "if you mean service cache of project live, pass -p live")
	writeTestFile(t, "compose.yaml", "name: staging\nservices: {db: {image: postgres}}\n")
	wantRejectedWithoutChange(t, c.fakeLeader, "service rm web", "does not define web, which is called staging-web")
	wantRejectedWithoutChange(t, c.fakeLeader, "volume rm db-data --yes", "which is called staging-db-data")
	wantExecIn(t, "cache", "cache", "") // the file does not define it any more
}

func TestDirectoryOfARemovedProjectNeverLeadsIntoAnIsolatedOne(t *testing.T) {
	newVolumeCluster(t)
	writeTestFile(t, "compose.yaml", "name: staging\nservices: {db: {image: postgres}}\n")
	mustRun(t, "apply", "-p", "live")
	mustRun(t, "project", "isolate", "live", "--yes")
	if out, _, err := runWithStreams(t, "stop db --wait 0"); err == nil || !strings.Contains(err.Error(), "pass -p live") {
		t.Errorf("stop db: output %q, error %v; want a refusal that names -p live", out, err)
	}
}

func TestBrokenFileIsNeverSilent(t *testing.T) {
	serveTwoCopies(t, false)
	writeTestFile(t, "compose.yaml", "name: staging\nservices: [\n")
	wantExecIn(t, "db", "staging-db", "warning: cannot read the Compose file .*using staging-db of project staging\n.*")
	wantExecIn(t, "cache", "cache", "warning: cannot read the Compose file .*using service cache of project live.*")
	wantRejected(t, "down --yes", "cannot tell which project")
	wantRejected(t, "stop --yes", "cannot tell which project")
	writeTestFile(t, "compose.yaml", "name: ${NAME:?}\n"+shopFile)
	wantExecIn(t, "db", "db", "warning: .*needs a variable.*of project live.*")
	writeTestFile(t, ".env", "NAME=staging\n")
	wantExecIn(t, "db", "staging-db", "project staging .*")
	writeTestFile(t, ".env", "'\n")
	os.Remove("compose.yaml")
	wantExecIn(t, "db", "db", "")
}

// The postgres script of dff53afc compares the result of "orchctl exec db … 2>&1" with a value.
func TestCapturedOutputOfExecHasNoNotices(t *testing.T) {
	serveTwoCopies(t, false)
	writeTestFile(t, "etcd.yaml", "name: etcd\nproject: postgres\nimage: a:1\nprivate: true\n")
	mustRun(t, "apply", "-f", "etcd.yaml")
	writeTestFile(t, "compose.yaml", "name: staging\n"+strings.Replace(shopFile, "  cache:", "  etcd: {profiles: [dev]}\n  cache:", 1))
	for name, want := range map[string]string{"db": "staging-db/", "etcd": "etcd/", "cache": "warning: "} {
		if out, _ := runCLI(t, "exec", name, "--", "true"); !strings.HasPrefix(out, want) {
			t.Errorf("exec %s printed %q, want it to start with %q", name, out, want)
		}
	}
}

func TestFailedLookupOfProjectsStopsTheCommand(t *testing.T) {
	c := serveTwoCopies(t, false)
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == "/v1/projects" && respondWithTimeout(w, r)
	})
	for _, args := range []string{"stop db", "service rm db", "exec db -- true", "stop --yes", "down --yes", "ls -p staging"} {
		wantRejectedWithoutChange(t, c.fakeLeader, args, "the node gave up")
	}
}

func TestOlderNodeKnowsTheNamesOfTheFile(t *testing.T) {
	c := serveTwoCopies(t, false)
	reader := make(chan struct{})
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		select {
		case <-reader:
			if r.URL.Path == "/v1/owners" {
				http.Error(w, `{"error":{"code":"forbidden","message":"permission denied"}}`, http.StatusForbidden)
				return true
			}
		default:
		}
		if r.URL.Path == "/v1/projects" {
			r.URL.Path = "/v1/none"
		}
		return false
	})
	wantExecIn(t, "pg", "staging-db", "project staging .*")
	wantExecIn(t, "cache", "cache", "warning: .*of project live.*")
	mustRun(t, "stop", "-p", "staging")
	if got := eventOrder(c, "service-stopped"); got != "staging-web staging-db" {
		t.Errorf("stopped %s, want web before db", got)
	}
	close(reader)
	wantOutput(t, "logs db", "staging-db/1")
}

func TestListsAreFilteredByAnExplicitProject(t *testing.T) {
	serveTwoCopies(t, false)
	ofLive := regexp.MustCompile(`(^|[^-\w])(cache|db-data)`)
	for _, list := range []string{"ls", "ls -o json", "get", "events", "events -o json", "volume ls", "logs", "logs -f"} {
		out, _, err := runWithStreams(t, list+" -p staging")
		if out = strings.ReplaceAll(out, "db-data: staging", ""); err != nil || ofLive.MatchString(out) || !strings.Contains(out, "db") {
			t.Errorf("%s -p staging: %v; want only that project:\n%s", list, err, out)
		}
	}
	wantOutput(t, "ls", "cache", "staging-db")
	if out, _, _ := runWithStreams(t, "__completeNoDesc stop -p staging db ''"); !strings.HasPrefix(out, "web\n:") {
		t.Errorf("completion = %q, want web", out)
	}
}

// eventOrder returns the services of the events of one kind, oldest first.
func eventOrder(c *volumeCluster, kind string) string {
	var services []string
	for _, e := range c.View().Events {
		if e.Kind == kind {
			services = append(services, e.Service)
		}
	}
	return strings.Join(services, " ")
}

func TestWholeProjectFollowsDependencies(t *testing.T) {
	c := serveTwoCopies(t, true)
	writeTestFile(t, "migrate.yaml", "name: migrate\nproject: staging\nimage: a:1\nrun_once: true\ndepends_on: {web: started}\n")
	mustRun(t, "apply", "-f", "migrate.yaml")
	wantRejectedWithoutChange(t, c.fakeLeader, "stop", "pass --yes")
	mustRun(t, "stop", "-p", "staging")
	wantRejectedWithoutChange(t, c.fakeLeader, "restart -p staging", "has no running service")
	mustRun(t, "start", "--wait", "0")
	if got, want := eventOrder(c, "service-stopped")+", "+eventOrder(c, "service-started"),
		"staging-migrate staging-web staging-db, staging-db staging-web staging-migrate"; got != want {
		t.Errorf("stopped, started = %s; want %s", got, want)
	}
	out, errOut, err := runWithStreams(t, "restart --yes --wait 0 -o json")
	if got := strings.Join(strings.Fields(out), ""); err != nil || got != `{"restarted":"staging-db"}{"restarted":"staging-web"}` ||
		!strings.Contains(errOut, "staging-migrate runs once") {
		t.Errorf("restart: %v\n%s%s", err, out, errOut)
	}
	wantRejected(t, "restart -p staging --wait 1ms", "not restarted: staging-web")
	if _, _, err := runWithStreams(t, "stop -p '' --yes"); err == nil || !strings.Contains(err.Error(), "no project was chosen") {
		t.Errorf("stop without a project: %v", err)
	}
}

func TestRollbackNamesServicesOnTheSameImage(t *testing.T) {
	c := newVolumeCluster(t)
	for _, image := range []string{"app:1", "app:2"} {
		writeTestFile(t, "compose.yaml", strings.ReplaceAll(
			"name: shop\nservices: {web: {image: I, container_name: www}, worker: {image: I}, cron: {image: I}, db: {image: pg}}\n", "I", image))
		mustRun(t, "apply", "--yes")
		for _, sv := range c.View().Services {
			c.ProposeHere(t.Context(), fsm.EndRollout{Service: sv.Name, Revision: sv.Newest().Number, Outcome: fsm.Good})
		}
	}
	wantRejectedWithoutChange(t, c.fakeLeader, "rollback web db", "nothing was done")
	wantRejectedWithoutChange(t, c.fakeLeader, "rollback web worker --to 1", "takes one service")
	out, errOut, err := runWithStreams(t, "rollback web www worker")
	if err != nil || strings.Count(out, "from revision 2 to revision 1") != 2 || strings.Count(out, "\n") != 2 ||
		!strings.Contains(errOut, "app:2, which its project still runs in cron;") {
		t.Errorf("rollback: %v\n%s%s", err, out, errOut)
	}
	if _, errOut, err := runWithStreams(t, "rollback cron"); err != nil || strings.Contains(errOut, "note:") {
		t.Errorf("rollback of the last service: %v\n%s", err, errOut)
	}
}

func TestDownKeepsWhatMayNotBeTheProjects(t *testing.T) {
	c := newVolumeCluster(t)
	os.Mkdir("uploads", 0o700)
	writeTestFile(t, "shop.yaml", `name: shop
services:
  db: {image: pg, volumes: ['data:/a', 'ext:/b', 'both:/c', './uploads:/d', '/anonymous']}
  web: {image: web, depends_on: [db]}
volumes: {data: , both: , ext: {external: true}}
`)
	writeTestFile(t, "reader.yaml", "name: reader\nimage: a:1\nprivate: true\nvolumes: [{name: both, target: /d}]\n")
	mustRun(t, "apply", "-f", "shop.yaml")
	mustRun(t, "apply", "-f", "reader.yaml", "--yes")
	wantPlan := func(args string, want ...string) {
		t.Helper()
		before := c.View().Applied
		_, plan, err := runWithStreams(t, args)
		for _, line := range want {
			if !regexp.MustCompile(line).MatchString(plan) || err == nil || c.View().Applied != before {
				t.Errorf("%s: %v; want no change, and %q in\n%s", args, err, line, plan)
			}
		}
	}
	wantPlan("down -p shop", "remove service db", "keep volume data")
	wantPlan("down -p shop --volumes", "delete volume data", "delete volume db-anonymous", "keep volume ext: it is external",
		"keep volume both: service reader", `keep volume uploads-\w+: .*directory`)

	mustRun(t, "down", "-p", "shop", "--volumes", "--yes")
	wantServices(t, c.fakeLeader, "/reader:both")
	if got := strings.Join(c.View().ProjectVolumes("shop"), " "); !regexp.MustCompile(`^both ext uploads-\w+$`).MatchString(got) {
		t.Errorf("volumes = %s, want both, ext and uploads", got)
	}
	if got := eventOrder(c, "service-removing"); got != "web db" {
		t.Errorf("removed %s, want web before db", got)
	}
	wantOutput(t, "down -p shop", "nothing changed")
}

func TestDownOfAnIsolatedProjectNeedsNoFile(t *testing.T) {
	c := serveTwoCopies(t, true)
	os.Remove("compose.yaml")
	mustRun(t, "down", "-p", "staging", "--yes")
	wantServices(t, c.fakeLeader, "live/cache live/db:db-data live/web")
	mustRun(t, "down", "-p", "staging", "--volumes", "--yes")
	if live, staging := c.View().ProjectVolumes("live"), c.View().ProjectVolumes("staging"); len(live) != 1 || len(staging) != 0 {
		t.Errorf("volumes of live = %v and of staging = %v, want only that of live", live, staging)
	}
	interceptRequests(t, respondAt("/v1/overview", `{"user":"ci","role":"deploy"}`))
	wantRejectedWithoutChange(t, c.fakeLeader, "down -p live --volumes --yes", api.ErrForbidden.Error())
}

func TestDownRemovesAServiceThatTheNodeHadNotYetApplied(t *testing.T) {
	c := serveTwoCopies(t, true)
	var caughtUp atomic.Bool
	lagging := respondAt("/v1/projects", `[{"name":"staging","services":[{"name":"staging-web"}]}]`)
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/owners" {
			caughtUp.Store(true)
		}
		return !caughtUp.Load() && lagging(w, r)
	})
	mustRun(t, "down", "-p", "staging", "--yes", "--wait", "30s")
	wantServices(t, c.fakeLeader, "live/cache live/db:db-data live/web")
}
