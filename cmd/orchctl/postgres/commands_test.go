package postgres_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// postgresCluster has scripted programs in place of the containers. scripts/test/e2e runs the real ones.
type postgresCluster struct {
	*clitest.VolumeCluster
	specs string // the directory

	scriptMu  sync.Mutex
	programs  map[string]func(api.ExecStreams) int // by a part of the command line
	responses map[string]string                    // by path
	ran       []string
}

func prints(text string) func(api.ExecStreams) int {
	return func(s api.ExecStreams) int { io.WriteString(s.Out, text); return 0 }
}

func failsWith(text string) func(api.ExecStreams) int {
	return func(s api.ExecStreams) int { io.WriteString(s.Err, text); return 3 }
}

const printedURL = "://shop:secret@orch-postgres.orch:5432/shop?sslmode=require\n"

// servePostgres has three nodes that are alive, no Docker, and the named files of specs/ as services.
func servePostgres(t *testing.T, services ...string) *postgresCluster {
	specs, _ := filepath.Abs("specs")
	c := &postgresCluster{VolumeCluster: clitest.NewVolumeCluster(t), specs: specs,
		responses: map[string]string{"/v1/ps": `[{"service":"db","number":1,"ready":false},{"service":"db","number":2,"ready":true}]`},
		programs: map[string]func(api.ExecStreams) int{"pg_stat_replication": prints("t\n"),
			"databases create": prints("postgres" + printedURL), "databases url": prints("postgres" + printedURL)}}
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none.sock"))
	c.Mu.Lock()
	c.Key, c.ExecHook = make([]byte, 32), c.runProgram
	for i := range c.ClusterStatus.Nodes {
		c.ClusterStatus.Nodes[i].Status = fsm.NodeAlive
	}
	c.Mu.Unlock()
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		c.scriptMu.Lock()
		defer c.scriptMu.Unlock()
		body, found := c.responses[r.URL.Path]
		return found && clitest.RespondAt(r.URL.Path, body)(w, r)
	})
	for _, name := range services {
		c.install(name, func(spec string) string { return spec })
	}
	return c
}

func (c *postgresCluster) install(name string, edit func(string) string) {
	spec, err := os.ReadFile(filepath.Join(c.specs, name+".yaml"))
	if err != nil {
		c.T.Fatal(err)
	}
	clitest.WriteTestFile(c.T, "spec.yaml", edit(string(spec)+"image: pg:1\nsecret_env: {TLS_KEY: key}\n"))
	clitest.MustRun(c.T, "apply", "-f", "spec.yaml", "--yes")
}

func (c *postgresCluster) runProgram(r api.ExecRequest, streams api.ExecStreams) int {
	line, program := fmt.Sprintf("%s/%d %s", r.Service, r.Number, strings.Join(r.Command, " ")), prints("")
	c.scriptMu.Lock()
	c.ran = append(c.ran, line)
	for part, p := range c.programs {
		if strings.Contains(line, part) {
			program = p
		}
	}
	c.scriptMu.Unlock()
	return program(streams)
}

func (c *postgresCluster) script(part string, program func(api.ExecStreams) int) {
	c.scriptMu.Lock()
	defer c.scriptMu.Unlock()
	c.programs[part] = program
}

func (c *postgresCluster) respond(path, body string) {
	c.scriptMu.Lock()
	defer c.scriptMu.Unlock()
	c.responses[path] = body
}

// commands returns the command lines that have run since the last call.
func (c *postgresCluster) commands() string {
	c.scriptMu.Lock()
	defer c.scriptMu.Unlock()
	defer func() { c.ran = nil }()
	return strings.Join(c.ran, "\n") + "\n"
}

func (c *postgresCluster) spec(service string) appspec.Spec {
	s, _ := c.View().Service(service)
	return s.Spec
}

func (c *postgresCluster) listDumps(backups string) {
	c.respond("/v1/volumes/postgres-databases/backups", `{"backups":[`+backups+`]}`)
	c.respond("/v1/volumes/postgres-data/backups", `{}`)
}

// TestPostgresRefuses covers what must fail before anything is changed.
func TestPostgresRefuses(t *testing.T) {
	installed := func(c *postgresCluster) {
		c.install("etcd", strings.Clone)
		c.install("db", strings.Clone)
	}
	oldImage := func(c *postgresCluster) { installed(c); c.script("/usr/bin/archive", failsWith("")) }
	for _, tc := range []struct {
		name, args, want string
		prepare          func(*postgresCluster)
	}{
		{"unknown flag", "start --replicas 5", "unknown flag: --replicas", nil},
		{"empty image", "update --image=", "expected the name of an image", nil},
		{"no cluster", "start", "cannot list the services", func(c *postgresCluster) { c.respond("/v1/overview", "?") }},
		{"scoped user", "ls", "user ci is limited to projects", func(c *postgresCluster) {
			clitest.ServeScopedUser(c.T, c.VolumeCluster, func(*server.Backend) {})
		}},
		{"another db", "start", "the service db exists, but this command did not create it",
			func(c *postgresCluster) { c.Deploy("db", appspec.ScopeCluster) }},
		{"a dead node", "start", "needs three nodes, but 2 are alive", func(c *postgresCluster) {
			c.Mu.Lock()
			defer c.Mu.Unlock()
			c.ClusterStatus.Nodes[1].Status = fsm.NodeDead
		}},
		{"a failed build", "start", "cannot build the image here", func(c *postgresCluster) {
			c.respond("/v1/images/platform", `{"platform":"linux/arm64"}`)
		}},
		{"another image", "start --image pg:2", "orchctl postgres update --image pg:2", installed},
		{"not started", "acts-spec", "the database is not set up", nil},
		{"not updated", "create shop", "first run 'orchctl postgres update'", func(c *postgresCluster) {
			c.install("etcd", strings.Clone)
			c.install("db", func(spec string) string { return strings.ReplaceAll(spec, "postgres-databases", "other") })
		}},
		{"old image for an extension", "create shop --extension vector", "too old for --extension", oldImage},
		{"old image for the archive", "archive on", "first run 'orchctl postgres update'", oldImage},
		{"a bad project", "create shop --project a]b", "--project a]b: expected the name of a project", nil},
		{"a taken alias", "create shop", "must be an alias of db, and of nothing else", func(c *postgresCluster) {
			c.install("etcd", strings.Clone)
			c.install("db", func(spec string) string { return strings.Replace(spec, "[orch-postgres]", "[]", 1) })
			c.Deploy("orch-postgres", appspec.ScopeCluster)
		}},
		{"the password of app", "password app", "is the secret APP_PASSWORD", nil},
		{"drop without a terminal", "drop shop", "confirm that with --yes", nil},
		{"a bad interval", "backup --every 1h/2", `"1h/2" for "--every"`, nil},
		{"no interval", "backup", "expected --every DURATION", nil},
		{"only new dumps", "recover", "found no dump of an earlier cluster",
			func(c *postgresCluster) { c.listDumps(`{"id":"1a","cluster":"new","current":true}`) }},
		{"dumps of two clusters", "recover", "pass --from ID",
			func(c *postgresCluster) { c.listDumps(`{"id":"1a","cluster":"a"},{"id":"2b","cluster":"b"}`) }},
		{"no archive", "recover --at latest", "orchctl volume restore postgres-archive", nil},
		{"a time in a gap", "recover --at 10m", "the archive has other times", func(c *postgresCluster) {
			c.install("archive", strings.Clone)
			c.script("archive find", failsWith("the archive has other times"))
		}},
		{"a missing dump", "restore no.dump", "cannot read no.dump", nil},
		{"no database", "restore --at 10m", "expected FILE, or --database NAME", nil},
		{"an empty time", "restore --database shop --at=", "--at is empty", nil},
		{"a bad time", "restore --database shop --at noon", `--at "noon": expected a time`, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := servePostgres(t)
			if tc.prepare != nil {
				tc.prepare(c)
			}
			clitest.WantRejectedWithoutChange(t, c.FakeLeader, "postgres "+tc.args, tc.want)
		})
	}
}

func TestPostgresStartCreatesNothingWithAnImageThatItCannotCheck(t *testing.T) {
	c := servePostgres(t)
	c.respond("/v1/plan", "?")
	clitest.WantRejected(t, "postgres start --image postgres:17", "cannot use the image postgres:17")
	if services := c.View().Services; len(services) > 0 {
		t.Errorf("services = %+v, want none", services)
	}
}

func TestPostgresStartGivesAMissingServiceTheImageOfTheOther(t *testing.T) {
	c := servePostgres(t, "etcd")
	c.script("printenv TLS_KEY TLS_CERT", prints("key\ncertificate\n"))
	t.Setenv("ORCH_PROJECT", "shop")
	clitest.WantOutput(t, "postgres start", "The database is ready")
	if db := c.spec("db"); db.Image != "pg:1" || db.Project != "postgres" || len(db.SecretEnv) != 6 {
		t.Errorf("db = %+v, want the image of etcd, its certificate and four passwords", db)
	}
	before := c.View().Applied
	if clitest.MustRun(t, "postgres", "start"); c.View().Applied != before {
		t.Error("a repeated start changed the cluster")
	}
}

func TestPostgresCreateSharesOnlyWithATypedProject(t *testing.T) {
	c := servePostgres(t, "etcd", "db")
	secrets := c.spec("db").SecretEnv["TLS_KEY"]
	t.Setenv("ORCH_PROJECT", "blog")
	for args, want := range map[string]string{
		"": "postgresql" + printedURL, "-p shop": "postgresql" + printedURL,
		"--project previews:shop": "postgresql" + printedURL,
	} {
		var out strings.Builder
		err := clitest.Execute(t.Context(), strings.Fields("postgres create shop "+args), &out, io.Discard)
		if err != nil || out.String() != want {
			t.Errorf("create shop %s: %v, stdout = %q; want %q", args, err, &out, want)
		}
	}
	db := c.spec("db")
	if got := slices.Sorted(slices.Values(db.SharedWith)); fmt.Sprint(got) != "[previews:shop shop]" || db.SecretEnv["TLS_KEY"] != secrets {
		t.Errorf("db = %+v, want it shared with shop and its previews, and the same secrets", db)
	}
}

func TestPostgresPassesArgumentsAndExitCodes(t *testing.T) {
	c := servePostgres(t, "etcd", "db")
	c.script("-v name=shop_old", prints("shop\n"))
	c.script("-c X", failsWith(""))
	for args, want := range map[string]string{
		"--timeout 1m -p shop postgres psql -c X -o file": "db/0 member psql app -c X -o file",
		"postgres psql --superuser -- -c X":               "db/0 member psql postgres -c X",
		"postgres psql --database shop_old -c X":          "db/2 env PGDATABASE=shop_old PGUSER=shop psql -c X",
		"postgres psql --superuser --database=shop -c X":  "db/2 env PGDATABASE=shop PGUSER=postgres psql -c X",
		"postgres patronictl list --help -c X":            "db/0 patronictl list --help -c X",
	} {
		_, err := clitest.Run(t, strings.Fields(args)...)
		exit := cli.ExitError{}
		if ran := c.commands(); !errors.As(err, &exit) || exit.Code != 3 || !strings.HasSuffix(ran, want+"\n") {
			t.Errorf("orchctl %s: %v after\n%swant exit code 3 of %s", args, err, ran, want)
		}
	}
}

func TestPostgresRestoreReportsTheSideThatFails(t *testing.T) {
	const at = "2026-03-01T09:00:00Z"
	reads := func(code int) func(api.ExecStreams) int {
		return func(s api.ExecStreams) int { io.Copy(s.Err, s.In); return code }
	}
	endless := func(s api.ExecStreams) int {
		for {
			if _, err := s.Out.Write(make([]byte, 4096)); err != nil {
				return 1
			}
		}
	}
	for name, tc := range map[string]struct {
		replay, load   func(api.ExecStreams) int
		output, failed string
	}{
		"neither":             {prints("the dump"), reads(0), "the dump", ""},
		"the replay at once":  {failsWith("no space"), reads(0), "no space", "could not replay the archive"},
		"the replay later on": {func(s api.ExecStreams) int { prints("half")(s); return 1 }, reads(1), "half", "could not replay the archive"},
		"the load":            {endless, failsWith("name taken"), "name taken", "could not load the dump"},
	} {
		t.Run(name, func(t *testing.T) {
			c := servePostgres(t, "etcd", "db", "archive")
			c.script("archive find "+at, prints(at+"\n"))
			c.script("archive replay "+at+" shop", tc.replay)
			c.script("restore shop "+at+" copy", tc.load)
			out, err := clitest.Run(t, "postgres", "restore", "--database=shop", "--at=2026-03-01 10:00:00+01", "--as=copy")
			if clitest.WantText(t, out, "as it was at "+at, tc.output); tc.failed != "" {
				clitest.WantError(t, err, tc.failed)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPostgresStatusShowsProblems(t *testing.T) {
	c := servePostgres(t, "etcd", "db")
	c.install("archive", func(spec string) string { return strings.Replace(spec, "TLS_KEY", "PATRONI_REPLICATION_PASSWORD", 1) })
	c.script("archive status", prints(`{"ranges":[{"from":"2026-03-01T09:00:00Z","until":"2026-03-02T09:00:00Z"}],"bytes":2048,"problem":"a gap"}`))
	out, err := clitest.Run(t, "postgres", "status")
	if err != nil {
		t.Error(err)
	}
	clitest.WantText(t, out, "There is no primary", "a gap", "on, 2KiB", "2026-03-01T09:00:00Z to 2026-03-02T09:00:00Z")
}

func TestPostgresArchiveSetsTheSlotOnThePrimary(t *testing.T) {
	c := servePostgres(t, "etcd", "db")

	clitest.MustRun(t, "postgres", "archive", "off")
	clitest.WantText(t, c.commands(), "db/2 member slot off")
}

func TestPostgresArchiveOffReturnsTheHint(t *testing.T) {
	c := servePostgres(t, "etcd", "archive")
	c.install("db", func(spec string) string { return strings.Replace(spec, "--from {id}", "--at latest", 1) })
	clitest.WantOutput(t, "postgres archive off", "Its volume and its backups stay")
	clitest.WantText(t, c.commands(), "member slot off")
	if v, _ := c.spec("db").Volume("postgres-databases"); c.spec("postgres-archive").Name != "" || !strings.HasSuffix(v.Backup.RestoreHint, "{id}") {
		t.Errorf("services = %+v, want no archive, and the hint for a dump", c.View().Services)
	}
	clitest.WantOutput(t, "postgres archive off", "nothing changed")
}

// TestPostgresRecoverRestartsOnlyCallers has a failed service in each project, and one without a project.
func TestPostgresRecoverRestartsOnlyCallers(t *testing.T) {
	testutil.SlowTier(t) // each recovery waits three times for two seconds
	const projects = `[{"name":"blog","isolated":true}, {"name":"blog-1","isolated":true,"preview_of":"blog"},
		{"name":"monitor","isolated":true,"call_all":true}, {"name":"open","isolated":false}, {"name":"postgres","isolated":%t},
		{"name":"sho","isolated":true}, {"name":"shop","isolated":true}, {"name":"shop-1","isolated":true,"preview_of":"shop"}]`
	overview := api.Overview{Services: map[string]api.ServiceSettings{"db": {}, "etcd": {}, "postgres-archive": {Project: "postgres"}},
		Containers: []api.Row{{Service: "db", Status: true, Phase: fsm.Running}, {Service: "etcd", Status: true, Phase: fsm.Running}}}
	for project := range strings.SplitSeq(" blog blog-1 monitor open postgres sho shop shop-1", " ") {
		overview.Status.Services = append(overview.Status.Services,
			api.ServiceStatus{Name: strings.TrimPrefix(project+"-web", "-"), Project: project, State: api.StateFailed})
	}
	overview.Status.Services = append(overview.Status.Services, api.ServiceStatus{Name: "db", State: api.StateFailed},
		api.ServiceStatus{Name: "etcd", State: api.StateHealthy})
	body, _ := json.Marshal(overview)
	for isolated, want := range map[bool]string{
		false: "web blog-1-web monitor-web open-web postgres-web shop-web",
		true:  "web blog-1-web monitor-web postgres-web shop-web",
	} {
		t.Run(fmt.Sprint("isolated=", isolated), func(t *testing.T) {
			c := servePostgres(t, "etcd", "archive")
			c.install("db", func(spec string) string { return spec + "shared_with: ['previews:blog', shop]\n" })
			c.listDumps(`{"id":"1a","cluster":"a","time":"2026-03-01T09:00:00Z"}`)
			c.script("archive find latest", prints("2026-03-01T10:00:00Z\n"))
			c.respond("/v1/overview", string(body))
			c.respond("/v1/projects", fmt.Sprintf(projects, isolated))
			out, err := clitest.Run(t, "postgres", "recover")
			clitest.WantError(t, err, "run: orchctl postgres recover --from 1a") // the nodes cannot read that dump
			clitest.WantText(t, out, "the archive has newer data, until 2026-03-01T10:00:00Z", "recover --at latest")
			var restarted []string
			for _, m := range regexp.MustCompile(`Restarting the service (\S+)\.`).FindAllStringSubmatch(out, -1) {
				restarted = append(restarted, m[1])
			}
			if got := strings.Join(restarted, " "); got != want {
				t.Errorf("restarted %q, want %q:\n%s", got, want, out)
			}
		})
	}
}
