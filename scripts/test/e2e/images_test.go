package e2e

import (
	"context"
	crand "crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// clusterWithOwnEngines starts n nodes, each with its own empty Docker Engine.
func clusterWithOwnEngines(t *testing.T, n int, flags ...string) (*cluster, context.Context) {
	t.Helper()
	if binaries.Engine != "docker" || os.Getuid() != 0 {
		testutil.Missing(t, "a Docker Engine per node needs Docker and root")
	}
	ctx, cancel := context.WithTimeout(testutil.InterruptibleContext(t), 15*time.Minute)
	t.Cleanup(cancel)
	dir, err := os.MkdirTemp("", "e2e")
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, ctx, testcluster.New(binariesFor(t), dir, n))
	cleanUpCluster(t, c)
	for _, n := range c.Nodes {
		n.ExtraArgs = flags
		startOwnEngine(t, ctx, n)
	}
	if err := c.Up(ctx, ""); err != nil {
		t.Fatal(err)
	}
	return c, ctx
}

// startOwnEngine gives a node its own engine, which is stopped with the cluster.
func startOwnEngine(t *testing.T, ctx context.Context, n *testcluster.Node) {
	t.Helper()
	e, err := testutil.StartTemporaryEngine(stepContext(t, ctx, 30*time.Second), testutil.SelectedEngine())
	if err != nil {
		t.Fatal(err)
	}
	n.Engine = e
}

// imageWithExtraLayer builds the acts image with an extra layer of the given size.
func imageWithExtraLayer(t *testing.T, name string, size int) string {
	t.Helper()
	dir, data, tag := t.TempDir(), make([]byte, size), binaries.Image+"-"+name
	crand.Read(data)
	for file, text := range map[string][]byte{"more": data, "Dockerfile": []byte("FROM " + binaries.Image + "\nCOPY more /more\n")} {
		if err := os.WriteFile(filepath.Join(dir, file), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := testcluster.Docker(t.Context(), "build", "-q", "-t", tag, dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", tag) })
	return tag
}

// Without a registry, an image is pushed from this machine's engine to three others. For later
// versions only the changed layers are sent.
func TestPushWithoutRegistry(t *testing.T) {
	runParallel(t)
	second := imageWithExtraLayer(t, "pushed", 1<<20)
	c, ctx := clusterWithOwnEngines(t, 3)
	n1 := c.Nodes[0]
	path, err := c.WriteSpec("acts", statelessSpec(3, 3))
	if err != nil {
		t.Fatal(err)
	}
	out, err := n1.Ctl(ctx, "apply", "--yes", "--wait", "3m", "-f", path) // pushes images that no node has
	if err != nil {
		t.Fatal(err)
	}
	t.Log(out)
	if err := testcluster.Poll(stepContext(t, ctx, 3*time.Minute), 100*time.Millisecond, func() error { // a node that got the image late gets its container later
		rows, err := n1.WaitHealthy(ctx, 3)
		at := map[string]bool{}
		for _, r := range rows {
			at[r.Node] = true
		}
		if err == nil && len(at) != 3 {
			err = fmt.Errorf("%+v, want one on each node", rows)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	for _, image := range []string{second, derivedImage(t, "labelled", "LABEL release=2")} { // the second has no new layer
		out, err = c.Nodes[1].Ctl(ctx, "push", image)
		if err != nil || !strings.Contains(out, "is on 3 nodes") {
			t.Errorf("%v\n%s", err, out)
		}
		t.Log(out)
	}
}

// startRegistry starts a registry on loopback with the user "ann" and the password "pass".
func startRegistry(t *testing.T) (addr string, stop func()) {
	t.Helper()
	binary, err := exec.LookPath("docker-registry")
	if err != nil {
		testutil.Missing(t, "no docker-registry is installed")
	}
	addr = fmt.Sprint("127.0.0.1:", testutil.ReservePort())
	dir := t.TempDir()
	hash, err := bcrypt.GenerateFromPassword([]byte("pass"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf(`version: 0.1
log: {accesslog: {disabled: true}, level: error}
storage: {filesystem: {rootdirectory: %s}}
http: {addr: %q}
auth: {htpasswd: {realm: test, path: %s}}
`, filepath.Join(dir, "data"), addr, filepath.Join(dir, "users"))
	for file, text := range map[string]string{"config.yml": config, "users": "ann:" + string(hash) + "\n"} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(binary, "serve", filepath.Join(dir, "config.yml"))
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		cmd.Process.Kill()
		wait()
	})
	t.Cleanup(stop)
	err = testcluster.Poll(stepContext(t, t.Context(), 10*time.Second), 20*time.Millisecond, func() error {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return addr, stop
}

// pushToRegistry pushes a local image to a registry and removes the local tag.
func pushToRegistry(t *testing.T, image, name string) {
	t.Helper()
	config := t.TempDir()
	host, _, _ := strings.Cut(name, "/")
	text := fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, base64.StdEncoding.EncodeToString([]byte("ann:pass")))
	if err := os.WriteFile(filepath.Join(config, "config.json"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"tag", image, name}, {"--config", config, "push", name}, {"rmi", name}} {
		if _, err := testcluster.Docker(t.Context(), args...); err != nil {
			t.Fatal(err)
		}
	}
}

// An image is pulled from a password-protected registry by the digest that its tag has at apply
// time, and the next apply notices a new digest. While the registry is down nothing changes, and a
// joining node gets the image from its peers.
func TestPullFromPrivateRegistry(t *testing.T) {
	runParallel(t)
	addr, stop := startRegistry(t)
	name := addr + "/acts:1"
	pushToRegistry(t, binaries.Image, name)
	c, ctx := clusterWithOwnEngines(t, 3, "--registries=auto")
	n1 := c.Nodes[0]
	path, err := c.WriteSpec("acts", strings.Replace(statelessSpec(2, 2), "IMAGE", name, 1))
	if err != nil {
		t.Fatal(err)
	}
	apply := func(want string, more ...string) {
		t.Helper()
		out, err := n1.Ctl(ctx, append([]string{"apply", "--yes", "-f", path}, more...)...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v\n%s\nwant %q", err, out, want)
		}
	}
	apply("orchctl registry login "+addr, "--dry-run")
	login := func(password string) (string, error) {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte(password+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return n1.Ctl(ctx, "registry", "login", addr, "-u", "ann", "--password-file", file)
	}
	if out, err := login("wrong"); err == nil || !strings.Contains(out, "rejected the user name or password") {
		t.Errorf("a wrong password: %v\n%s", err, out)
	}
	if out, err := login("pass"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	apply("sha256:", "--wait", "3m")
	pushToRegistry(t, imageWithExtraLayer(t, "moved", 1<<20), name)
	apply("image (new digest)", "--wait", "3m")
	apply("nothing changes")

	stop()
	apply("keeps its previous digest")
	late := testcluster.AddNode(c.Cluster, "n4", strings.TrimSuffix(n1.IP, "1")+"4")
	late.ExtraArgs = n1.ExtraArgs
	startOwnEngine(t, ctx, late)
	if err := late.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := late.Join(ctx, n1); err != nil {
		t.Fatal(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 60*time.Second), 100*time.Millisecond, func() error {
		events, err := late.Events(ctx)
		if err != nil {
			return err
		}
		for _, e := range events {
			if e.Kind == "image-came" && e.Node == "n4" && strings.Contains(e.Reason, "from n") {
				t.Log(e.Reason)
				return nil
			}
		}
		return errors.New("n4 has not received the image from a peer")
	})
	if err != nil {
		out, _ := late.Ctl(ctx, "images")
		t.Errorf("%v\n%s", err, out)
	}
}
