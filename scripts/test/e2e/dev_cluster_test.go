package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// devCluster is a development cluster, managed by an up and a down command, in a clone or from an
// installation.
type devCluster struct {
	t        *testing.T
	rootDir  string // contains everything else
	workDir  string // working directory of the commands
	up, down []string
	env      []string
	stateDir string // the cluster's state
	urls     []string
	user     *syscall.Credential // runs the commands; nil for the user of the test
}

// newClone creates the parts of a checkout that `make up` needs, with built binaries.
func newClone(t *testing.T, engine string, nodes int) *devCluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "up") // keeps socket paths short
	if err != nil {
		t.Fatal(err)
	}
	spec, err := os.ReadFile("../../../deploy/acts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	spec = regexp.MustCompile(`(?m)^image: .*`).ReplaceAll(spec, []byte("image: "+binaries.Image))
	makefile, err := os.ReadFile("../../../Makefile")
	err = errors.Join(err, os.Mkdir(filepath.Join(dir, "bin"), 0o755), os.Mkdir(filepath.Join(dir, "deploy"), 0o755),
		os.WriteFile(filepath.Join(dir, "deploy/acts.yaml"), spec, 0o644), os.WriteFile(filepath.Join(dir, "Makefile"), makefile, 0o644))
	makeArgs := []string{"make", "-s", "-o", "image"}
	for _, name := range []string{"orchd", "orchctl", "acts"} {
		err = errors.Join(err, os.Link(filepath.Join(binariesFor(t).Dir, name), filepath.Join(dir, "bin", name)))
		makeArgs = append(makeArgs, "-o", "bin/"+name)
	}
	if err != nil {
		t.Fatal(err)
	}
	dev := &devCluster{t: t, rootDir: dir, workDir: dir, up: append(makeArgs, "up"), down: append(slices.Clone(makeArgs), "down"),
		stateDir: filepath.Join(dir, "run"),
		env:      append(os.Environ(), fmt.Sprintf("NODES=%d", nodes), "ENGINE="+engine, "NETWORK="+testutil.ReserveNetwork())}
	dev.registerCleanup()
	return dev
}

// registerCleanup stops the cluster and removes its files when the test ends.
func (c *devCluster) registerCleanup() {
	requireScheduled(c.t)
	c.t.Cleanup(func() {
		logs, _ := filepath.Glob(filepath.Join(c.stateDir, "node*/orchd.log")) // the pattern is valid
		for _, log := range logs {
			reportDataRace(c.t, log)
		}
		if out, err := c.run(c.down); err != nil {
			c.t.Errorf("%v\n%s", err, out)
			return // keep the files for a manual cleanup
		}
		os.RemoveAll(c.rootDir)
	})
}

func (c *devCluster) run(command []string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env = c.workDir, c.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: c.user}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// start runs the up command and returns its output. Every URL that it prints must respond
// immediately.
func (c *devCluster) start() string {
	c.t.Helper()
	out, err := c.run(c.up)
	if err != nil {
		logs, _ := filepath.Glob(filepath.Join(c.stateDir, "node*/orchd.log"))
		for _, path := range logs {
			log, _ := os.ReadFile(path)
			out += fmt.Sprintf("\n%s:\n%s", path, log[max(0, len(log)-6000):])
		}
		c.t.Fatalf("%v\n%s", err, out)
	}
	_, line, _ := strings.Cut(out, "The service is available at ")
	line, _, _ = strings.Cut(line, "\n")
	c.urls = strings.Fields(line)
	if !strings.Contains(out, "Cluster is up: ") || len(c.urls) == 0 {
		c.t.Fatalf("the output has no summary or URLs:\n%s", out)
	}
	for _, url := range c.urls {
		q, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, url+"api/v1/categories", nil)
		if err != nil {
			c.t.Fatal(err)
		}
		q.Close = true
		resp, err := http.DefaultClient.Do(q)
		if err != nil {
			c.t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusNoContent && resp.StatusCode != http.StatusOK || resp.Header.Get("X-Orch-Container") == "" {
			c.t.Errorf("%s: %s by container %q", url, resp.Status, resp.Header.Get("X-Orch-Container"))
		}
	}
	return out
}

func (c *devCluster) pid(node int) int {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.stateDir, fmt.Sprintf("node%d/pid", node)))
	if err != nil {
		c.t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		c.t.Fatal(err)
	}
	return pid
}

// TestUpAndDown runs the README's two commands with and without a Docker Engine. A second up keeps
// running nodes and restarts dead ones, and down removes everything.
func TestUpAndDown(t *testing.T) {
	runParallel(t)
	engines := map[string]int{"process": 2}
	if binaries.Engine == "docker" {
		engines["docker"] = 3
	}
	for engine, nodes := range engines {
		t.Run(engine, func(t *testing.T) {
			dev := newClone(t, engine, nodes)
			dev.start()
			if len(dev.urls) != nodes {
				t.Errorf("%d nodes, but the printed URLs are %q", nodes, dev.urls)
			}
			dev.checkSharedVolumeDir(nodes)
			first, last := dev.pid(1), dev.pid(nodes)
			if err := syscall.Kill(last, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			dev.start()
			if dev.pid(1) != first || dev.pid(nodes) == last {
				t.Errorf("after the loss of the last node: n1 was %d, is %d; the last was %d, is %d", first, dev.pid(1), last,
					dev.pid(nodes))
			}
			if nodes == 3 {
				dev.checkRemovedNodeRejoins()
			}
			dev.stopAndCheck(engine)
		})
	}
}

// checkRemovedNodeRejoins removes n3 while it is down, which it learns only when up starts it.
func (c *devCluster) checkRemovedNodeRejoins() {
	c.t.Helper()
	if err := syscall.Kill(c.pid(3), syscall.SIGKILL); err != nil {
		c.t.Fatal(err)
	}
	testutil.WaitFor(c.t, "n3 is removed", func() bool {
		_, err := c.run([]string{"bin/orchctl", "--addr", "run/node1/orchd.sock", "node", "rm", "n3"})
		return err == nil
	})
	if out := c.start(); len(c.urls) != 3 || !strings.Contains(out, "Node n3 was removed") {
		c.t.Errorf("want three nodes, and a note that n3 rejoins:\n%s", out)
	}
}

// checkSharedVolumeDir fails unless the nodes know that they share their volume directory.
func (c *devCluster) checkSharedVolumeDir(nodes int) {
	c.t.Helper()
	out, err := c.run([]string{"bin/orchctl", "--addr", "run/node1/orchd.sock", "nodes", "-o", "json"})
	var listed []struct {
		SharesVolumes []string `json:"shares_volumes"`
	}
	if err := errors.Join(err, json.Unmarshal([]byte(out), &listed)); err != nil || len(listed) != nodes {
		c.t.Fatalf("%v\n%s", err, out)
	}
	for _, n := range listed {
		if len(n.SharesVolumes) != nodes-1 {
			c.t.Fatalf("a node shares its volumes with %v, want all %d others", n.SharesVolumes, nodes-1)
		}
	}
}

// Under `make up`, acts spreads over the nodes although its volume has scope cluster, and depends
// on no particular node.
func TestActsSurvivesLossOfVolumeOwner(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	dev := newClone(t, "process", 3)
	dev.start()
	ctx := stepContext(t, t.Context(), time.Minute)
	nodes := map[string]*testcluster.Node{}
	for _, number := range []string{"1", "2", "3"} {
		nodes["n"+number] = &testcluster.Node{Socket: filepath.Join(dev.stateDir, "node"+number, "orchd.sock")}
	}
	rows, err := nodes["n1"].WaitHealthy(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	owner, survivor := rows[0].Node, "n3"
	if owner == survivor {
		survivor = "n1"
	}
	ctl := func(args ...string) error {
		if out, err := dev.run(append([]string{"bin/orchctl", "--addr", nodes[survivor].Socket}, args...)); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	if err := ctl("scale", "acts", "3"); err != nil {
		t.Fatal(err)
	}
	if rows, err = nodes[survivor].WaitHealthy(ctx, 3); err != nil || len(nodesOfRows(rows)) != 3 {
		t.Fatalf("containers = %+v, %v; want one on each node", rows, err)
	}

	if err := syscall.Kill(dev.pid(int(owner[1]-'0')), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	// The container outlives its orchd, so it has to be crashed too.
	crash, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+rows[0].Addr+"/api/v1/_crash", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(crash)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	err = testcluster.Poll(ctx, 100*time.Millisecond, func() error {
		rows, err := nodes[survivor].PS(ctx)
		healthy := slices.DeleteFunc(slices.Clone(rows), func(r testcluster.Row) bool { return !r.Status || r.Node == owner })
		if err == nil && len(healthy) != 3 {
			err = fmt.Errorf("containers = %+v, want three healthy ones without %s", rows, owner)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// nodesOfRows returns the distinct nodes of the rows.
func nodesOfRows(rows []testcluster.Row) []string {
	var nodes []string
	for _, row := range rows {
		nodes = append(nodes, row.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// stopAndCheck runs the down command and checks that nothing is left.
func (c *devCluster) stopAndCheck(engine string) {
	c.t.Helper()
	identity, err := os.ReadFile(filepath.Join(c.stateDir, "node1/data/node.json"))
	if err != nil {
		c.t.Fatal(err)
	}
	m := regexp.MustCompile(`"cluster_id":\s*"([0-9a-f]+)"`).FindSubmatch(identity)
	if m == nil {
		c.t.Fatalf("no cluster in node.json: %s", identity)
	}
	c.checkDownLeavesNothing()
	if engine != "docker" {
		return
	}
	left, err := testcluster.Docker(c.t.Context(), "ps", "-aq", "--filter", "label=orch.cluster="+string(m[1]))
	if err != nil || left != "" {
		c.t.Errorf("containers after down: %q, %v", left, err)
	}
}

// checkDownLeavesNothing runs the down command and checks that neither the state directory nor a
// process started from rootDir remains. Without a Docker Engine, containers are such processes too.
func (c *devCluster) checkDownLeavesNothing() {
	c.t.Helper()
	if out, err := c.run(c.down); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
	if _, err := os.Stat(c.stateDir); !errors.Is(err, fs.ErrNotExist) {
		c.t.Errorf("%s still exists after down: %v", c.stateDir, err)
	}
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil || len(all) == 0 {
		c.t.Fatalf("%v: no process in /proc", err)
	}
	for _, path := range all {
		if line, err := os.ReadFile(path); err == nil && strings.Contains(string(line), c.rootDir) {
			c.t.Errorf("after down %s is %q", path, line)
		}
	}
}

func TestDownCleansUpInterruptedUp(t *testing.T) {
	runParallel(t)
	dev := newClone(t, "process", 3)
	up := exec.CommandContext(t.Context(), "bin/orchctl", "dev", "up", "--engine", "process", "--network", testutil.ReserveNetwork())
	up.Dir = dev.workDir
	if err := up.Start(); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(t, t.Context(), 20*time.Second), time.Millisecond, func() error {
		_, err := os.Stat(filepath.Join(dev.stateDir, "node2/pid"))
		return err
	})
	up.Process.Kill()
	up.Wait()
	if err != nil {
		t.Fatal(err)
	}
	dev.checkDownLeavesNothing()
}

// After a recovery, up rejoins the excluded node and keeps a user's service that has replaced acts.
func TestUpAfterRecover(t *testing.T) {
	runParallel(t)
	dev := newClone(t, "process", 2)
	dev.start()
	ctl := func(args ...string) string {
		t.Helper()
		out, err := dev.run(append([]string{"bin/orchctl", "--addr", "run/node2/orchd.sock"}, args...))
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return out
	}
	if err := syscall.Kill(dev.pid(1), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	var err error
	for end := time.Now().Add(30 * time.Second); ; { // until n2 notices that it has lost quorum
		if _, err = dev.run([]string{"bin/orchctl", "--addr", "run/node2/orchd.sock", "recover", "--yes"}); err == nil || time.Now().After(end) {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	ctl("delete", "acts", "--yes")
	own, err := os.ReadFile(filepath.Join(dev.workDir, "deploy/acts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("name: acts\nimage", "name: own\nimage", "rollout:\n", "rollout:\n  steady: 1s\n").Replace(string(own))
	text += "debug_headers: true\n" // to see which container responds
	if err := os.WriteFile(filepath.Join(dev.workDir, "own.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	ctl("apply", "--yes", "--wait", "1m", "-f", "own.yaml")
	out := dev.start()
	for _, want := range []string{"was recovered without node n1", "acts was not deployed: "} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if out := ctl("nodes"); strings.Count(out, "alive") != 2 {
		t.Errorf("want two live nodes:\n%s", out)
	}
	if out := ctl("ps"); strings.Contains(out, "acts/") {
		t.Errorf("want no containers of acts:\n%s", out)
	}
}
