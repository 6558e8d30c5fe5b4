package postgres_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// fakeDatabases stands in for the program databases in the image. A password is the number of its version.
type fakeDatabases struct {
	mu        sync.Mutex
	passwords map[string]int
}

func (f *fakeDatabases) Exec(_ context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
	if o.Command[0] == "psql" {
		fmt.Fprintln(streams.Out, "0.8.0") // the version of pgvector
	}
	if o.Command[0] != "databases" {
		return 0, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	verb, name := o.Command[1], o.Command[2]
	if verb == "password" || verb == "create" && f.passwords[name] == 0 {
		f.passwords[name]++
	}
	if f.passwords[name] == 0 {
		return 1, nil
	}
	fmt.Fprintf(streams.Out, "postgres://%s:pw%d@orch-postgres/%[1]s?sslmode=require\n", name, f.passwords[name])
	return 0, nil
}

// serveAttachable serves PostgreSQL, the project shop with web and worker, and the isolated project blog with web.
func serveAttachable(t *testing.T) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	const common = "project: postgres, image: pg, private: true, secret_env: {TLS_KEY: key}"
	clitest.WriteTestFile(t, "postgres.yaml", "{name: etcd, "+common+"}\n---\n{name: db, "+common+`, aliases: [orch-postgres],
  shared_with: [blog, shop], ready: {path: /primary}, volumes: [{name: postgres-databases, target: /databases}]}`)
	clitest.WriteTestFile(t, "shop.yaml", "{name: web, project: shop, image: 'app:1', before: [migrate]}\n---\n"+
		"{name: worker, project: shop, image: 'app:1', private: true}")
	clitest.WriteTestFile(t, "blog.yaml", "{name: web, project: blog, image: blog, private: true}")
	clitest.Isolate(t, c.FakeLeader, "blog")
	for _, file := range []string{"shop.yaml", "blog.yaml", "postgres.yaml"} {
		clitest.MustRun(t, "apply", "-f", file, "--yes")
	}
	c.Start("db", 1, "n1")
	c.Commit(fsm.SetStatus{Row: c.Row("db", 1).Row(), Status: true})
	c.Commit(fsm.SetReadiness{Row: c.Row("db", 1).Row(), Ready: true})
	c.EndRollouts(fsm.Good, "web", "worker", "blog-web")

	socket, err := net.Listen("unix", "postgres.sock")
	if err != nil {
		t.Fatal(err)
	}
	backend, access := c.Backend(), c.Access("n1", nil)
	backend.Proposer, backend.Volumes, backend.Executor = c, &access, &fakeDatabases{passwords: map[string]int{}}
	srv := server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(clitest.IdentifyAsAdmin))
	var running sync.WaitGroup
	running.Go(func() { srv.Run(t.Context(), socket) })
	t.Cleanup(running.Wait)
	t.Setenv("ORCH_ADDR", "./postgres.sock")
	return c
}

func wantDatabaseURL(t *testing.T, c *clitest.VolumeCluster, service, url string) {
	t.Helper()
	clitest.WantVariables(t, c.FakeLeader, service, map[string]string{"DATABASE_URL": url})
}

const (
	attachShop = "postgres create shop --project shop --attach --wait 0 "
	shopURL    = "postgresql://shop:pw1@orch-postgres/shop?sslmode=require"
)

func TestAttachSetsTheURLAndPrintsNothingElseOnStdout(t *testing.T) {
	c := serveAttachable(t)
	var stdout, stderr bytes.Buffer
	if err := clitest.Execute(t.Context(), strings.Fields(attachShop+"--all"), &stdout, &stderr); err != nil ||
		stdout.String() != shopURL+"\n" || strings.Contains(stderr.String(), "pw1") {
		t.Fatalf("stdout = %q, stderr = %q, error = %v; want the URL, on stdout alone", &stdout, &stderr, err)
	}
	wantDatabaseURL(t, c, "worker", shopURL)
	clitest.WantOutput(t, "env ls -p shop", "DATABASE_URL (database shop, libpq)", "web, worker")
	clitest.WantOutput(t, "history -p shop", "attach database shop")
	clitest.WantOutput(t, attachShop+"--all", "nothing changed: DATABASE_URL already set in web, worker")
	if out := clitest.MustRun(t, "get", "web"); strings.Contains(out, "DATABASE_URL") || strings.Contains(out, "attach") {
		t.Errorf("get shows the variable:\n%s", out)
	}
	clitest.WantOutput(t, "postgres create blog --project blog --attach --wait 0", "DATABASE_URL set in blog-web")
	clitest.WantOutput(t, "postgres create blog --project blog --attach --wait 0 --service web", "already set in blog-web")
}

func TestAttachRefusesBeforeItCreatesTheDatabase(t *testing.T) {
	c := serveAttachable(t)
	clitest.MustRun(t, "env", "set", "DATABASE_URL=postgres://elsewhere/shop", "--service", "worker", "--wait", "0")
	clitest.WantRejected(t, attachShop+"--all", "service worker has another DATABASE_URL")
	clitest.WantRejected(t, attachShop, "--service NAME, or pass --all")
	clitest.WantRejected(t, attachShop+"--service blog-web", "belongs to project blog")
	clitest.WantRejected(t, "postgres create shop --attach", "add --project NAME")
	clitest.WantRejected(t, "postgres create shop --project none --attach", "no such project")
	clitest.WantRejected(t, "postgres create shop --project shop --service web", "need --attach")
	clitest.WantRejected(t, "postgres url shop")
	clitest.WantVariables(t, c.FakeLeader, "web", nil)
}

func TestAttachTakesOverAURLThatWasSetByHand(t *testing.T) {
	c := serveAttachable(t)
	clitest.MustRun(t, "postgres", "create", "shop")
	clitest.MustRun(t, "env", "set", "DATABASE_URL="+shopURL, "--service", "web", "--wait", "0")
	clitest.MustRun(t, "env", "set", "DATABASE_URL="+strings.Replace(shopURL, "postgresql", "postgres", 1),
		"--service", "worker", "--wait", "0")
	before := clitest.NewestOf(c.FakeLeader, "web")
	clitest.WantOutput(t, attachShop+"--all", "DATABASE_URL set in web, worker")
	wantDatabaseURL(t, c, "worker", shopURL)
	if after := clitest.NewestOf(c.FakeLeader, "web"); after.Build != before.Build {
		t.Errorf("web has build %d, want it to keep the containers of build %d", after.Build, before.Build)
	}
}

func TestPasswordUpdatesEveryAttachedServiceEvenIfOneFails(t *testing.T) {
	c := serveAttachable(t)
	clitest.WantOutput(t, attachShop+"--all")
	clitest.WantOutput(t, "postgres create shop --project blog --attach --wait 0 --driver node")
	c.EndRollouts(fsm.Good, "web", "worker", "blog-web")
	result := c.RunInBackground("postgres password shop")
	for _, name := range []string{"blog-web", "web", "worker"} {
		c.WaitForRevision(name, 3)
	}
	c.Commit(fsm.RollBack{Service: "web", Left: 3, To: 2, Failed: true, By: "orchd", Reason: "it keeps crashing"})
	c.EndRollouts(fsm.Good, "worker", "blog-web")
	_, err := result()
	clitest.WantError(t, err, "it keeps crashing", "web keeps the new URL")
	if strings.Contains(err.Error(), "worker") {
		t.Errorf("error = %v, want only the failure of web", err)
	}
	wantDatabaseURL(t, c, "web", strings.Replace(shopURL, "pw1", "pw2", 1))
	wantDatabaseURL(t, c, "worker", strings.Replace(shopURL, "pw1", "pw2", 1))
	wantDatabaseURL(t, c, "blog-web", "postgresql://shop:pw2@orch-postgres/shop?sslmode=no-verify")
}

func TestPasswordKeepsTheFormOfAJDBCAttachment(t *testing.T) {
	c := serveAttachable(t)
	const url = "jdbc:postgresql://orch-postgres/shop?sslmode=require&user=shop&password="
	clitest.WantOutput(t, attachShop+"--service web --driver jdbc", url+"pw1")
	wantDatabaseURL(t, c, "web", url+"pw1")
	c.EndRollouts(fsm.Good, "web")
	result := c.RunInBackground("postgres password shop")
	c.WaitForRevision("web", 3)
	c.EndRollouts(fsm.Good, "web")
	if _, err := result(); err != nil {
		t.Fatal(err)
	}
	wantDatabaseURL(t, c, "web", url+"pw2")
}

func TestCreateWarnsOfOldPgvector(t *testing.T) {
	serveAttachable(t)
	for extension, want := range map[string]bool{"vector": true, "cube": false} {
		var stdout, stderr bytes.Buffer
		err := clitest.Execute(t.Context(), []string{"postgres", "create", "shop", "--extension", extension}, &stdout, &stderr)
		if err != nil || stdout.String() != shopURL+"\n" || strings.Contains(stderr.String(), "CVE-2026-3172") != want {
			t.Errorf("%s: stdout = %q, stderr = %q, error = %v; want the URL, and a warning: %t",
				extension, &stdout, &stderr, err, want)
		}
	}
}

func TestPasswordReachesKeptVariablesAndCannotBeUndone(t *testing.T) {
	c := serveAttachable(t)
	clitest.WantOutput(t, attachShop+"--service web")
	clitest.WantOutput(t, "down -p shop --yes")
	clitest.WantOutput(t, "postgres password shop")
	clitest.WantRejected(t, "env rollback -p shop", "postgres password shop")
	clitest.WantOutput(t, "apply -f shop.yaml")
	clitest.WantOutput(t, "env cp web worker --wait 0")
	clitest.WantOutput(t, "env unset DATABASE_URL -p shop --all --wait 0")
	clitest.WantOutput(t, "env rollback -p shop --wait 0", "database shop is attached by its earlier URL")
	clitest.WantOutput(t, "env ls --service worker", "DATABASE_URL (database shop, libpq)")
	wantDatabaseURL(t, c, "worker", strings.Replace(shopURL, "pw1", "pw2", 1))
}

func TestFailedMigrationPrintsTheRestoreOfTheAttachedDatabase(t *testing.T) {
	c := serveAttachable(t)
	clitest.WantOutput(t, attachShop+"--service web")
	c.EndRollouts(fsm.Good, "web")
	clitest.WriteTestFile(t, "web.yaml", "{name: web, project: shop, image: 'app:2', before: [migrate]}")
	result := c.RunInBackground("apply -f web.yaml --yes --wait 10m")
	c.WaitForRevision("web", 3)
	c.Commit(fsm.BeginTask{Service: "web", Build: 3, Node: "n1"},
		fsm.EndTask{Service: "web", Build: 3, Attempt: 1, Node: "n1"},
		fsm.RollBack{Service: "web", Left: 3, To: 2, Failed: true, By: "orchd", Reason: "the migration failed"})
	c.EndRollouts(fsm.Good, "web")
	_, err := result()
	const hint = "database shop is not part of any checkpoint: 'orchctl postgres restore --database shop --at "
	clitest.WantError(t, err, hint)
	text := regexp.MustCompile(`--at (\S+)'`).FindStringSubmatch(err.Error())[1]
	if at, err := time.Parse(time.RFC3339, text); err != nil || at.Year() < 2025 { // cluster time is in 1970 here
		t.Errorf("time = %s, %v; want one of the wall clock", text, err)
	}
	clitest.WantOutput(t, "history -p shop", hint)
	clitest.WantRejected(t, "rollback -p shop --with-data --to 2 --yes", hint, "'orchctl rollback -p shop --to 2'")
}

func TestPreviewDoesNotInheritAnAttachedDatabase(t *testing.T) {
	c := serveAttachable(t)
	clitest.WantOutput(t, "postgres create blog --project blog --attach --wait 0")
	clitest.MustRun(t, "project", "set", "blog", "--preview-domain", "pre.example")
	clitest.WantOutput(t, "preview up pr-1 -p blog -f blog.yaml --wait 0")
	if got := clitest.NewestOf(c.FakeLeader, "blog-pr-1-web"); got.Number != 1 || got.Spec.EnvSet != nil {
		t.Errorf("revision of the preview = %+v, want one without variables", got)
	}
}

func TestPasswordSkipsWhatAScopedUserAttached(t *testing.T) {
	c := serveAttachable(t)
	clitest.WantOutput(t, attachShop+"--service web")
	web := clitest.NewestOf(c.FakeLeader, "web")
	v := web.Spec.EnvSet["DATABASE_URL"]
	v.Attachment.ScopedBy = "ci"
	c.Commit(fsm.SetEnv{Request: "scoped", Services: []fsm.ServiceEnv{{Service: "web", Base: web.Number,
		Values:      map[string]string{"DATABASE_URL": v.Value},
		Attachments: map[string]appspec.Attachment{"DATABASE_URL": v.Attachment}}}})
	clitest.WantOutput(t, "env cp web worker --wait 0")
	const confirm = "postgres create shop --project shop --attach --service web"
	clitest.WantRejected(t, "postgres password shop", "worker does not get the new URL", confirm)
	wantDatabaseURL(t, c, "web", shopURL)
	clitest.WantOutput(t, confirm+" --wait 0")
	wantDatabaseURL(t, c, "web", strings.Replace(shopURL, "pw1", "pw2", 1))
}

func TestDropNamesAbsentServices(t *testing.T) {
	serveAttachable(t)
	clitest.WantOutput(t, attachShop+"--service web")
	clitest.WantOutput(t, "down -p shop --yes")
	clitest.WantOutput(t, "postgres drop shop --yes", "web (absent from shop)")
}
