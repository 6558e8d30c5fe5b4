package e2e

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/lib/filecopy"
	"orch/agent/runner/engine"
	"orch/scripts/testkit/testcluster"
)

const copyFile = `name: copies
x-service: &service
  image: IMAGE
  command: [idle]
  expose: [8000]
  user: "1234:1235"
  stop_grace_period: 1s
services:
  web:
    <<: *service
    tmpfs: [/run]
    volumes:
      - uploads:/uploads
      - {type: bind, source: ./scratch, target: /scratch, x-orch: {as: copy}}
      - ./conf:/conf:ro
    x-orch: {rollout: {steady: 1ms}}
  many:
    <<: *service
    deploy: {replicas: 2}
    x-orch: {rollout: {steady: 1ms}}
volumes: {uploads: {}}
`

// copyTest has the services of copyFile, whose image has no shell. Commands go through the node that does not run web.
type copyTest struct {
	*cluster
	dir   string
	owner *testcluster.Node
}

func TestCopyFiles(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "files")
	c := copyTest{cluster: newVolumeCluster(t, 2, image), dir: t.TempDir()}

	c.write("scratch/seed", "seed")
	c.write("conf/app.conf", "conf")
	c.write("compose.yaml", strings.ReplaceAll(copyFile, "IMAGE", image))
	c.ctl("apply", "-f", c.local("compose.yaml"), "--yes", "--wait", "5m")

	rows, err := c.via.PS(c.ctx)
	c.must(err)
	for _, row := range rows {
		if strings.HasSuffix(row.Service, "web") {
			c.owner = c.node(row.Node)
		}
	}
	c.via = c.others(c.owner)[0]

	c.checkOwners()
	c.checkRoundTrips()
	c.checkRefusals()
	c.checkCutUpload()
	c.checkPrevious()
	c.checkWithoutProcess()
	c.expectOutput(`to="/uploads/key"`, "audit")
}

func (c copyTest) local(name string) string { return c.dir + "/" + name }

func (c copyTest) write(name, content string) {
	c.must(os.MkdirAll(filepath.Dir(c.local(name)), 0o755))
	c.must(os.WriteFile(c.local(name), []byte(content), 0o644))
	c.must(os.Chmod(c.local(name), 0o644))
}

func (c copyTest) expectLocal(name, want string) {
	c.t.Helper()
	if got, err := os.ReadFile(c.local(name)); string(got) != want {
		c.t.Errorf("%s has %.40q, %v; want %.40q", name, got, err, want)
	}
}

func (c copyTest) cp(want string, args ...string) {
	c.t.Helper()
	c.expectOutput(want, append([]string{"cp", "-p", "copies"}, args...)...)
}

func (c copyTest) checkOwners() {
	c.write("key", "old")
	c.must(os.Chmod(c.local("key"), 0o600))
	c.cp("/uploads/key, with owner 1234:1235 and mode 0600", c.local("key"), "web:/uploads/")

	c.write("key", "new")
	c.cp("owner 1234:1235 and mode 0600", c.local("key"), "web:/uploads/key")
	c.expectOutput("/uploads/key: 600 3 new\n/uploads/key=newer: written",
		"exec", "-p", "copies", "web", "--", "/files", "/uploads/key", "/uploads/key=newer")

	c.cp("many/1:/key", c.local("key"), "many:/")
	c.cp("1 file", "many/2:/key", c.local("second"))
	c.expectLocal("second", "new")
}

// checkRoundTrips copies a tree to a volume and to the root file system, twice, and back.
func (c copyTest) checkRoundTrips() {
	large := strings.Repeat(rand.Text(), 1<<20)
	c.write("tree/sub/large", large)
	for _, name := range strings.Fields("a b c d e f g h i j") {
		c.write("tree/"+name, name)
	}
	c.must(os.Symlink("/uploads", c.local("tree/link")))

	for i, dir := range []string{"/uploads/tree", "/tree"} {
		back := []string{"from-volume", "from-root"}[i]
		c.cp("12 files", c.local("tree"), "web:"+dir)
		c.cp("12 files", c.local("tree/."), "web:"+dir)
		c.cp("12 files", "web:"+dir, c.local(back))

		c.expectLocal(back+"/sub/large", large)
		if target, err := os.Readlink(c.local(back + "/link")); target != "/uploads" {
			c.t.Errorf("the link leads to %q, %v; want /uploads", target, err)
		}
	}

	c.cp("1 file", "web:/tree/link/key", c.local("through-link"))
	c.expectLocal("through-link", "newer")

	if archive := c.ctl("cp", "-p", "copies", "web:/conf/.", "-"); !strings.Contains(archive, "app.conf") {
		c.t.Errorf("the archive is %.200q, want app.conf in it", archive)
	}
}

func (c copyTest) checkRefusals() {
	for want, args := range map[string][]string{
		"/none does not exist":      {"web:/none", c.local("x")},
		"directory /none does not":  {c.local("key"), "web:/none/key"},
		"read-only mount /conf":     {c.local("key"), "web:/conf/"},
		"in memory (/run)":          {c.local("key"), "web:/run/"},
		"not a directory":           {c.local("tree"), "web:/uploads/key"},
		"has no previous container": {"--previous", "web:/tree", c.local("x")},
		"web/7 has none":            {"web/7:/tree", c.local("x")},
	} {
		c.expectRejected(want, append([]string{"cp", "-p", "copies"}, args...)...)
	}
}

// checkCutUpload pipes in an archive that ends after its first entry.
func (c copyTest) checkCutUpload() {
	var archive bytes.Buffer
	c.must(filecopy.Pack(&archive, c.local("key")))

	for _, cut := range []int{1024, 0} {
		cmd := exec.CommandContext(c.ctx, filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket,
			"cp", "-p", "copies", "-", "web:/uploads")
		cmd.Stdin = bytes.NewReader(archive.Bytes()[:archive.Len()-cut])
		if out, err := cmd.CombinedOutput(); (err == nil) != (cut == 0) {
			c.t.Errorf("without the last %d bytes: %v\n%s", cut, err, out)
		}

		c.cp("1 file", "web:/uploads/key", c.local("after-cut"))
		c.expectLocal("after-cut", map[int]string{1024: "newer", 0: "new"}[cut])
	}
}

// checkWithoutProcess copies to and from a service that is stopped, and one that exits at once.
func (c copyTest) checkWithoutProcess() {
	c.ctl("stop", "-p", "copies", "many")
	c.cp("many/2:/while-stopped", c.local("key"), "many:/while-stopped")
	c.ctl("start", "-p", "copies", "many")
	c.cp("1 file", "many/2:/while-stopped", c.local("after-start"))
	c.expectLocal("after-start", "new")

	c.applyFile("crashing", "name: crashing\nimage: "+c.image+"\nprivate: true\ncommand: [/]\n")
	c.awaitOutput("died", "events", "-p", "", "crashing")
	for range 3 {
		c.expectOutput("1 file", "cp", "-p", "", "crashing:/files", c.local("program"))
	}
}

// checkPrevious finds a container that an earlier orchd has kept, also once its volume is no longer its service's.
func (c copyTest) checkPrevious() {
	c.cp("1 file", c.local("key"), "web:/scratch/written")

	names, err := testcluster.Docker(c.ctx, "ps", "--format", "{{.Names}}", "--filter", "ancestor="+c.image,
		"--filter", "volume="+filepath.Join(c.owner.VolumeDir(), c.volumeName()))
	c.must(err)
	name := strings.TrimSpace(names)

	c.owner.Kill()
	for _, args := range [][]string{{"kill", name}, {"rename", name, engine.KeptName(name, time.Now())}} {
		_, err := testcluster.Docker(c.ctx, args...)
		c.must(err)
	}
	c.expectRejected(c.owner.ID+" did not respond", "cp", "-p", "copies", "--previous", "web:/tree", c.local("x"))
	c.must(c.owner.Start(c.ctx))

	c.awaitSuccess("1 file", "cp", "-p", "copies", "--previous", "web:/tree/a", c.local("kept-a"))
	c.expectLocal("kept-a", "a")

	c.write("compose.yaml", strings.NewReplacer("IMAGE", c.image, "- uploads:/uploads", "").Replace(copyFile))
	c.ctl("apply", "-f", c.local("compose.yaml"), "--yes", "--wait", "5m")

	c.cp("1 file", "--previous", "web:/tree/b", c.local("kept-b"))
	c.expectLocal("kept-b", "b")
	c.cp("2 files", "--previous", "web:/scratch", c.local("kept-scratch"))
	c.expectLocal("kept-scratch/written", "new")
	c.expectRejected("no longer has", "cp", "-p", "copies", "--previous", "web:/uploads/key", c.local("x"))
}

func (c copyTest) volumeName() string {
	found, _ := filepath.Glob(filepath.Join(c.owner.VolumeDir(), "*uploads"))
	if len(found) != 1 {
		c.t.Fatalf("volumes = %q, want uploads", found)
	}
	return filepath.Base(found[0])
}
