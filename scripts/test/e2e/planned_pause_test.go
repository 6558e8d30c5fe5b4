package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// pausingCompose is nginx in front of a slow service with a volume, and a TCP service. Both wait for
// the gate. nginx's health check goes through to its upstream.
const pausingCompose = `name: pause
services:
  gate:
    image: NGINX
    command: [sh, -c, "until [ -e /open ]; do sleep 0.1; done"]
    restart: "no"
  web:
    image: IMAGE
    environment: {START_DELAY: SECONDS}
    volumes: ["media:/data"]
    depends_on: {gate: {condition: service_completed_successfully}}
    x-orch: {container_port: 8000, private: true, health: {path: /}, rollout: {steady: 1s}}
  store:
    image: IMAGE
    environment: {START_DELAY: SECONDS}
    volumes: ["records:/data"]
    ports: ["7319:8000"]
    depends_on: {gate: {condition: service_completed_successfully}}
    x-orch: {protocol: tcp, routes: [], health: {type: http, path: /}, rollout: {steady: 1s}}
  nginx:
    image: NGINX
    command: [nginx, -c, /nginx.conf, -e, stderr]
    depends_on: {web: {condition: service_healthy}}
    x-orch: {container_port: 80, hosts: [web.test], health: {path: /}, rollout: {steady: 1s}}
volumes: {media: , records: }
`

const pausingNginxConf = `daemon off; user root; pid /tmp/pid; events {}
http {
  access_log off;
  upstream web { server web:8000; keepalive 4; }
  server { location / { proxy_pass http://web; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_connect_timeout 3s; } }
}`

// nginxImage builds an image from this machine's nginx and BusyBox.
func nginxImage(t *testing.T, conf string) string {
	t.Helper()
	base := busyboxImage(t)
	if _, err := os.Stat("/usr/sbin/nginx"); err != nil {
		testutil.Missing(t, "needs nginx (apt-get install nginx-light)")
	}
	dir, image := t.TempDir(), base+"-nginx"
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "sh", "-ec", `mkdir -p bin var/lib/nginx; cp /usr/sbin/nginx bin/
		cp -L --parents $(ldd bin/nginx | grep -o '/[^ ]*') .
		printf 'FROM %s\nCOPY . /\n' "$0" | docker build -q -t "$1" -f - .`, base, image)
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", image, err, out)
	}
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	return image
}

// Requests through nginx wait while its upstream is replaced stop-first or moves with its volume, for
// longer than --hold and nginx's connect timeout. So do connections to a published port.
func TestPlannedPauseFailsNoRequest(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	if testcluster.ProxyPort() != "80" {
		testutil.Missing(t, "service addresses need root")
	}
	file := strings.ReplaceAll(pausingCompose, "NGINX", nginxImage(t, pausingNginxConf))
	c := newVolumeCluster(t, 2, testdataImage(t, "notes"))
	published := c.via.IP + ":7319"
	c.apply(strings.ReplaceAll(file, "SECONDS", "0s"))
	c.awaitHealthy("gate", 1)
	gate := c.containers("gate")[0]
	for _, service := range []string{"web", "store"} {
		if out, err := testcluster.Docker(c.ctx, "exec", gate, "nc", service, "8000", "-e", "true"); err == nil || !strings.Contains(out+err.Error(), "refused") {
			t.Errorf("connecting to %s before its first start: %s, %v; want a refusal", service, out, err)
		}
	}
	if _, err := net.Dial("tcp", published); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("connecting to the published port before the first start: %v, want a refusal", err)
	}
	testcluster.Docker(c.ctx, "exec", gate, "touch", "/open") // the container may exit before the command does
	deploy := func(delay string) string {
		path, err := c.WriteSpec("compose", strings.NewReplacer("IMAGE", c.image, "SECONDS", delay).Replace(file))
		c.must(err)
		return c.ctl("apply", "--yes", "--wait", "1m", "-f", path)
	}
	deploy("0s")
	nginx := c.containers("nginx")

	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // so that it repeats no request
	var load sync.WaitGroup
	var sent atomic.Int64
	loading, stop := context.WithCancel(c.ctx)
	defer load.Wait()
	defer stop()
	for i := range 8 {
		load.Go(func() {
			for tick := time.Tick(20 * time.Millisecond); loading.Err() == nil; <-tick {
				if _, err := requestNotes(c.ctx, client, publicAddr(c.Nodes[i%2]), "web", fmt.Sprint(sent.Add(1))); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	load.Go(func() { // orch does not wait for open TCP connections, so this one is made during the pause
		err := testcluster.Poll(loading, 50*time.Millisecond, func() error {
			if rows, err := c.rows("store"); err != nil || slices.ContainsFunc(rows, func(r testcluster.Row) bool { return r.Status }) {
				return errors.New("store has not paused")
			}
			return nil
		})
		if err == nil {
			_, err = requestNotes(c.ctx, client, published, "store", "1")
		}
		if err != nil {
			t.Error(err)
		}
	})
	if plan := deploy("5s"); !strings.Contains(plan, "x-orch: {scope: cluster}") {
		t.Errorf("the plan does not say how to avoid the pause:\n%s", plan)
	}
	target := c.others(c.owner("media"))[0]
	c.ctl("volume", "move", "media", target.ID)
	c.awaitHealthy("web", 1, target)
	stop()
	load.Wait()
	if got := len(c.notes("web")); got != int(sent.Load()) {
		t.Errorf("%d notes are stored, want each of the %d once", got, sent.Load())
	}
	if now := c.containers("nginx"); !slices.Equal(now, nginx) {
		t.Errorf("containers of nginx = %v, want still %v", now, nginx)
	}
	t.Logf("%d requests", sent.Load())
}
