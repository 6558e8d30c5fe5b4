package selection_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// countResponseBytes puts a proxy before n1. Its result returns the largest response of each route since its last call.
func countResponseBytes(t *testing.T) (take func() map[string]int) {
	var mu sync.Mutex
	sizes := map[string]int{}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", r.In.Host
			r.Out.Header.Del("Accept-Encoding")
		},
		Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", "n1.sock") }},
		ModifyResponse: func(resp *http.Response) error {
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			resp.Body = io.NopCloser(bytes.NewReader(body))
			mu.Lock()
			defer mu.Unlock()
			sizes[resp.Request.URL.Path] = max(sizes[resp.Request.URL.Path], len(body))
			return err
		},
	}
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		proxy.ServeHTTP(w, r)
		return true
	})
	return func() (taken map[string]int) {
		mu.Lock()
		defer mu.Unlock()
		taken, sizes = sizes, map[string]int{}
		return taken
	}
}

func TestCommandsOfAProjectDoNotReadOtherProjects(t *testing.T) {
	const others, bytesForEachName = 40, 150
	c := clitest.NewVolumeCluster(t)
	c.Key = make([]byte, 32)
	clitest.MustRun(t, "project", "create", "shop", "--preview-domain", "pre.example")
	for i := range others {
		spec := appspec.Spec{Name: fmt.Sprint("huge", i), Project: "huge", Image: "huge:1",
			Hosts: []string{fmt.Sprint("h", i, ".test")},
			Jobs:  map[string]appspec.Job{"report": {Schedule: "0 0 * * *", Command: []string{"report"}}}}
		for route := range 150 {
			spec.Routes = append(spec.Routes, fmt.Sprint("/", route, strings.Repeat("x", 190)))
		}
		c.Commit(fsm.PutService{Spec: spec.WithDefaults()})
		c.Start(spec.Name, 1, "n1")
	}
	take := countResponseBytes(t)
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {web: {image: 'web:1'}, old: {image: 'web:1'}}")
	clitest.WriteTestFile(t, "next.yaml", "name: shop\nservices: {web: {image: 'web:2'}}")
	for _, x := range []struct {
		line     string
		revision uint64 // the rollout that it waits for
	}{
		{"apply --wait 1m", 1}, {"apply -f next.yaml --prune --yes --wait 1m", 2}, {"ls -p shop", 0}, {"ps -p shop", 0},
		{"ps web", 0}, {"describe web", 0}, {"get -p shop", 0}, {"events -p shop", 0}, {"job ls -p shop", 0},
		{"logs web", 0}, {"history -p shop", 0}, {"restart --yes --wait 1m", 3}, {"env set A=1 --service web", 4},
		{"env ls -p shop", 0}, {"rollback web --to 1 --yes --wait 1m", 5}, {"stop web", 0},
		{"preview up pr-1 --wait 0", 0}, {"preview ls -p shop", 0}, {"preview rm pr-1 -p shop --yes --wait 0", 0},
		{"down --yes", 0},
	} {
		result := c.RunInBackground(x.line)
		if x.revision == 1 {
			c.WaitForRevision("shop-old", 1)
			c.WaitForRevision("shop-web", 1)
			c.EndRollouts(fsm.Good, "shop-old")
		}
		if x.revision > 0 {
			c.WaitForRevision("shop-web", x.revision)
			c.EndRollouts(fsm.Good, "shop-web")
		}
		if out, err := result(); err != nil {
			t.Fatalf("%s: %v\n%s", x.line, err, out)
		}
		for route, size := range take() {
			limit := 6000
			if route == "/v1/projects" || route == "/v1/owners" { // a name can clash with that of any project
				limit += others * bytesForEachName
			}
			if size > limit {
				t.Errorf("%s: read %d bytes from %s, want at most %d", x.line, size, route, limit)
			}
		}
	}
	if out := clitest.MustRun(t, "ls"); !strings.Contains(out, "huge39") || take()["/v1/status"] < 1<<20 {
		t.Errorf("ls without a project = %.500s, want all services, in over 1 MiB", out)
	}
}
