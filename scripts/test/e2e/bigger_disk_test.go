package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

const biggerDiskSpec = `name: store
project: shop
image: IMAGE
command: [sh, -c, "trap exit TERM; sleep 3600 & wait"]
health: {type: none}
rollout: {steady: 1s}
volumes: [{name: db, target: /data, scope: cluster}]
`

// TestVolumesMoveToABiggerDisk runs the commands of the manual, and takes the part of systemd and of the editor.
func TestVolumesMoveToABiggerDisk(t *testing.T) {
	runParallel(t)
	page, err := os.ReadFile("../../../docs/operate.md")
	_, section, found := strings.Cut(string(page), "\n## Move the volumes to a bigger disk\n")
	if !found {
		t.Fatalf("operate.md lacks the section (error: %v)", err)
	}
	section, _, _ = strings.Cut(section, "\n## ")

	disk := t.TempDir()
	c := newVolumeCluster(t, 1, busyboxImage(t))
	c.apply(biggerDiskSpec)
	c.awaitHealthy("store", 1)
	c.ctl("exec", "store", "--", "sh", "-c", "echo before >/data/rows")

	section = strings.NewReplacer("/var/lib/orchd/volumes", c.via.VolumeDir(), "/mnt/big", disk).Replace(section)
	for _, line := range regexp.MustCompile(`(?m)^ {4}.+`).FindAllString(section, -1) {
		command, comment, _ := strings.Cut(line, "#")
		words := strings.Fields(command)
		switch words[0] + " " + words[1] {
		case "systemctl stop":
			c.must(c.via.Stop(time.Minute))
		case "editor /etc/default/orchd":
			c.via.ExtraArgs = append(c.via.ExtraArgs, regexp.MustCompile(`--\S+`).FindString(comment))
		case "systemctl start":
			c.must(c.via.Start(c.ctx))
			c.await("the node is ready", func() error { return c.via.Ready(c.ctx) }) // as Type=notify does
		case "orchctl stop", "orchctl start":
			c.ctl(words[1:]...)
		default:
			c.must(exec.CommandContext(c.ctx, words[0], words[1:]...).Run())
		}
	}

	c.awaitHealthy("store", 1)
	c.ctl("exec", "store", "--", "sh", "-c", "echo after >>/data/rows")
	if rows, err := os.ReadFile(filepath.Join(disk, "volumes/db/rows")); string(rows) != "before\nafter\n" {
		t.Errorf("rows on the new disk = %q, %v; want both", rows, err)
	}
}
