package machines_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// commandWait is the --wait of orchctl.
const commandWait = "4m"

// directClient ignores proxy variables, because the lab is local.
var directClient = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// printDigest prints one digest of the names and contents of the files in the current directory.
const printDigest = "md5sum * | sort | md5sum"

// importImage makes an image of BusyBox with new random files, which are also the first contents of a volume.
// Its web server appends a request's query to a log, and responds when that is synced.
const importImage = `cd "$1"; umask 022; chmod 755 .; mkdir -p bin files data www/cgi-bin
cp "$(command -v busybox)" bin
for name in sh httpd cat dd md5sum sort; do ln -s busybox bin/$name; done
head -c 4M /dev/urandom | split -b 100k - files/
cp -r files data; echo >data/log; echo hello >www/index.html
cat >www/cgi-bin/write <<'END'
#!/bin/sh
echo " $QUERY_STRING" | dd conv=fsync >>/data/log 2>/dev/null && printf 'Content-Type: text/plain\r\n\r\nsynced'
END
chmod +x www/cgi-bin/write
tar -c . | docker import -c 'ENV PATH=/bin' -c 'CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]' - $0 >/dev/null
cd files; export LC_ALL=C; ` + printDigest

// powerImage is a release of the application of `make chaos-power`.
type powerImage struct {
	name   string
	digest string // of /files
}

// buildImage leaves the image in the host's engine until the cut has ended.
func (c *powerCut) buildImage(prefix string, version int) powerImage {
	name := fmt.Sprintf("%s/%s:%d", prefix, c.name, version)
	c.t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", name) })
	return powerImage{name: name, digest: c.shell(importImage, name, c.t.TempDir())}
}

func (c *powerCut) pushImage(version int) powerImage {
	image := c.buildImage(c.Name, version)
	c.orchctl("push", image.name)
	return image
}

const powerCompose = `name: %[1]s
services:
  %[1]s:
    image: %[2]s
    stop_signal: SIGKILL
    x-orch:
      container_port: 8080
      hosts: [%[1]s.example.com]
      scale: {min: %[3]d, max: %[3]d}
      health: {path: /, timeout: 10s, start_timeout: 1m}
      rollout: {steady: 1s, healthy_within: 3m}
    volumes:
      - ./site/release:/release:ro
      - ./site:/site:ro
`

// applyArgs writes a Compose file, and returns the command that applies it. Without volumeKeys it has no volume.
func (c *powerCut) applyArgs(image powerImage, replicas int, volumeKeys string) []string {
	text := fmt.Sprintf(powerCompose, c.name, image.name, replicas)
	if volumeKeys != "" {
		text += fmt.Sprintf("      - %s:/data\nvolumes: {%[1]s: {x-orch: {%s}}}\n", c.name, volumeKeys)
	}
	c.must(os.WriteFile(filepath.Join(c.dir, "compose.yaml"), []byte(text), 0o644))
	c.must(os.MkdirAll(filepath.Join(c.dir, "site"), 0o755))
	c.must(os.WriteFile(filepath.Join(c.dir, "site/release"), []byte(image.name), 0o644))
	return []string{"apply", "--yes", "--wait", commandWait}
}

// deployVolume deploys one container, with its volume on a seeded machine.
func (c *powerCut) deployVolume(volumeKeys string) (image powerImage, owner *machines.Machine) {
	image, owner = c.pushImage(1), c.pick(c.Machines)
	c.orchctl(c.applyArgs(image, 1, volumeKeys)...)
	c.orchctl("volume", "move", c.name, owner.Instance, "--wait", commandWait)
	return image, owner
}

// healthyReplicas waits until the service has n containers, which are all healthy.
func (c *powerCut) healthyReplicas(n int) (rows []testcluster.Row) {
	c.t.Helper()
	c.withTimeout(cutTimeout / 3).waitFor(func() (err error) {
		rows, err = listRows(c.ctx, c.via, c.name)
		if len(rows) != n || slices.ContainsFunc(rows, func(r testcluster.Row) bool { return !r.Status }) {
			return fmt.Errorf("containers = %+v, %v; want %d healthy ones", rows, err, n)
		}
		return err
	})
	return rows
}

// inContainer retries, because a container counts as healthy until its node has noticed the power cut.
func (c *powerCut) inContainer(replica testcluster.Row, script string) (out string) {
	c.t.Helper()
	c.withTimeout(cutTimeout / 3).waitFor(func() (err error) {
		out, err = c.via.Exec(c.ctx, fmt.Sprintf("orchctl exec %s/%d -- sh -ec '%s'", c.name, replica.Number, script))
		return err
	})
	return out
}

// writeData overwrites and syncs some of the volume's files, and returns the digest of all.
func (c *powerCut) writeData() string {
	c.t.Helper()
	return c.inContainer(c.healthyReplicas(1)[0], `cd /data/files
for file in aa ab ac ad; do dd if=/dev/urandom of=$file bs=1M count=4 conv=fsync 2>/dev/null; done
`+printDigest)
}

// whileWriting sends numbered writes to the application, from before f starts until after it has ended.
func (c *powerCut) whileWriting(f func()) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	var number int64
	writer.Go(func() {
		repeat(ctx, rowInterval, func(ctx context.Context) {
			number++
			if c.sendWrite(ctx, number) {
				c.writes.add(number, c.via.IP)
			}
		})
	})
	c.must(waitForAcks(ctx, &c.writes, 2))
	f()
	c.must(waitForAcks(ctx, &c.writes, 1))
}

func (c *powerCut) sendWrite(ctx context.Context, number int64) (acknowledged bool) {
	address := fmt.Sprintf("http://%s/cgi-bin/write?%d", c.via.IP, number)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, nil)
	if err != nil {
		return false
	}
	req.Host = c.name + ".example.com"
	resp, err := directClient.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return err == nil && string(body) == "synced"
}

func (c *powerCut) checkDigest(replica testcluster.Row, dir, want string) {
	c.t.Helper()
	if got := c.inContainer(replica, "cd "+dir+"; "+printDigest); got != want {
		c.t.Fatalf("%s of replica %d on %s has the digest %q, want %q:\n%s", dir, replica.Number, replica.Node,
			got, want, c.inContainer(replica, "busybox ls -l "+dir))
	}
}

// checkContainers checks the files of the image and of the mounts in each container.
func (c *powerCut) checkContainers(image powerImage, n int) []testcluster.Row {
	c.t.Helper()
	replicas := c.healthyReplicas(n)
	for _, replica := range replicas {
		c.checkDigest(replica, "/files", image.digest)
		for _, path := range []string{"/site/release", "/release"} {
			if got := c.inContainer(replica, "cat "+path); got != image.name {
				c.t.Fatalf("%s of replica %d = %q, want %q", path, replica.Number, got, image.name)
			}
		}
	}
	return replicas
}

// checkVolume checks the only container, its volume's files, and the writes that were acknowledged until a time.
func (c *powerCut) checkVolume(image powerImage, digest string, until time.Time) {
	c.t.Helper()
	replica := c.checkContainers(image, 1)[0]
	c.checkDigest(replica, "/data/files", digest)
	stored := strings.Fields(c.inContainer(replica, "cat /data/log"))
	for _, write := range c.writes.since(time.Time{}) {
		if write.at.Before(until) && !slices.Contains(stored, fmt.Sprint(write.number)) {
			c.t.Fatalf("the acknowledged write %d is lost; the volume has %q", write.number, stored)
		}
	}
}

func (c *powerCut) checkOwner(want *machines.Machine) {
	c.t.Helper()
	if got := c.volumeNode(c.name); got != want.Instance {
		c.t.Errorf("the volume is on %s, want %s", got, want.Instance)
	}
}
