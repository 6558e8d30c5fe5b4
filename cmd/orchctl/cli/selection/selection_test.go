package selection_test

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// wantExecIn checks in which service an exec runs, and all of its stderr.
func wantExecIn(t *testing.T, args, service, stderrPattern string) {
	t.Helper()
	out, errOut, err := clitest.RunWithStreams(t, "exec "+args+" -- true")
	if !strings.HasPrefix(out, service+"/") || !regexp.MustCompile(`(?s)^`+stderrPattern+`\n?$`).MatchString(errOut) {
		t.Errorf("exec %s: stdout %q, stderr %q, error %v; want service %s and stderr %q", args, out, errOut, err, service, stderrPattern)
	}
}

func TestProjectIsChosenInOrder(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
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
	clitest.WantRejected(t, "exec staging-db -- true", "belongs to project staging")
	clitest.WantRejected(t, "exec none -- true", `"none" in project live`)
	clitest.WantRejected(t, "ps -p stagin", "no such project")

	t.Setenv("ORCH_PROJECT", "")
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/projects", `[{"name":"ci","scoped":true,"services":[{"name":"staging-web","name_in_file":"web"}]}]`))
	wantExecIn(t, "web", "staging-web", `project ci \(your only project\)`)
}

func TestIsolatedDirectoryNeverLeadsOutside(t *testing.T) {
	c := clitest.ServeTwoCopies(t, true)
	wantExecIn(t, "db", "staging-db", "project staging .*")
	clitest.WantRejected(t, "exec cache -- true", "if you mean service cache of project live, pass -p live")
	clitest.WriteTestFile(t, "compose.yaml", "name: staging\nservices: {db: {image: postgres}}\n")
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "service rm web", "does not define web, which is called staging-web")
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "volume rm db-data --yes", "which is called staging-db-data")
	wantExecIn(t, "cache", "cache", "warning: project staging .* has no service cache; .* of project live .*")
}

func TestNameThatTheFileLacksChangesNoIsolatedProject(t *testing.T) {
	c := clitest.ServeTwoCopies(t, false)
	clitest.MustRun(t, "project", "isolate", "live", "--yes")
	clitest.WriteTestFile(t, "compose.yaml", "name: blog\nservices: {app: {image: ghost}}\n")

	for _, args := range []string{"stop db --yes", "exec db -- true", "volume rm db-data --yes"} {
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, args, "of project live, pass -p live")
	}
	wantExecIn(t, "-p live db", "db", "project live .*")
	wantExecIn(t, "staging-db", "staging-db", "") // the prefix names the project

	if _, stderr, err := clitest.RunWithStreams(t, "history db"); err != nil || !strings.Contains(stderr, "project live") {
		t.Errorf("history db: %v with %q, want only a warning", err, stderr)
	}
}

func TestDirectoryOfARemovedProjectNeverLeadsIntoAnIsolatedOne(t *testing.T) {
	clitest.NewVolumeCluster(t)
	clitest.WriteTestFile(t, "compose.yaml", "name: staging\nservices: {db: {image: postgres}}\n")
	clitest.MustRun(t, "apply", "-p", "live")
	clitest.MustRun(t, "project", "isolate", "live", "--yes")
	if out, _, err := clitest.RunWithStreams(t, "stop db --wait 0"); err == nil || !strings.Contains(err.Error(), "pass -p live") {
		t.Errorf("stop db: output %q, error %v; want a refusal that names -p live", out, err)
	}
}

func TestBrokenFileIsNeverSilent(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	clitest.WriteTestFile(t, "compose.yaml", "name: staging\nservices: [\n")
	wantExecIn(t, "db", "staging-db", "warning: cannot read the Compose file .*using staging-db of project staging\n.*")
	wantExecIn(t, "cache", "cache", "warning: cannot read the Compose file .*using service cache of project live.*")
	clitest.WantRejected(t, "down --yes", "cannot tell which project")
	clitest.WantRejected(t, "stop --yes", "cannot tell which project")
	clitest.WriteTestFile(t, "compose.yaml", "name: ${NAME:?}\n"+clitest.ShopFile)
	wantExecIn(t, "db", "db", "warning: .*needs a variable.*of project live.*")
	clitest.WriteTestFile(t, ".env", "NAME=staging\n")
	wantExecIn(t, "db", "staging-db", "project staging .*")
	clitest.WriteTestFile(t, ".env", "'\n")
	os.Remove("compose.yaml")
	wantExecIn(t, "db", "db", "")
}

// The postgres script of dff53afc compares the result of "orchctl exec db … 2>&1" with a value.
func TestCapturedOutputOfExecHasNoNotices(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	clitest.WriteTestFile(t, "etcd.yaml", "name: etcd\nproject: postgres\nimage: a:1\nprivate: true\n")
	clitest.MustRun(t, "apply", "-f", "etcd.yaml")
	clitest.WriteTestFile(t, "compose.yaml", "name: staging\n"+strings.Replace(clitest.ShopFile, "  cache:", "  etcd: {profiles: [dev]}\n  cache:", 1))
	for name, want := range map[string]string{"db": "staging-db/", "etcd": "etcd/", "cache": "warning: "} {
		if out, _ := clitest.Run(t, "exec", name, "--", "true"); !strings.HasPrefix(out, want) {
			t.Errorf("exec %s printed %q, want it to start with %q", name, out, want)
		}
	}
}

func TestFailedLookupOfProjectsStopsTheCommand(t *testing.T) {
	c := clitest.ServeTwoCopies(t, false)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == "/v1/projects" && clitest.RespondWithTimeout(w, r)
	})
	for _, args := range []string{"stop db", "service rm db", "exec db -- true", "stop --yes", "down --yes", "ls -p staging"} {
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, args, "the node gave up")
	}
}

func TestListsAreFilteredByAnExplicitProject(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	ofLive := regexp.MustCompile(`(^|[^-\w])(cache|db-data)`)
	for _, list := range []string{"ls", "ls -o json", "get", "events", "events -o json", "volume ls", "logs", "logs -f"} {
		out, _, err := clitest.RunWithStreams(t, list+" -p staging")
		if out = strings.ReplaceAll(out, "db-data: staging", ""); err != nil || ofLive.MatchString(out) || !strings.Contains(out, "db") {
			t.Errorf("%s -p staging: %v; want only that project:\n%s", list, err, out)
		}
	}
	clitest.WantOutput(t, "ls", "cache", "staging-db")
	if out, _, _ := clitest.RunWithStreams(t, "__completeNoDesc stop -p staging db ''"); !strings.HasPrefix(out, "web\n:") {
		t.Errorf("completion = %q, want web", out)
	}
}
