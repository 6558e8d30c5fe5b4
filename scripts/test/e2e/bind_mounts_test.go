package e2e

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

const bindMountsFile = `name: binds
x-service: &service
  image: IMAGE
  command: [idle]
  expose: [8000]
  stop_grace_period: 1s
  x-orch: {rollout: {steady: 1ms, healthy_within: 5m}}
services:
  web:
    <<: *service
    volumes:
      - ./conf:/etc/app:ro
      - ./extra.conf:/etc/app/sub/extra.conf
      - ./scripts:/scripts
      - HOST:/host:ro
  writer:
    <<: *service
    volumes: ["./data:/data", "./data/new:/etc/app"]
  reader:
    <<: *service
    volumes: ["./data:/data:ro"]
`

// TestComposeBindMounts checks what an unprivileged user in a container sees of configuration, data
// and a host path, and that a changed directory is rolled out.
func TestComposeBindMounts(t *testing.T) {
	runParallel(t)
	base, dir, host := testdataImage(t, "files"), t.TempDir(), t.TempDir()
	image := base + "-user"
	c := newVolumeCluster(t, 2, image, func(n *testcluster.Node) { n.ExtraArgs = append(n.ExtraArgs, "--allow-mount", host) })
	write := func(name, content string, mode os.FileMode) {
		t.Helper()
		file := filepath.Join(dir, name)
		c.must(os.MkdirAll(filepath.Dir(file), 0o755))
		c.must(os.WriteFile(file, []byte(content), mode))
		c.must(os.Chmod(file, mode))
	}
	write("Dockerfile", "FROM "+base+"\nCOPY Dockerfile /etc/app/default.conf\nUSER 1234\n", 0o644)
	_, err := testcluster.Docker(c.ctx, "build", "-q", "-t", image, dir)
	c.must(err)
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	write("conf/large.conf", strings.Repeat("1", 1<<20), 0o644)
	write("conf/key", "private", 0o600)
	write("extra.conf", "extra", 0o644)
	write("scripts/run.sh", "run", 0o755)
	write("data/PG_VERSION", "17", 0o644)
	apply := []string{"apply", "-f", filepath.Join(dir, "compose.yaml"), "--yes", "--wait", "5m"}
	expect := func(service string, lines ...string) {
		t.Helper()
		args := []string{"exec", service, "--", "/files"}
		for _, line := range lines {
			args = append(args, line[:strings.Index(line, ":")])
		}
		if got, want := strings.TrimSpace(c.ctl(args...)), strings.Join(lines, "\n"); got != want {
			t.Errorf("%s sees:\n%s\nwant:\n%s", service, got, want)
		}
	}

	write("compose.yaml", strings.NewReplacer("IMAGE", image, "HOST", "/srv/other").Replace(bindMountsFile), 0o644)
	c.expectRejected("--allow-mount /srv/other", apply...)
	write("compose.yaml", strings.NewReplacer("IMAGE", image, "HOST", host).Replace(bindMountsFile), 0o644)
	c.expectRejected("--import-data", apply...)
	c.ctl(append(apply, "--import-data")...)
	expect("web", "/etc/app: [key large.conf sub]", "/etc/app/large.conf: 644 1048576 11111111", "/etc/app/key: 600 7 private",
		"/etc/app/key=x: read-only file system", "/etc/app/sub/extra.conf=x: written", "/scripts/run.sh: 755 3 run",
		"/scripts/new=x: written", "/host/x=x: read-only file system")
	expect("writer", "/data/PG_VERSION: 644 2 17", "/etc/app: []", "/etc/app/note=hello: written", "/data/new: [note]")
	expect("reader", "/data/new: [note]", "/data/new/note=x: read-only file system")

	write("conf/large.conf", "changed", 0o644)
	c.via = c.Nodes[1]
	if plan := c.ctl(apply...); strings.Count(plan, "nothing changes") != 2 || strings.Contains(plan, "import") {
		t.Errorf("after a change of web's configuration, want an update of web alone and no import:\n%s", plan)
	}
	expect("web", "/etc/app/large.conf: 644 7 changed", "/scripts: [run.sh]")
	c.expectRejected("no reachable node has the content for /x", "apply", "-f", writeUnknownBundleSpec(c))
}

func writeUnknownBundleSpec(c *cluster) string {
	file, err := c.WriteSpec("unknown", "name: unknown\nimage: "+c.image+"\nprivate: true\nbundles: [{target: /x, digest: 'sha256:"+strings.Repeat("0", 64)+"'}]\n")
	c.must(err)
	return file
}
