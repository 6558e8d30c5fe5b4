package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
)

// forwardedSpec declares a port on which nothing listens, so that PostgreSQL's is an undeclared one.
const forwardedSpec = `name: db
project: shop
image: IMAGE
private: true
protocol: tcp
container_port: 9000
health: {type: none}
volumes: [{name: pg, target: /data}]
` + fastRollout + "\n"

// A scoped user reaches a database through the node that does not run it. That node records it.
func TestForwardIsAudited(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 2, postgresImage(t))
	c.ctl("project", "create", "shop")
	c.apply(forwardedSpec)
	c.awaitHealthy("shop-db", 1)
	c.via = c.others(c.owner("shop-pg"))[0]
	addr := c.via.IP + ":7480"
	bob := grantAndLogIn(t, c.ctx, c.via, "bob", "deploy", "--project", "shop")
	c.await("PostgreSQL listens", func() error {
		_, err := bob.ctl(c.ctx, "--addr", addr, "exec", "db", "--", "/bin/sh", "-c", "while read l; do case $l in ready*) exit; esac; done </data/postmaster.pid; exit 3 # hunter2")
		return err
	})

	forward := exec.CommandContext(c.ctx, filepath.Join(binaries.Dir, "orchctl"), "--addr", addr, "forward", "db", "0:5432")
	var stderr bytes.Buffer
	forward.Env, forward.Stderr = []string{"HOME=" + bob.home, "XDG_CONFIG_HOME=" + bob.home}, &stderr
	stdout, err := forward.StdoutPipe()
	c.must(err)
	c.must(forward.Start())
	defer forward.Process.Kill()
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	local := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line)
	if local == "" {
		t.Fatalf("forward: %v, %q, %s", forward.Wait(), line, &stderr)
	}
	url := "postgres://postgres@" + local + "/postgres?sslmode=disable"
	query := func() error {
		conn, err := pgx.Connect(c.ctx, url)
		if err != nil {
			return err
		}
		defer conn.Close(c.ctx)
		var text string
		if err := conn.QueryRow(c.ctx, "select repeat('x', 300000)").Scan(&text); err != nil || len(text) != 300000 {
			return fmt.Errorf("got %d bytes, want 300000: %v", len(text), err)
		}
		return nil
	}
	var clients errgroup.Group
	for range 10 {
		clients.Go(query)
	}
	c.must(clients.Wait())
	_, localPort, _ := net.SplitHostPort(local)
	c.expectRejected("address already in use", "forward", "shop-db", localPort+":5432")
	c.expectRejected("does not listen on port 7480", "forward", "shop-db", "0:7480")
	c.ctl("stop", "shop-db")
	c.expectRejected("shop-db is stopped", "forward", "shop-db", "0:5432")
	c.await("the volume can be exported", func() error {
		_, err := c.via.Ctl(c.ctx, "volume", "export", "shop-pg")
		return err
	})
	c.ctl("start", "shop-db")
	c.await("the new container responds", query)

	open, err := pgx.Connect(c.ctx, url)
	c.must(err)
	c.ctl("revoke", "bob")
	if err := forward.Wait(); err == nil || !strings.Contains(stderr.String(), "bob has no access") || open.Ping(c.ctx) == nil {
		t.Errorf("forward after the revocation: %v, %s; want it and its connection ended", err, &stderr)
	}

	server := c.via
	c.via = c.others(server)[0]
	log := c.ctl("audit")
	for _, want := range []string{
		`root on n1 +socket +n1 +shop +ok +apply shop-db`,
		`bob +127\S+ +` + server.ID + ` +shop +exit 0 +exec shop-db /bin/sh\n`,
		`bob +127\S+ +` + server.ID + ` +shop +ok +forward shop-db port=5432`,
		`failed \(port_closed\) +forward shop-db port=7480`,
		`shop +ok +volume export shop-pg`,
		`ok +grant bob role=deploy projects=shop`,
		`bob .* refused \(revoked\)`,
	} {
		if !regexp.MustCompile(strings.Replace(want, "root", `\S+`, 1)).MatchString(log) {
			t.Errorf("the audit log lacks %q:\n%s", want, log)
		}
	}
	if strings.Contains(log, "hunter2") || strings.Count(log, "exit 0") != 1 {
		t.Errorf("want one successful exec, without its arguments:\n%s", log)
	}
	var last struct{ Action, Subject string }
	if out := c.ctl("audit", "--grep", "ok", "-p", "shop", "-n", "1", "--user", "bob", "-o", "json"); json.Unmarshal([]byte(out), &last) != nil || last.Action != "forward" {
		t.Errorf("bob's last action = %s, want forward", out)
	}
	server.Kill()
	c.expectRejected("node "+server.ID+": it did not respond", "audit")
}
