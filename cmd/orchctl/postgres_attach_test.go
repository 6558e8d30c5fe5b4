package main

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
	"orch/fsm"
)

// fakeDatabases stands in for the program databases in the image. A password is the number of its version.
type fakeDatabases struct {
	mu        sync.Mutex
	passwords map[string]int
}

func (f *fakeDatabases) Exec(_ context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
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
func serveAttachable(t *testing.T) *volumeCluster {
	c := newVolumeCluster(t)
	c.key = make([]byte, 32)
	const common = "project: postgres, image: pg, private: true, secret_env: {TLS_KEY: key}"
	writeTestFile(t, "postgres.yaml", "{name: etcd, "+common+"}\n---\n{name: db, "+common+`, aliases: [orch-postgres],
  shared_with: [blog, shop], ready: {path: /primary}, volumes: [{name: postgres-databases, target: /databases}]}`)
	writeTestFile(t, "shop.yaml", "{name: web, project: shop, image: 'app:1', before: [migrate]}\n---\n"+
		"{name: worker, project: shop, image: 'app:1', private: true}")
	writeTestFile(t, "blog.yaml", "{name: web, project: blog, image: blog, private: true}")
	isolate(t, c.fakeLeader, "blog")
	for _, file := range []string{"shop.yaml", "blog.yaml", "postgres.yaml"} {
		mustRun(t, "apply", "-f", file, "--yes")
	}
	c.start("db", 1, "n1")
	c.commit(fsm.SetStatus{Row: c.row("db", 1).Row(), Status: true})
	c.commit(fsm.SetReadiness{Row: c.row("db", 1).Row(), Ready: true})
	c.endRollouts(fsm.Good, "web", "worker", "blog-web")

	socket, err := net.Listen("unix", "postgres.sock")
	if err != nil {
		t.Fatal(err)
	}
	backend, access := c.backend(), c.access("n1", nil)
	backend.Proposer, backend.Volumes, backend.Executor = c, &access, &fakeDatabases{passwords: map[string]int{}}
	server := api.New(backend, slog.New(slog.DiscardHandler), api.WithIdentify(identifyAsAdmin))
	var running sync.WaitGroup
	running.Go(func() { server.Run(t.Context(), socket) })
	t.Cleanup(running.Wait)
	t.Setenv("ORCH_ADDR", "./postgres.sock")
	return c
}

func wantDatabaseURL(t *testing.T, c *volumeCluster, service, url string) {
	t.Helper()
	wantVariables(t, c.fakeLeader, service, map[string]string{"DATABASE_URL": url})
}

const (
	attachShop = "postgres create shop --project shop --attach --wait 0 "
	shopURL    = "postgresql://shop:pw1@orch-postgres/shop?sslmode=require"
)

func TestAttachSetsTheURLAndPrintsNothingElseOnStdout(t *testing.T) {
	c := serveAttachable(t)
	var stdout, stderr bytes.Buffer
	if err := run(t.Context(), strings.Fields(attachShop+"--all"), &stdout, &stderr); err != nil ||
		stdout.String() != shopURL+"\n" || strings.Contains(stderr.String(), "pw1") {
		t.Fatalf("stdout = %q, stderr = %q, error = %v; want the URL, on stdout alone", &stdout, &stderr, err)
	}
	wantDatabaseURL(t, c, "worker", shopURL)
	wantOutput(t, "env ls -p shop", "DATABASE_URL (database shop, libpq)", "web, worker")
	wantOutput(t, "history -p shop", "attach database shop")
	wantOutput(t, attachShop+"--all", "nothing changed: DATABASE_URL already set in web, worker")
	if out := mustRun(t, "get", "web"); strings.Contains(out, "DATABASE_URL") || strings.Contains(out, "attach") {
		t.Errorf("get shows the variable:\n%s", out)
	}
	wantOutput(t, "postgres create blog --project blog --attach --wait 0", "DATABASE_URL set in blog-web")
	wantOutput(t, "postgres create blog --project blog --attach --wait 0 --service web", "already set in blog-web")
}

func TestAttachRefusesBeforeItCreatesTheDatabase(t *testing.T) {
	c := serveAttachable(t)
	mustRun(t, "env", "set", "DATABASE_URL=postgres://elsewhere/shop", "--service", "worker", "--wait", "0")
	wantRejected(t, attachShop+"--all", "service worker has another DATABASE_URL")
	wantRejected(t, attachShop, "--service NAME, or pass --all")
	wantRejected(t, attachShop+"--service blog-web", "belongs to project blog")
	wantRejected(t, "postgres create shop --attach", "add --project NAME")
	wantRejected(t, "postgres create shop --project none --attach", "no such project")
	wantRejected(t, "postgres create shop --project shop --service web", "need --attach")
	wantRejected(t, "postgres url shop")
	wantVariables(t, c.fakeLeader, "web", nil)
}

func TestAttachTakesOverAURLThatWasSetByHand(t *testing.T) {
	c := serveAttachable(t)
	mustRun(t, "postgres", "create", "shop")
	mustRun(t, "env", "set", "DATABASE_URL="+shopURL, "--service", "web", "--wait", "0")
	mustRun(t, "env", "set", "DATABASE_URL="+strings.Replace(shopURL, "postgresql", "postgres", 1),
		"--service", "worker", "--wait", "0")
	before := newestOf(c.fakeLeader, "web")
	wantOutput(t, attachShop+"--all", "DATABASE_URL set in web, worker")
	wantDatabaseURL(t, c, "worker", shopURL)
	if after := newestOf(c.fakeLeader, "web"); after.Build != before.Build {
		t.Errorf("web has build %d, want it to keep the containers of build %d", after.Build, before.Build)
	}
}

func TestPasswordUpdatesEveryAttachedServiceEvenIfOneFails(t *testing.T) {
	c := serveAttachable(t)
	wantOutput(t, attachShop+"--all")
	wantOutput(t, "postgres create shop --project blog --attach --wait 0 --driver node")
	c.endRollouts(fsm.Good, "web", "worker", "blog-web")
	result := c.runInBackground("postgres password shop")
	for _, name := range []string{"blog-web", "web", "worker"} {
		c.waitForRevision(name, 3)
	}
	c.commit(fsm.RollBack{Service: "web", Left: 3, To: 2, Failed: true, By: "orchd", Reason: "it keeps crashing"})
	c.endRollouts(fsm.Good, "worker", "blog-web")
	_, err := result()
	wantError(t, err, "it keeps crashing", "web keeps the new URL")
	if strings.Contains(err.Error(), "worker") {
		t.Errorf("error = %v, want only the failure of web", err)
	}
	wantDatabaseURL(t, c, "web", strings.Replace(shopURL, "pw1", "pw2", 1))
	wantDatabaseURL(t, c, "worker", strings.Replace(shopURL, "pw1", "pw2", 1))
	wantDatabaseURL(t, c, "blog-web", "postgresql://shop:pw2@orch-postgres/shop?sslmode=no-verify")
}

func TestFailedMigrationPrintsTheRestoreOfTheAttachedDatabase(t *testing.T) {
	c := serveAttachable(t)
	wantOutput(t, attachShop+"--service web")
	c.endRollouts(fsm.Good, "web")
	writeTestFile(t, "web.yaml", "{name: web, project: shop, image: 'app:2', before: [migrate]}")
	result := c.runInBackground("apply -f web.yaml --yes --wait 10m")
	c.waitForRevision("web", 3)
	c.commit(fsm.BeginTask{Service: "web", Build: 3, Node: "n1"},
		fsm.EndTask{Service: "web", Build: 3, Attempt: 1, Node: "n1"},
		fsm.RollBack{Service: "web", Left: 3, To: 2, Failed: true, By: "orchd", Reason: "the migration failed"})
	c.endRollouts(fsm.Good, "web")
	_, err := result()
	const hint = "database shop is not part of any checkpoint: 'orchctl postgres restore --database shop --at "
	wantError(t, err, hint)
	text := regexp.MustCompile(`--at (\S+)'`).FindStringSubmatch(err.Error())[1]
	if at, err := time.Parse(time.RFC3339, text); err != nil || at.Year() < 2025 { // cluster time is in 1970 here
		t.Errorf("time = %s, %v; want one of the wall clock", text, err)
	}
	wantOutput(t, "history -p shop", hint)
	wantRejected(t, "rollback -p shop --with-data --to 2 --yes", hint, "'orchctl rollback -p shop --to 2'")
}

func TestPreviewDoesNotInheritAnAttachedDatabase(t *testing.T) {
	c := serveAttachable(t)
	wantOutput(t, "postgres create blog --project blog --attach --wait 0")
	mustRun(t, "project", "set", "blog", "--preview-domain", "pre.example")
	wantOutput(t, "preview up pr-1 -p blog -f blog.yaml --wait 0")
	if got := newestOf(c.fakeLeader, "blog-pr-1-web"); got.Number != 1 || got.Spec.EnvSet != nil {
		t.Errorf("revision of the preview = %+v, want one without variables", got)
	}
}
