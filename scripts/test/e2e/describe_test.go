package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestCrashLoopIsExplained(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 1, postgresImage(t))
	path, err := c.WriteSpec("web", "name: web\nimage: "+c.image+"\nenv: {MODE: quick}\nsecret_env: {PW: hunter2-zq81}\n"+
		`entrypoint: [/bin/sh, -c, 'printf "\033[2Jcannot reach db with $PW\n"; exit 3']`)
	c.must(err)
	c.ctl("apply", "--yes", "--wait", "0", "-f", path)
	c.awaitOutput("last cause: exit code 3", "events", "web", "--since", "1h")
	c.awaitOutput("| cannot reach db with (secret)", "describe", "web")
	for command, pattern := range map[string]string{
		"status":       `^The cluster needs attention \(web is crashing\): run 'orchctl describe web'`,
		"ls":           `web +- +crashing +0/1 .* web/1: exit code 3`,
		"ps":           `web/1 +crashing +[1-9]`,
		"describe web": `(?s)^web is crashing .*exit code 3.*cannot reach db.*MODE=quick.*secret_env: +PW\n.*web/1 .*REVISION.*crash-loop`,
	} {
		c.await("orchctl "+command, func() error {
			if out := c.ctl(strings.Fields(command)...); !regexp.MustCompile(pattern).MatchString(out) || strings.Contains(out, "\x1b") {
				return fmt.Errorf("want %s in:\n%s", pattern, out)
			}
			return nil
		})
	}
	reader := grantAndLogIn(t, c.ctx, c.via, "reader", "read")
	out, err := reader.ctl(c.ctx, "describe", "web", "-o", "json")
	if err != nil || !strings.Contains(out, "cannot reach db") || strings.Contains(out, "quick") || strings.Contains(out, "hunter2") {
		t.Errorf("describe with the read role: %v\n%s\nwant the crash without the environment", err, out)
	}
}
