package apply_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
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
