package e2e

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestContainerOptionsAndInterruptedCommands runs PostgreSQL as process 1, as a service from before
// level 12 does, and then with the default init process.
func TestContainerOptionsAndInterruptedCommands(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 2, postgresImage(t))
	c.apply(postgresSpec + "init: false\n")
	waitForRevision(t, stepContext(t, c.ctx, volumeWait), c.via, "db", 1, "good")
	c.via = c.others(c.owner("pg"))[0]
	client := connectPostgres(c)

	// The image has only a shell, so subshells that read the input simulate a pipeline.
	c.interruptScript("exec", `(echo started >&2; read line) | (read line); : > /data/went-on`)
	c.await("the command has ended", func() error {
		if names := c.runScript("exec", `for f in /proc/[0-9]*/comm; do read name < $f; echo $name; done 2>/dev/null`); strings.Count(names, "sh") > 1 {
			return errors.New(names)
		}
		return nil
	})
	c.interruptScript("run", `echo started; while read line; do :; done; : > /data/went-on`)
	if got := c.runScript("run", `echo /data/went*`); got != "/data/went*" {
		t.Errorf("an interrupted command kept running and wrote %s", got)
	}
	if err := client.Ping(c.ctx); err != nil {
		t.Errorf("another client lost its connection: %v\n%s", err, c.ctl("logs", "db"))
	}

	const probe = `read host < /proc/sys/kernel/hostname; read first < /proc/1/comm; test -O /key && echo $host $first $(ulimit -Ht)`
	options := postgresSpec + "ulimits: {cpu: 9000}\nfiles: [{target: /key, content: k, secret: true}]\n" +
		"before: [/bin/sh, -c, '" + probe + " > /data/before']\n"
	c.apply(options)
	waitForRevision(t, stepContext(t, c.ctx, 2*volumeWait), c.via, "db", 2, "good")
	for where, got := range map[string]string{"exec": c.runScript("exec", probe), "run": c.runScript("run", probe), "before": c.runScript("exec", "read line < /data/before; echo $line")} {
		want := "db-0 docker-init 9000"
		if where == "exec" {
			want = "db-1 docker-init 9000"
		}
		if got != want {
			t.Errorf("%s: host name, process 1 and limit are %q, want %q", where, got, want)
		}
	}
	const hasKey = `test -e /key && echo key || echo no key`
	for revision, want := range map[string]string{"1": "no key", "2": "key"} {
		got := strings.TrimSpace(c.ctl("run", "--revision", revision, "db", "--", "/bin/sh", "-c", hasKey))
		if got != want {
			t.Errorf("revision %s has %q, want %q", revision, got, want)
		}
	}
	for _, file := range []string{options, c.ctl("get", "db")} {
		if plan := c.apply(file); !strings.Contains(plan, "nothing changes") {
			t.Errorf("applying the same spec again changed something:\n%s\n%s", file, plan)
		}
	}
}

// runScript runs a script in db with exec or run and returns its output.
func (c *cluster) runScript(verb, script string) string {
	c.t.Helper()
	return strings.TrimSpace(c.ctl(verb, "db", "--", "/bin/sh", "-c", script))
}

// interruptScript starts a script in db with standard input open, and sends SIGINT once it has printed.
func (c *cluster) interruptScript(verb, script string) {
	c.t.Helper()
	cmd := exec.CommandContext(stepContext(c.t, c.ctx, 2*volumeWait), filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket, verb,
		"-i", "db", "--", "/bin/sh", "-c", script)
	_, err := cmd.StdinPipe()
	c.must(err)
	out, err := cmd.StdoutPipe()
	c.must(err)
	cmd.Stderr = cmd.Stdout
	c.must(cmd.Start())
	first := make([]byte, len("started"))
	_, err = io.ReadFull(out, first)
	c.must(errors.Join(err, cmd.Process.Signal(os.Interrupt)))
	rest, _ := io.ReadAll(out) // Wait reports how it ended
	if err := cmd.Wait(); err == nil || string(first) != "started" {
		c.t.Fatalf("orchctl %s printed %q and ended with %v, want it to start and then fail", verb, string(first)+string(rest), err)
	}
}
