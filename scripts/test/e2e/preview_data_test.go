package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
)

const previewDataSpec = `name: db
project: shop
image: %s
protocol: tcp
container_port: 5432
public_port: 15432
health: {start_timeout: 5m}
nodes: {role: %s}
volumes: [{name: pg, target: /data}, {name: uploads, target: /uploads}%s]
` + fastRollout + "\n"

// TestPreviewStartsOnACopyOfPostgres copies a database that takes writes to another node, with the role
// deploy. The first copy is cut off by the removal of its preview.
func TestPreviewStartsOnACopyOfPostgres(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 2, postgresImage(t))
	source, target := c.Nodes[0], c.Nodes[1]
	c.ctl("label", source.ID, "role=parent")
	c.ctl("label", target.ID, "role=preview")
	c.ctl("project", "create", "shop", "--preview-domain", "preview.test", "--preview-data", "--preview-auth", "127.0.0.0/8")
	c.apply(fmt.Sprintf(previewDataSpec, c.image, "parent", ""))
	_, err := connectPostgres(c).Exec(c.ctx, "create table numbers (n int primary key)")
	c.must(err)
	writer, server := c.startWriter(postgresInserter(c)), c.containers("shop-db")
	file, err := c.WriteSpec("preview", fmt.Sprintf(previewDataSpec, c.image, "preview", ", {name: added, target: /added}"))
	c.must(err)
	ci := grantAndLogIn(t, c.ctx, source, "ci", "deploy") // a scoped user would have to push the image
	up := func(name string) (string, error) {
		return ci.ctl(c.ctx, "preview", "up", name, "-p", "shop", "-f", file, "--with-data")
	}
	awaitStaged := func(want int) {
		c.await("staged copies on "+target.ID, func() error {
			if found, _ := filepath.Glob(filepath.Join(target.VolumeDir(), ".incoming", "*")); len(found) != want {
				return fmt.Errorf("found %v, want %d", found, want)
			}
			return nil
		})
	}

	c.owner("shop-pg")
	c.owner("shop-uploads")
	release, removed := c.lockVolumes(source), make(chan string, 1)
	go func() {
		out, err := up("old")
		t.Logf("the first preview up: %v\n%s", err, out)
		removed <- fmt.Sprint(out, err)
	}()
	awaitStaged(1)
	c.ctl("preview", "rm", "old", "-p", "shop", "--yes")
	release()
	if out := <-removed; !strings.Contains(out, "the preview was removed") {
		t.Errorf("preview up did not report the removal:\n%s", out)
	}
	awaitStaged(0)

	committed := writer.awaitMore()
	out, err := up("pr")
	if err != nil || !strings.Contains(out, "shop-pr-added starts empty") || !strings.Contains(out, "into volume shop-pr-uploads on "+target.ID) {
		t.Fatalf("preview up: %v\n%s", err, out)
	}
	t.Log(regexp.MustCompile(`.*preview-data-.*`).FindAllString(c.ctl("events"), -1))
	if info, err := os.Stat(filepath.Join(target.VolumeDir(), "shop-pr-pg", "PG_VERSION")); err != nil || info.Mode() != 0o600 || info.Sys().(*syscall.Stat_t).Uid != 999 {
		t.Errorf("PG_VERSION in the copy = %+v, %v; want mode 0600 and owner 999", info, err)
	}
	preview := forwardPostgres(c, "shop-pr-db")
	_, err = preview.Exec(c.ctx, "insert into numbers values (-1)")
	c.must(err)
	later := writer.awaitMore()
	if out, err := up("pr"); err != nil || !strings.Contains(out, "shop-pr-pg exists and keeps its data") {
		t.Errorf("the second preview up: %v\n%s", err, out)
	}
	rows, err := preview.Query(c.ctx, "select n::text from numbers")
	c.must(err)
	copied, err := pgx.CollectRows(rows, pgx.RowTo[string])
	c.must(err)
	missing := slices.DeleteFunc(append(committed, "-1"), func(n string) bool { return slices.Contains(copied, n) })
	if len(missing) > 0 || slices.Contains(copied, later[len(later)-1]) {
		t.Errorf("the preview has %v: it lacks %v, or has the parent's later row %s", copied, missing, later[len(later)-1])
	}
	writer.verify("after the copy", func() []string { return postgresNumbers(c) })
	if slices.Contains(postgresNumbers(c), "-1") || !slices.Equal(server, c.containers("shop-db")) {
		t.Error("the parent has the preview's row, or its container was replaced")
	}
	if events := c.ctl("events"); strings.Contains(events, "standby-failed") {
		t.Errorf("the removed copy counts as a failed backup:\n%s", events)
	}
	c.ctl("preview", "rm", "pr", "-p", "shop", "--yes")
	c.awaitDirectories("shop-pr-pg")
	awaitStaged(0)
}

// forwardPostgres connects to a database that has no published port.
func forwardPostgres(c *cluster, service string) (conn *pgx.Conn) {
	admin := grantAndLogIn(c.t, c.ctx, c.via, "dba", "admin")
	forward := exec.CommandContext(c.ctx, filepath.Join(binaries.Dir, "orchctl"), "forward", service, "0:5432")
	forward.Env = []string{"HOME=" + admin.home, "XDG_CONFIG_HOME=" + admin.home}
	stdout, err := forward.StdoutPipe()
	c.must(err)
	c.must(forward.Start())
	c.t.Cleanup(func() { forward.Process.Kill(); forward.Wait() })
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	c.await("the copy accepts a connection", func() (err error) {
		conn, err = pgx.Connect(c.ctx, "postgres://postgres@"+regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line)+"/postgres?sslmode=disable")
		return err
	})
	c.t.Cleanup(func() { conn.Close(c.ctx) })
	return conn
}
