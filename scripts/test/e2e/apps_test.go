package e2e

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// applicationsImage starts to build an image with third-party Debian packages, and returns a function
// that waits for its name. The build takes minutes, so the image is kept for the next run. Its duration
// depends on the mirror and the load, so only the test's own deadline limits it.
func applicationsImage(t *testing.T, packages ...string) (wait func() string) {
	t.Helper()
	if binaries.Engine != "docker" {
		testutil.Missing(t, "no Docker Engine")
	}
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		testutil.Missing(t, "no mmdebstrap: apt-get install mmdebstrap")
	}
	args := []string{"--variant=essential", "--include=" + strings.Join(packages, ","), "--aptopt=Acquire::Retries \"10\"",
		"--dpkgopt=force-unsafe-io",
		"--dpkgopt=path-exclude=/usr/share/doc/*", "--dpkgopt=path-exclude=/usr/share/locale/*"}
	if slices.Contains(packages, "redmine-sqlite") {
		// Redmine's installer looks for this directory to choose its database, and never ends without it.
		args = append(args, "--dpkgopt=path-include=/usr/share/doc/redmine-sqlite")
	}
	args = append(args, "bookworm")

	image := fmt.Sprintf("orch-applications:%.6x", sha256.Sum256([]byte(strings.Join(args, " "))))
	file := filepath.Join(testutil.TempDir(t), "apps.tar")
	var build errgroup.Group
	build.Go(func() error {
		if _, err := testcluster.Docker(t.Context(), "image", "inspect", image); err == nil {
			return nil
		}
		if out, err := exec.CommandContext(t.Context(), "mmdebstrap", append(args, file)...).CombinedOutput(); err != nil {
			return fmt.Errorf("mmdebstrap: %w\n%s", err, out)
		}
		_, err := testcluster.Docker(t.Context(), "import", file, image)
		return errors.Join(err, os.Remove(file))
	})
	return func() string {
		t.Helper()
		if err := build.Wait(); err != nil {
			t.Fatal(err)
		}
		return image
	}
}

// The files that a user would write for each application. IMAGE contains all of them.
const (
	// shopCompose is a Docker Compose file for a page with a hit counter in Redis.
	shopCompose = `services:
  web:
    image: IMAGE
    command: python3 /srv/hits.py
    volumes: ["./hits.py:/srv/hits.py:ro"]
    ports: ["80:5000"]
  cache:
    image: IMAGE
    command: redis-server --protected-mode no --dir /data
    volumes: ["hits:/data"]
    expose: [6379]
    healthcheck: {test: [CMD, redis-cli, ping]}
volumes: {hits: }
`
	hitsScript = `import flask, redis
app, cache = flask.Flask("hits"), redis.Redis(host="cache")
app.add_url_rule("/", view_func=lambda: str(cache.incr("hits")))
app.run("0.0.0.0", 5000)
`
	// nginxSpec runs nginx, which starts as root and writes to its root file system.
	nginxSpec = `name: manual
image: IMAGE
command: [nginx, -g, daemon off;]
container_port: 80
routes: [/manual]
strip_prefix: true
read_only: false
capabilities: [default]
files:
  - target: /etc/nginx/sites-enabled/default
    content: "server { listen 80; location / { return 200 'the manual at $uri'; } location /pictures/ { root /srv; } }"
mounts: [{source: PICTURES, target: /srv/pictures}]
`
	// caddySpec runs Caddy under its own host name.
	caddySpec = `name: greeter
image: IMAGE
command: [caddy, respond, --listen, ":2015", good deeds]
env: {XDG_CONFIG_HOME: /tmp, XDG_DATA_HOME: /tmp}
container_port: 2015
hosts: [shop.example]
`
	// busySpec runs a server that either burns CPU or sleeps for a second.
	busySpec = `name: mill
image: IMAGE
command: [python3, -c, "import http.server, time\nclass Mill(http.server.BaseHTTPRequestHandler):\n  def do_GET(self):\n    end = time.monotonic() + (self.path == '/work')\n    while time.monotonic() < end: pass\n    time.sleep(self.path == '/wait')\n    self.send_response(204)\n    self.end_headers()\nhttp.server.ThreadingHTTPServer(('', 8000), Mill).serve_forever()"]
routes: [/mill]
strip_prefix: true
scale: {max: 3, in_flight: 2, cpu: 1, window: 2s, cooldown: 1s}
`
	// gitSpec runs a git server.
	gitSpec = `name: code
image: IMAGE
command: [git, daemon, --export-all, --enable=receive-pack, --base-path=/srv]
container_port: 9418
protocol: tcp
public_port: 9418
volumes: [{name: code, target: /srv}]
`
	// etcdSpec runs etcd, which serves gRPC to other services in the cluster.
	etcdSpec = `name: ledger
image: IMAGE
command: [etcd, --data-dir, /tmp/etcd, --listen-client-urls, "http://0.0.0.0:2379", --advertise-client-urls, "http://ledger:2379"]
container_port: 2379
protocol: grpc
private: true
`
)

// Unmodified applications run from ordinary spec files and find each other by name on any node.
func TestThirdPartyApplications(t *testing.T) {
	built := applicationsImage(t, "redis-server", "python3-flask", "python3-redis", "nginx-light", "caddy", "etcd-server",
		"etcd-client", "git")
	runParallel(t)
	image, pictures := built(), t.TempDir()
	c, ctx := startCluster(t, 3, "", "--allow-mount="+pictures)
	for path, text := range map[string]string{filepath.Join(c.Dir, "hits.py"): hitsScript, filepath.Join(pictures, "one"): "a picture"} {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	c.openProjects(filepath.Base(c.Dir)) // the specs share the Compose file's host, and call its services
	for _, yaml := range []string{shopCompose, nginxSpec, caddySpec, etcdSpec, busySpec, gitSpec} {
		c.applyFile("compose", strings.NewReplacer("IMAGE", image, "PICTURES", pictures).Replace(yaml))
	}
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 2*time.Minute), 7); err != nil {
		t.Fatal(err)
	}
	pem, key := testutil.Certificate(t, t.TempDir(), "shop.example")
	if _, err := c.Nodes[1].Ctl(ctx, "cert", "put", pem, key); err != nil {
		t.Fatal(err)
	}
	served, err := os.ReadFile(pem)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(served)

	last := 0
	counts := func(n *testcluster.Node) error {
		text, err := getWithHost(c, ctx, n, "", "/")
		count, nerr := strconv.Atoi(strings.TrimPrefix(text, "200 "))
		if err = errors.Join(err, nerr); err == nil && count <= last {
			err = fmt.Errorf("counter = %d after %d, want it to increase", count, last)
		}
		last = max(last, count)
		return err
	}
	expectResponse := func(host, path, want string) func(*testcluster.Node) error {
		return func(n *testcluster.Node) error {
			got, err := getWithHost(c, ctx, n, host, path)
			if err == nil && !strings.HasPrefix(got, want) {
				err = fmt.Errorf("response for %s%s = %s, want %s", host, path, got, want)
			}
			return err
		}
	}
	for name, check := range map[string]func(*testcluster.Node) error{
		"flask counts in redis":      counts,
		"nginx uses its config file": expectResponse("", "/manual/page", "200 the manual at /page"),
		"nginx serves its mount":     expectResponse("", "/manual/pictures/one", "200 a picture"),
		"etcd is not public":         expectResponse("ledger.orch", "/etcdserverpb.KV/Range", "404 "),
		"caddy by host name, over TLS": func(n *testcluster.Node) error {
			b := newTLSClient([]*testcluster.Node{n}, roots)
			_, _, err := b.get(ctx, "https://shop.example/")
			return err
		},
	} {
		for _, n := range c.Nodes {
			if err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 50*time.Millisecond, func() error { return check(n) }); err != nil {
				t.Errorf("%s, through %s: %v", name, n.ID, err)
			}
		}
	}
	checkGitPushAndClone(t, ctx, c)
	loadUntilScaledUp(t, ctx, c, 5, "/mill/wait", "concurrent requests")
	loadUntilScaledUp(t, ctx, c, 1, "/mill/work", "CPUs in use")
	etcdctl := []string{"exec", "web", "--", "etcdctl", "--endpoints", "http://ledger:2379"}
	next := strings.ReplaceAll(caddySpec, "IMAGE", image) + fastRollout + "\n"
	c.applyFile("next", strings.Replace(next, "good deeds", "better deeds", 1)+`before: [etcdctl, --endpoints, "http://ledger:2379", put, prepared, "yes"]`)
	waitForRevision(t, stepContext(t, ctx, time.Minute), c.Nodes[0], "greeter", 2, "good")
	if out, err := c.Nodes[1].Ctl(ctx, append(etcdctl, "get", "prepared")...); err != nil || out != "prepared\nyes\n" {
		t.Errorf("value written by the before command = %q, %v; want yes", out, err)
	}
	c.applyFile("bad", strings.Replace(next, "good deeds", "bad deeds", 1)+`before: [cat, /no/such/file]`)
	if back := waitForRevision(t, stepContext(t, ctx, time.Minute), c.Nodes[0], "greeter", 4, "good"); back[1].Outcome != "failed" || !strings.Contains(back[1].Reason, "No such file") {
		t.Errorf("revision with a failing before command = %+v, want it failed", back[1])
	}
	if out, err := c.Nodes[0].Ctl(ctx, append(etcdctl, "put", "deed", "good")...); err != nil {
		t.Errorf("gRPC from another container: %v\n%s", err, out)
	}
	if out, err := c.Nodes[1].Ctl(ctx, "run", "web", "--", "printenv", "ORCH_NUMBER"); err != nil || out != "0\n" {
		t.Errorf("ORCH_NUMBER of a one-off container = %q, %v; want 0", out, err)
	}
	etcdctl[0] = "run"
	if out, err := c.Nodes[2].Ctl(ctx, append(etcdctl, "get", "deed")...); err != nil || out != "deed\ngood\n" {
		t.Errorf("gRPC from a one-off container: %v\n%s", err, out)
	}
	checkReachesRecreatedService(t, ctx, c, strings.ReplaceAll(etcdSpec, "IMAGE", image))
}

// checkReachesRecreatedService deletes ledger and applies it again. The container of greeter must
// reach the new service, although its /etc/hosts was written for the old one.
func checkReachesRecreatedService(t *testing.T, ctx context.Context, c *cluster, spec string) {
	n := c.Nodes[0]
	if _, err := n.Ctl(ctx, "exec", "greeter", "--", "grep", "ledger", "/etc/hosts"); err != nil {
		t.Fatalf("greeter has no entry for ledger: %v", err)
	}
	if _, err := n.Ctl(ctx, "delete", "ledger", "--yes"); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(t, ctx, time.Minute), 50*time.Millisecond, func() error {
		status, err := n.Status(ctx)
		for _, s := range status.Services {
			if s.Name == "ledger" {
				return errors.New("ledger still exists")
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	c.on(n).applyFile("again", spec)
	err = testcluster.Poll(stepContext(t, ctx, time.Minute), 50*time.Millisecond, func() error {
		_, err := n.Ctl(ctx, "exec", "greeter", "--", "etcdctl", "--endpoints", "http://ledger:2379", "put", "deed", "again")
		return err
	})
	if err != nil {
		t.Errorf("a running container cannot reach the new ledger: %v", err)
	}
}

// loadUntilScaledUp requests a path with n clients until the service scales up for the given
// reason.
func loadUntilScaledUp(t *testing.T, ctx context.Context, c *cluster, n int, path, reason string) {
	t.Helper()
	defer c.keepRequesting(ctx, n, path)()

	if err := testcluster.Poll(stepContext(t, ctx, 30*time.Second), 100*time.Millisecond, func() error {
		out, err := c.Nodes[1].Ctl(ctx, "events")
		if err == nil && !strings.Contains(out, reason) {
			err = errors.New("no scale-up event yet")
		}
		return err
	}); err != nil {
		t.Errorf("scaling for %s while requesting %s: %v", reason, path, err)
	}
}

// checkGitPushAndClone pushes through one node and clones through another.
func checkGitPushAndClone(t *testing.T, ctx context.Context, c *cluster) {
	t.Helper()
	if out, err := c.Nodes[0].Ctl(ctx, "run", "code", "--", "git", "init", "-q", "--bare", "-b", "main", "/srv/deeds.git"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	dir := t.TempDir()
	for _, line := range []string{
		"init -q -b main one", "-C one -c user.name=ann -c user.email=ann@shop.example commit -q --allow-empty -m deed",
		"-C one push -q git://" + c.Nodes[1].IP + "/deeds.git main", "clone -q git://" + c.Nodes[2].IP + "/deeds.git two",
	} {
		cmd := exec.CommandContext(ctx, "git", strings.Fields(line)...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v\n%s", line, err, out)
		}
	}
}
