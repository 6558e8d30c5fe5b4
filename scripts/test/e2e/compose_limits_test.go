package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// In limitsFile, Docker itself would not run the image's HEALTHCHECK for an hour, and the check of
// broken needs a program that the image does not have.
const limitsFile = `name: limits
services:
  web:
    image: IMAGE
    tty: true
    extra_hosts: ["ldap:192.0.2.7"]
    healthcheck: {disable: false, retries: 100}
    x-orch: {routes: [/], container_port: 8000}
  broken:
    image: IMAGE
    expose: [8000]
    healthcheck: {test: [CMD, curl, localhost]}
`

func TestComposeServiceHasNoUnnamedLimits(t *testing.T) {
	runParallel(t)
	base := testdataImage(t, "upload")
	image := base + "-checked"
	build := exec.CommandContext(t.Context(), "docker", "build", "-q", "-t", image, "-")
	build.Stdin = strings.NewReader("FROM " + base + "\nWORKDIR /tmp\nHEALTHCHECK --interval=1h CMD [\"/upload\", \"check\"]\n")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", image, err, out)
	}
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	c := newVolumeCluster(t, 2, image)
	if out := c.apply(limitsFile); strings.Count(out, "16384 processes") != 1 {
		t.Errorf("apply does not name the process limit once:\n%s", out)
	}
	c.awaitHealthy("web", 1)
	c.awaitHealthy("broken", 1)

	const size = 70 << 20 // more than the native defaults for a request and for /tmp
	for _, r := range []struct {
		method, path, want string
		size               int
	}{{"GET", "/checked", "checked", 0}, {"GET", "/etc/hosts", "192.0.2.7\tldap", 0}, {"POST", "/api/v1/_upload", fmt.Sprint(size, nil), size}} {
		c.await(r.method+" "+r.path, func() error {
			request, err := http.NewRequestWithContext(c.ctx, r.method, "http://"+publicAddr(c.via)+r.path, bytes.NewReader(make([]byte, r.size)))
			c.must(err)
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if body, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(body), r.want) {
				return fmt.Errorf("%s: %q, %v; want %q", response.Status, body, err, r.want)
			}
			return nil
		})
	}
	limits, err := testcluster.Docker(c.ctx, "inspect", "-f", "{{.HostConfig.Memory}} {{.HostConfig.NanoCpus}} {{.HostConfig.PidsLimit}}", c.containers("web")[0])
	if err != nil || strings.TrimSpace(limits) != "0 0 16384" {
		t.Errorf("memory, CPU and process limits = %q, %v; want only the last", limits, err)
	}
	c.awaitOutput("listening", "logs", "web")
	for _, file := range []string{limitsFile, c.ctl("get", "web")} {
		if plan := c.apply(file); !strings.Contains(plan, "nothing changes") {
			t.Errorf("applying the same service again changed something:\n%s\n%s", file, plan)
		}
	}
}
