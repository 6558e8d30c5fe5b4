package e2e

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// callerProject is a Compose file of testdata/caller. Both services serve WORD, and web keeps calling db.
const callerProject = `services:
  db: {image: IMAGE, command: [serve, WORD], expose: [8000], x-orch: {rollout: {steady: 1s, healthy_within: 5m}}}
  web:
    image: IMAGE
    command: [serve, WORD, "db:8000"]
    x-orch: {hosts: [WORD.test], container_port: 8000, rollout: {steady: 1s, healthy_within: 5m}}
`

// writeProject writes a Compose file into the directory of a project, and returns its path.
func writeProject(t *testing.T, parent, project, content string) string {
	t.Helper()
	path := filepath.Join(parent, project, "compose.yaml")
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// ctl runs orchctl, which must succeed, and returns its output in one line.
func (c *devCluster) ctl(args ...string) string {
	c.t.Helper()
	out, err := c.run(append([]string{"bin/orchctl", "--addr", "run/node1/orchd.sock"}, args...))
	if err != nil {
		c.t.Fatalf("orchctl %v: %v\n%s", args, err, out)
	}
	return strings.Join(strings.Fields(out), " ")
}

// applyShopAndBlog applies one file as two new projects, which must be isolated and serve their hosts on every node.
// It returns the plan of the second.
func (c *devCluster) applyShopAndBlog(file string) (plan string) {
	c.t.Helper()
	for _, project := range []string{"shop", "blog"} {
		path := writeProject(c.t, c.rootDir, project, strings.ReplaceAll(file, "WORD", project))
		plan = c.ctl("apply", "-f", path, "--yes")
	}

	if list := c.ctl("project", "ls"); !strings.Contains(list, "blog isolated") || !strings.Contains(list, "shop isolated") {
		c.t.Errorf("projects = %s, want two isolated ones", list)
	}
	for _, url := range c.urls {
		for _, project := range []string{"shop", "blog"} {
			testutil.WaitFor(c.t, url+" serves "+project, func() bool { return bodyOfHost(url, project+".test") == project })
		}
	}
	return plan
}

func bodyOfHost(url, host string) string {
	request, _ := http.NewRequest(http.MethodGet, url, nil) // the URL has been used before
	request.Host, request.Close = host, true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // a part of it is not what the caller expects
	return string(body)
}

func TestNewProjectsUnderMakeUp(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "needs root, to run with and without it")
	}
	runParallel(t)
	file := strings.ReplaceAll(callerProject, "IMAGE", testdataImage(t, "caller"))

	t.Run("with root", func(t *testing.T) {
		dev := newClone(t, "docker", 2)
		dev.start()
		if plan := dev.applyShopAndBlog(file); !strings.Contains(plan, "project blog is isolated") || strings.Contains(plan, "host ports") {
			t.Errorf("plan = %s, want isolation without an exception", plan)
		}

		dev.ctl("exec", "web", "--", "/caller", "expect", "db:8000=shop", "blog-db:8000", "acts:8000")
		dev.ctl("exec", "blog-web", "--", "/caller", "expect", "db:8000=blog", "web:8000=blog")
		dev.stopAndCheck("docker")
	})

	t.Run("without root", func(t *testing.T) {
		dev := newClone(t, "docker", 2)
		dev.dropRoot()
		dev.joinDockerGroup()
		dev.start()
		if plan := dev.applyShopAndBlog(file); !strings.Contains(plan, "which need root, so its containers can reach") {
			t.Errorf("plan = %s, want it to say what stays open", plan)
		}
		dev.stopAndCheck("docker")
	})

	t.Run("without root or Docker", func(t *testing.T) {
		dev := newClone(t, "process", 2)
		dev.dropRoot()
		dev.start()

		path := writeProject(t, dev.rootDir, "shop", "{name: site, project: shop, image: '"+binaries.Image+"', "+
			"hosts: [shop.test], env: {ACTS_DATA: /data}, health: {path: /api/v1/_health}, volumes: [{name: photos, target: /data}]}")
		plan := dev.ctl("apply", "-f", path, "--yes")
		if !strings.Contains(plan, "runs plain processes, so") || !strings.Contains(plan, "site is live") {
			t.Errorf("output = %s, want a live site, and what stays open", plan)
		}
		dev.checkDownLeavesNothing()
	})
}

// joinDockerGroup gives the user of dropRoot the group that may use the Docker Engine.
func (c *devCluster) joinDockerGroup() {
	c.t.Helper()
	socket, err := os.Stat(strings.TrimPrefix(cmp.Or(os.Getenv("DOCKER_HOST"), "/var/run/docker.sock"), "unix://"))
	if err != nil {
		c.t.Fatal(err)
	}
	c.user.Groups = []uint32{socket.Sys().(*syscall.Stat_t).Gid}
}

// reachingProject calls its own host and ports at the node's address, as a public DNS record would make it.
const reachingProject = `services:
  web:
    image: IMAGE
    command: [serve, web]
    extra_hosts: ["caller:192.0.2.1", "node:host-gateway"]
    x-orch: {hosts: [caller], container_port: 8000, rollout: {steady: 1s, healthy_within: 5m}}
  db:
    image: IMAGE
    command: [serve, db]
    ports: ["5000:8000", "8080:9000"]
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
`

func TestNewProjectReachesItsNodeAndItsPublicAddresses(t *testing.T) {
	runParallel(t)
	d := startDualStackEngine(t, "caller")

	var listeners []net.Listener
	d.must(d.machine.runInside(func() error {
		for _, addr := range []string{":7000", ":8500"} { // the second is among the ports of containers
			listener, err := net.Listen("tcp4", addr)
			if err != nil {
				return err
			}
			listeners = append(listeners, listener)
		}
		return nil
	}))
	program := &http.Server{ReadHeaderTimeout: time.Minute}
	program.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "program") })
	defer program.Close()
	for _, listener := range listeners {
		go program.Serve(listener)
	}

	d.ctl("apply", "--yes", "-f", writeProject(t, d.Dir, "shop", strings.ReplaceAll(reachingProject, "IMAGE", d.image)))
	d.expectOutput("isolated", "project", "ls")
	for _, how := range []string{"exec", "run"} {
		d.ctl(callerCommand(how, "web", "expect", "node:7000=program", "node:8500=program",
			"caller:80=web", "caller:5000=db", "caller:8080=db", "db:8000=db")...)
	}
}

// callerCommand runs the program of testdata/caller for a Compose service, whose entrypoint only run keeps.
func callerCommand(how, service string, args ...string) []string {
	command := []string{how, service, "--"}
	if how == "exec" {
		command = append(command, "/caller")
	}
	return append(command, args...)
}

// The directory of an isolated project is renamed. Its data stay, and no call between its services fails.
func TestAdoptIsolatedProject(t *testing.T) {
	runParallel(t)
	c := startCallerCluster(t, 1, func(*testcluster.Node) {})
	file := strings.NewReplacer("IMAGE", c.image, "WORD", "shop").Replace(callerProject) +
		"  files: {image: " + c.image + ", command: [serve, files], expose: [8000], volumes: ['data:/data']}\nvolumes: {data: }\n"
	c.ctl("apply", "--yes", "-f", writeProject(t, c.Dir, "shop", file))
	kept := filepath.Join(c.via.VolumeDir(), "data", "kept")
	c.must(os.WriteFile(kept, []byte("data"), 0o644))

	// The container that is replaced takes its failures along, so they are read while it runs.
	calls := c.firstContainer("web")
	failures := make(chan string, 1)
	stop := make(chan struct{})
	go func() {
		var last string
		defer func() { failures <- last }()
		for ticks := time.Tick(200 * time.Millisecond); ; {
			if out, err := testcluster.Docker(c.ctx, "exec", calls, "/caller", "failures"); err == nil {
				last = out
			}
			select {
			case <-stop:
				return
			case <-ticks:
			}
		}
	}()

	renamed := writeProject(t, c.Dir, "store", file)
	c.expectRejected("volume data belongs to project shop", "apply", "--yes", "-f", renamed)
	c.ctl("apply", "--yes", "--adopt", "-f", renamed)
	close(stop)

	if failed := <-failures + c.ctl("exec", "web", "--", "/caller", "failures"); strings.TrimSpace(failed) != "" {
		t.Errorf("calls have failed:\n%s", failed)
	}
	for _, service := range []string{"db", "web", "files"} {
		networks, err := testcluster.Docker(c.ctx, "inspect", "-f", "{{json .NetworkSettings.Networks}}", c.firstContainer(service))
		if err != nil || !strings.HasPrefix(networks, `{"orch-store-`) {
			t.Errorf("networks of %s = %s, %v; want that of store", service, networks, err)
		}
	}
	c.expectCalls("exec", "web", "db:8000=shop", "files:8000=files")
	if _, err := os.Stat(kept); err != nil {
		t.Error(err)
	}
	c.expectOutput("nothing changes", "apply", "--adopt", "-f", renamed)
}
