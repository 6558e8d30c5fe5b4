package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

func talkerSpec(name, version string, replicas int, extra ...string) string {
	return fmt.Sprintf("name: %s\nimage: IMAGE\nprivate: true\ncontainer_port: 8000\nenv: {VERSION: %s}\nscale: {min: %d, max: %[3]d}\n%s\n%s\n",
		name, version, replicas, fastRollout, strings.Join(extra, "\n"))
}

var talkerLine = regexp.MustCompile(`(?m)^[a-z-]+/\d+ \| (line|last) (\S+) (\d+)$`)

// checkTalkers returns an error unless each container's lines are there once and in order, and at least
// that many containers have printed their last.
func checkTalkers(out string, ended int) error {
	counts := map[string]int{}
	for _, m := range talkerLine.FindAllStringSubmatch(out, -1) {
		if counts[m[2]]++; fmt.Sprint(counts[m[2]]) != m[3] {
			return fmt.Errorf("line %d of %s is %q", counts[m[2]], m[2], m[0])
		}
		if m[1] == "last" {
			ended--
		}
	}
	if ended > 0 {
		return fmt.Errorf("%d more containers should have ended, among %v", ended, counts)
	}
	return nil
}

// followLogs runs orchctl logs -f, and returns a function that gives its output so far.
func (c *cluster) followLogs(via *testcluster.Node, args ...string) func() string {
	out, err := os.Create(filepath.Join(c.t.TempDir(), "followed"))
	c.must(err)
	cmd := exec.CommandContext(c.ctx, filepath.Join(binaries.Dir, "orchctl"), append([]string{"--addr", via.Socket, "--timeout", "10m", "logs", "-f"}, args...)...)
	cmd.Stdout, cmd.Stderr = out, out
	c.must(cmd.Start())
	c.t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait(); out.Close() })
	return func() string {
		text, _ := os.ReadFile(out.Name())
		return string(text[:bytes.LastIndexByte(text, '\n')+1])
	}
}

// Every line of every container can be read once and in order, through a deploy, a restart of orchd, a crash and
// the removal of the service, and until its project is removed.
func TestLogsOutliveContainers(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 3, testdataImage(t, "talker"))
	deploy := func(spec string) {
		path, err := c.WriteSpec("spec", strings.ReplaceAll(spec, "IMAGE", c.image))
		c.must(err)
		c.ctl("apply", "-p", "shop", "-f", path, "--yes", "--wait", "1m")
	}
	deploy(talkerSpec("web", "v1", 2))
	deploy(talkerSpec("noisy", "v1", 1, `command: ["20000"]`))
	other := c.node(c.awaitHealthy("web", 2)[1].Node)
	if other == c.via {
		other = c.node(c.awaitHealthy("web", 2)[0].Node)
	}
	var followers []func() string // one loses a node, and one its own
	for _, n := range []*testcluster.Node{c.via, other} {
		followed := c.followLogs(n, "web", "-p", "shop", "-n", "0")
		c.await("the logs are followed", func() error { return wantText(followed(), "web/2 | line v1") })
		followers = append(followers, followed)
	}
	c.must(other.Stop(time.Minute))
	c.expectRejected("node "+other.ID+" did not send its logs", "logs", "-p", "shop", "--grep", "last")
	c.must(other.Start(c.ctx))
	deploy(talkerSpec("web", "v2", 2))
	for _, followed := range followers {
		c.await("the old containers' last lines are followed", func() error {
			return errors.Join(checkTalkers(followed(), 2), wantText(followed(), "orchd: revision 2 of web began at 20"))
		})
	}

	crashed, err := testcluster.ContainerID(c.ctx, c.awaitHealthy("web", 2)[0])
	c.must(err)
	// Not SIGKILL: if the engine reports that exit late, it looks like orchd's own kill of an unhealthy container.
	_, err = testcluster.Docker(c.ctx, "kill", "--signal", "QUIT", crashed)
	c.must(err)
	c.awaitOutput("exit code 2", "logs", "web", "--previous", "-n", "1")
	c.awaitHealthy("web", 2)

	var previous time.Time
	for line := range strings.Lines(c.ctl("logs", "web", "noisy", "-p", "shop", "--since", "1d", "--grep", "^l[ia]", "-o", "json")) {
		var entry struct{ At time.Time }
		if err := json.Unmarshal([]byte(line), &entry); err != nil || entry.At.Before(previous) || entry.At.IsZero() {
			t.Fatalf("line %q (%v) follows one of %v, want JSON in order of time", line, err, previous)
		}
		previous = entry.At
	}

	c.awaitOutput("access 19999 ", "logs", "noisy", "--grep", "^access 19999 ")
	c.ctl("down", "-p", "shop", "--yes")
	reader := grantAndLogIn(t, c.ctx, c.via, "reader", "read", "--project", "shop")
	c.await("the removed service has all its lines", func() error {
		out, err := reader.ctl(c.ctx, "logs", "web", "-n", "0")
		return errors.Join(err, checkTalkers(out, 4), wantText(out, "web/1 | long "+strings.Repeat("x", 40000)+" end\n"))
	})
	if out := c.ctl("logs", "noisy", "-p", "shop", "--grep", "^access"); strings.Count(out, "\n") < 20000 {
		t.Errorf("found %d lines of the large log, want 20000", strings.Count(out, "\n"))
	}
	if out := c.ctl("logs", "web/2", "-n", "1", "-t"); !regexp.MustCompile(`^web/2 \| 20\S+ last v2-\S+ \d+\s*$`).MatchString(out) {
		t.Errorf("the last line of one container = %q", out)
	}

	c.ctl("project", "rm", "shop", "--yes")
	c.ctl("project", "create", "shop")
	c.expectRejected("no such service", "logs", "web", "-p", "shop")
	c.await("the logs and crash logs are deleted", func() error {
		for _, n := range c.Nodes {
			if files, _ := filepath.Glob(filepath.Join(n.Dir, "data", "l[oa]*", "[nw]*")); len(files) > 0 {
				return fmt.Errorf("%s has %v", n.ID, files)
			}
		}
		return nil
	})
}

func wantText(out, want string) error {
	if !strings.Contains(out, want) {
		return fmt.Errorf("%.100q is missing from output that ends with %q", want, out[max(0, len(out)-500):])
	}
	return nil
}
