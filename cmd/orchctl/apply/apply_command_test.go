package apply_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// filterRequests serves n1's API on another socket, and returns its path. A request for which allow
// returns false never reaches the node.
func filterRequests(t *testing.T, allow func(*http.Request) bool) string {
	l, err := net.Listen("unix", "intercepted.sock")
	if err != nil {
		t.Fatal(err)
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", "n1.sock") }
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dial}
	proxy := &httputil.ReverseProxy{Transport: transport, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", r.In.Host }}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allow(r) {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Shutdown(context.Background()) })
	return "./intercepted.sock"
}

// In this file, cache and db start late, because web publishes a port.
const interruptedFile = `name: shop
services:
  cache: {image: 'cache:1', volumes: [/anonymous]}
  db: {image: 'db:1', volumes: ['./data:/var/lib/db', './wal:/var/lib/wal']}
  web: {image: 'web:1', ports: ['8080:80', '9000:9000'], depends_on: [cache, db]}
`

func writeInterruptedFile(t *testing.T) {
	for _, dir := range []string{"data", "wal"} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		clitest.WriteTestFile(t, dir+"/PG_VERSION", "17")
	}
	clitest.WriteTestFile(t, "compose.yaml", interruptedFile)
}

// To the cluster, a killed orchctl is one that sends no further request. A read leaves no trace, so it is
// enough to stop before each of the others.
func TestRepeatingAKilledApplyRepairsIt(t *testing.T) {
	testutil.SlowTier(t) // it applies twice in each of about 90 clusters
	// Each import syncs its whole file system, which takes long on a disk that other tests write to.
	t.Setenv("TMPDIR", testutil.TempDir(t))
	const earlier = "services: {db: {image: 'db:0'}, cache: {image: 'cache:0', volumes: ['kept:/kept']}, gone: {image: 'gone:1'}}\nvolumes: {kept: {}}"
	for name, x := range map[string]struct{ before, flags string }{
		"new":      {},
		"isolated": {before: "project create shop"},
		"prune":    {"apply -f earlier.yaml -p shop", "--prune"},
		"adopt":    {"apply -f earlier.yaml -p former", "--adopt"},
		"separate": {"apply -f earlier.yaml -p other", "--separate"},
	} {
		apply := strings.Fields("apply --yes --import-data " + x.flags)
		once, twice, killed := "", "", true
		for limit := -1; killed; limit++ { // the first run is not interrupted
			killed = false
			passed := t.Run(fmt.Sprintf("%s/%d", name, limit), func(t *testing.T) {
				c := clitest.NewVolumeCluster(t)
				writeInterruptedFile(t)
				clitest.WriteTestFile(t, "earlier.yaml", earlier)
				if x.before != "" {
					clitest.MustRun(t, strings.Fields(x.before)...)
				}
				var writes atomic.Int64
				addr := filterRequests(t, func(r *http.Request) bool {
					if r.Method != http.MethodGet && r.URL.Path != "/v1/plan" && r.URL.Path != "/v1/check" {
						writes.Add(1)
					}
					return limit < 0 || writes.Load() <= int64(limit)
				})
				out, err := clitest.Run(t, append(apply, "--addr", addr)...)
				if killed = writes.Load() > int64(limit); limit < 0 {
					if once = c.Outcome(); err != nil || strings.Contains(once, "stopped=true") {
						t.Fatalf("without an interruption: %v\n%s\n%s", err, out, once)
					}
					clitest.MustRun(t, apply...) // only the second --prune gives up the name of a service that the first has deleted
					twice = c.Outcome()
					return
				}
				c.ExpireLocks()
				if out, got := clitest.MustRun(t, apply...), c.Outcome(); got != once && got != twice {
					t.Errorf("the repeated apply has left\n%s\nwant\n%s\nits output:\n%s", got, once, out)
				}
			})
			killed = killed && passed
		}
	}
}

func TestRepeatedApplyStartsNoServiceThatAUserHasStopped(t *testing.T) {
	for _, when := range []string{"before the apply", "after its plan"} {
		t.Run(when, func(t *testing.T) {
			c := clitest.NewVolumeCluster(t)
			writeInterruptedFile(t)
			var repeating atomic.Bool
			addr := filterRequests(t, func(r *http.Request) bool {
				if repeating.Load() && strings.HasSuffix(r.URL.Path, "/names") && when == "after its plan" {
					c.ProposeHere(r.Context(), fsm.StopService{Service: "db", Stopped: true})
				}
				return repeating.Load() || !strings.HasSuffix(r.URL.Path, "/start")
			})
			if _, err := clitest.Run(t, "apply", "--start-empty", "--addr", addr); err == nil {
				t.Fatal("apply has succeeded without starting its services")
			}
			if when == "before the apply" {
				clitest.MustRun(t, "stop", "db")
			}
			clitest.WantOutput(t, "apply --start-empty --dry-run", "has left the service stopped, and this apply starts it")
			repeating.Store(true)
			clitest.MustRun(t, "apply", "--start-empty", "--addr", addr)
			cache, _ := c.View().Service("cache")
			if db, _ := c.View().Service("db"); cache.Stopped || !db.Stopped {
				t.Errorf("cache is stopped: %t, db is stopped: %t; want only db", cache.Stopped, db.Stopped)
			}
		})
	}
}

// Changing a running service needs confirmation. Without a terminal, the error points to --yes.
func TestApplyNeedsConfirmationForChanges(t *testing.T) {
	l := clitest.ServeActs(t)
	out, err := clitest.Run(t, "apply", "-f", "two.yaml", "--verbose")
	if err == nil || !strings.Contains(err.Error(), "--yes") || clitest.ActsImage(l) != "acts:1" {
		t.Errorf("without --yes: %v, image %s", err, clitest.ActsImage(l))
	}
	for _, want := range []string{"revision 1 becomes 2", "image:", "acts:1", "acts:2", "env.KEY:", "acts/2", "stand-in", "acts/1", "8000   replace"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if strings.Contains(out, "hunter2") {
		t.Errorf("the plan shows the value of an environment variable:\n%s", out)
	}
	if out := clitest.MustRun(t, "apply", "-f", "two.yaml", "--dry-run"); !strings.Contains(out, " replace ") || clitest.ActsImage(l) != "acts:1" {
		t.Errorf("dry run: image %s\n%s", clitest.ActsImage(l), out)
	}
	if out := clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes", "--why", "release 2"); !strings.Contains(out, "service acts applied") || clitest.ActsImage(l) != "acts:2" {
		t.Errorf("with --yes: image %s\n%s", clitest.ActsImage(l), out)
	}
	if out := clitest.MustRun(t, "apply", "-f", "two.yaml"); !strings.Contains(out, "nothing changes") {
		t.Errorf("again:\n%s", out)
	}
	out = clitest.MustRun(t, "apply", "-f", "two.yaml", "--force", "--yes", "-o", "json")
	var plans []apply.Result
	if err := json.Unmarshal([]byte(out), &plans); err != nil || len(plans) != 1 || !plans[0].Applied || plans[0].Revision != 3 {
		t.Errorf("with --force: %v\n%s", err, out)
	}
	if out, err := clitest.Run(t, "apply", "-f", "one.yaml", "-o", "json"); err == nil || json.Unmarshal([]byte(out), &plans) != nil || plans[0].Applied {
		t.Errorf("as JSON without --yes: %v\n%s", err, out)
	}
}

func TestApplyWaitReportsRolloutOutcome(t *testing.T) {
	l := clitest.ServeActs(t)
	end := func(revision uint64, outcome fsm.Outcome) {
		changes, stop := l.Subscribe()
		defer stop()
		for {
			if sv, _ := l.View().Service("acts"); sv.Newest().Number == revision {
				break
			}
			<-changes
		}
		if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "acts", Revision: revision, Outcome: outcome, Reason: "exit code 1"}); err != nil {
			t.Error(err)
		}
	}
	done := make(chan struct{})
	go func() { defer close(done); end(2, fsm.Good); end(3, fsm.Failed) }()
	out := clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
	if want := "\nservice acts: the rollout of revision 2 finished\n" +
		"service acts is live at http://10.0.0.1\n"; !strings.HasSuffix(out, want) || strings.Contains(out, "applied") {
		t.Errorf("good rollout: output = %q, want no other result than %q", out, want)
	}
	if _, err := clitest.Run(t, "apply", "-f", "one.yaml", "--yes", "--wait", "30s"); err == nil || !strings.Contains(err.Error(), "revision 3 failed: exit code 1") {
		t.Errorf("failed rollout: error = %v, want its reason", err)
	}
	<-done
	if _, err := clitest.Run(t, "apply", "-f", "two.yaml", "--yes", "--wait", "20ms"); err == nil || !strings.Contains(err.Error(), "--wait") {
		t.Errorf("unfinished rollout: error = %v, want a timeout", err)
	}
}

const markedFile = `name: shop
services:
  guessed: {image: plain, expose: [80]}
  written: {image: plain, expose: [80], x-orch: {health: {type: tcp, silence: 5m}}}
`

func TestComposeMarksAreRecordedAndChangeNothing(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.DeploymentLevel-1)
	wantMarks := func(when string, revision uint64, marked bool) {
		t.Helper()
		for name, guessed := range map[string]bool{"guessed": marked, "written": false} {
			sv, _ := l.View().Service(name)
			want := appspec.SpecMarks{Compose: marked, GuessedCheck: guessed}
			if r := sv.Newest(); r.Number != revision || r.Marks != want {
				t.Errorf("%s: %s has revision %d with %+v, want %d with %+v", when, name, r.Number, r.Marks, revision, want)
			}
		}
	}
	clitest.WriteTestFile(t, "compose.yaml", markedFile)
	clitest.MustRun(t, "apply")
	wantMarks("before the upgrade", 1, false)
	clitest.SetLevelTo(t, l, fsm.DeploymentLevel)
	clitest.WantOutput(t, "apply", "guessed: nothing changes", "written: nothing changes")
	wantMarks("after the upgrade", 1, false)

	clitest.WriteTestFile(t, "compose.yaml", strings.ReplaceAll(markedFile, "{image", "{stop_grace_period: 1m, image"))
	if out := clitest.MustRun(t, "apply", "--yes"); strings.Contains(out, "mark") {
		t.Errorf("the plan shows the marks:\n%s", out)
	}
	wantMarks("after a change", 2, true)
	clitest.WantOutput(t, "apply", "guessed: nothing changes", "written: nothing changes")

	for _, name := range []string{"guessed", "written"} {
		clitest.WriteTestFile(t, "copy.yaml", clitest.MustRun(t, "get", name))
		clitest.WantOutput(t, "apply -f copy.yaml", "nothing changes")
		clitest.MustRun(t, "apply", "-f", "copy.yaml", "--force", "--yes")
	}
	wantMarks("after applying the output of get", 3, true)

	clitest.MustRun(t, "snapshot", "save", "all.snap")
	snapshot, _ := filepath.Abs("all.snap")
	l = clitest.ServeImageVolumes(t, fsm.DeploymentLevel)
	clitest.MustRun(t, "snapshot", "restore", "--yes", snapshot)
	wantMarks("in a restored cluster", 1, true)
}

func TestServicesStartAfterLaterPortsAreClaimed(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "two.yaml", "name: first\nimage: a\nprivate: true\n---\nname: second\nimage: a\nprivate: true\nports: [{public: 8000, container: 80}]\n")
	seen := len(l.View().Events)
	clitest.MustRun(t, "apply", "-f", "two.yaml")
	var got []string
	for _, e := range l.View().Events[seen:] {
		got = append(got, e.Kind+" "+e.Service)
	}
	if want := []string{"service-added first", "service-added second", "service-started first"}; !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

func TestServiceIsStartedIfItsCreationWasUncertain(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteTestFile(t, "two.yaml", "name: first\nimage: a\nprivate: true\n---\nname: second\nimage: a\nprivate: true\nports: [{public: 8000, container: 80}]\n")
	ctx, interrupt := context.WithCancel(t.Context())
	returned := make(chan struct{})
	hook := func(command fsm.Command) error {
		_, err := c.ProposeHere(t.Context(), command)
		if _, creates := command.(fsm.PutService); creates {
			interrupt()
			<-returned
		}
		return err
	}
	c.ProposeHook.Store(&hook)
	err := clitest.Execute(ctx, []string{"apply", "-f", "two.yaml"}, io.Discard, io.Discard)
	close(returned)
	if sv, ok := c.View().Service("first"); err == nil || !ok || sv.Stopped {
		t.Errorf("error = %v, created = %t, stopped = %t; want an error and a started service", err, ok, sv.Stopped)
	}
}

func TestProjectsShareThePortsOfTheNodes(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "blog.yaml", "name: blog\nservices: "+
		"{web: {image: x, ports: ['80:80', '8080:80'], depends_on: [db]}, db: {image: x, ports: ['5432']}}")
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\nservices: {web: {image: x, ports: ['8081:80'], depends_on: [db]}, db: {image: x, ports: ['5432']}}")
	clitest.WriteTestFile(t, "wiki.yaml", "name: wiki\nservices: {wiki: {image: x, ports: ['3000:3000']}}")
	clitest.WriteTestFile(t, "same.yaml", "name: same\nservices: {web: {image: x, ports: ['8080:80']}}")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	clitest.WantOutput(t, "apply -f shop.yaml --separate", "not served on port 80")
	clitest.WantOutput(t, "apply -f wiki.yaml", "not served on port 80")
	clitest.WantRejected(t, "apply -f same.yaml --separate", "8080", "web")
	for _, file := range []string{"blog.yaml", "shop.yaml", "wiki.yaml"} {
		if out := clitest.MustRun(t, "apply", "--yes", "-f", file); strings.Contains(out, "applied") {
			t.Errorf("applying %s again changed a service:\n%s", file, out)
		}
	}
	owners := api.OwnersOf(l.View())
	want := map[int]string{8080: "web", 5432: "db", 8081: "shop-web", 30000: "shop-db", 3000: "wiki"}
	if owners.Root != "web" || owners.HTTPS || !maps.Equal(owners.Ports, want) {
		t.Errorf("owners = %+v, want web on port 80, no HTTPS and the ports %v", owners, want)
	}
}
