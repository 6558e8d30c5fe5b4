package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
)

const previewedFile = `services:
  web:
    image: IMAGE-app
    pull_policy: build
    build: {context: ., args: [RELEASE]}
    expose: [8000]
    volumes: ["data:/data"]
    x-orch: {hosts: [shop.test], rollout: {steady: 100ms, healthy_within: 5m}}
volumes: {data: {name: notes}}
`

// TestPreviewsLeaveNothingBehind follows two previews until one is removed and the other expires.
func TestPreviewsLeaveNothingBehind(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	c.ctl("project", "create", "shop", "--preview-domain", "test", "--preview-auth", "none",
		"--max-previews", "2")
	c.ctl("project", "create", "shop-taken")
	ci := grantAndLogIn(t, c.ctx, c.via, "ci", "deploy", "--previews-of", "shop")
	write := func(name, content string) {
		c.must(os.WriteFile(filepath.Join(ci.home, name), []byte(strings.ReplaceAll(content, "IMAGE", c.image)), 0o600))
	}
	write("compose.yaml", previewedFile)
	write("Dockerfile", "FROM IMAGE\nARG RELEASE\nLABEL release=$RELEASE\n")
	write("broken.yaml", "services: {web: {build: {context: ., dockerfile_inline: NO SUCH INSTRUCTION}}}")
	t.Cleanup(func() { // the names on the machine that builds; the images inherit the label
		names, _ := testcluster.Docker(context.Background(), "images", "orch-build/*", "--filter", "label=test="+c.image, "--format", "{{.Repository}}")
		testcluster.Docker(context.Background(), append([]string{"rmi"}, strings.Fields(names)...)...)
	})
	run := func(release, line, wantError string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(c.ctx, filepath.Join(binaries.Dir, "orchctl"), strings.Fields(line)...)
		cmd.Dir, cmd.Stderr = ci.home, &stderr
		cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+ci.home, "ORCH_ADDR="+c.via.IP+":7480", "RELEASE="+release)
		out, err := cmd.Output()
		if (err != nil) != (wantError != "") || !strings.Contains(stderr.String(), wantError) {
			t.Fatalf("orchctl %s: %v, want the error %q\n%s%s", line, err, wantError, out, &stderr)
		}
		t.Logf("orchctl %s\n%s%s", line, &stderr, out)
		return string(out)
	}
	run("parent", "apply -p shop --wait 5m --addr "+c.via.Socket, "")
	c.addNote("shop", "parent")
	parent, before := c.containers("shop-web"), c.resources()

	run("1", "preview up taken", "is not a preview of shop")
	run("1", "preview up a -f broken.yaml", "nothing was changed")
	if out := run("", "preview ls -o json", ""); out != "[]\n" {
		t.Errorf("previews after a failed build = %s, want none", out)
	}
	if out := run("1", "preview up a", ""); out != "http://a-shop.test\n" {
		t.Errorf("stdout = %q, want the URL", out)
	}
	c.addNote("a-shop", "a")
	first := c.containers("shop-a-web")
	var info api.PreviewInfo
	c.must(json.Unmarshal([]byte(run("2", "preview up a -o json", "")), &info))
	if info.URL != "http://a-shop.test" || info.New || slices.Equal(first, c.containers("shop-a-web")) {
		t.Errorf("update = %+v, want the same preview with a new container", info)
	}
	run("3", "preview up b", "")
	run("3", "preview up c", "limit of 2 previews")
	c.wantNotes("a-shop", "a")
	c.wantNotes("b-shop")
	if out := run("", "logs web -p shop-b", ""); !strings.Contains(out, "serving http://b-shop.test") {
		t.Errorf("logs = %q, want the URL that the container was given", out)
	}
	c.await("the previews have resources of every kind", func() error {
		for kind, now := range c.resources() {
			if len(now) <= len(before[kind]) {
				return fmt.Errorf("%s = %q", kind, now)
			}
		}
		return nil
	})

	run("", "preview rm a --yes", "")
	if out := run("", "preview rm a --yes", ""); !strings.Contains(out, "has no preview a") {
		t.Errorf("second rm = %q", out)
	}
	c.wantNotes("b-shop")
	run("3", "preview up b --no-build --ttl 2s", "")
	// Nodes collect images every 30 s.
	c.must(testcluster.Poll(stepContext(t, c.ctx, 2*time.Minute), 500*time.Millisecond, func() error {
		for kind, now := range c.resources() {
			if !slices.Equal(now, before[kind]) {
				return fmt.Errorf("%s = %q, want %q", kind, now, before[kind])
			}
		}
		return nil
	}))
	if c.wantNotes("shop", "parent"); !slices.Equal(parent, c.containers("shop-web")) {
		t.Error("the parent's container was replaced")
	}
}

// resources lists what the projects of a cluster with one node have, by kind.
func (c *cluster) resources() map[string][]string {
	c.t.Helper()
	status, err := c.via.Status(c.ctx)
	c.must(err)
	docker := func(args ...string) []string {
		out, err := testcluster.Docker(c.ctx, args...)
		c.must(err)
		return slices.Sorted(slices.Values(strings.Fields(out)))
	}
	label := "label=orch.cluster=" + status.ClusterID
	all := map[string][]string{
		"containers":   docker("ps", "--all", "--filter", label, "--filter", "name=shop-[ab]-", "--format", "{{.Names}}"), // the parent gets a spare
		"networks":     docker("network", "ls", "--filter", label, "--format", "{{.Name}}"),
		"image copies": docker("images", "orch/"+status.ClusterID[:6], "--format", "{{.Tag}}"),
	}
	for kind, key := range map[string]string{"project ls": "name", "ls": "name", "volume ls": "name", "images": "key"} {
		var list []map[string]any
		c.must(json.Unmarshal([]byte(c.ctl(strings.Fields(kind+" -o json")...)), &list))
		for _, entry := range list {
			all[kind] = append(all[kind], fmt.Sprint(entry[key]))
		}
	}
	// The patterns are valid.
	all["directories"], _ = filepath.Glob(filepath.Join(c.via.VolumeDir(), "*notes*"))
	all["logs"], _ = filepath.Glob(filepath.Join(c.via.Dir, "data", "logs", "shop-?-*"))
	return all
}
