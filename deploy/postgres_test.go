package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// runWithPrograms runs a script with programs, given as shell code, in place of the installed ones.
func runWithPrograms(t *testing.T, programs map[string]string, script string, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	for name, code := range programs {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+code+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{script}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestPostgresCommandRefuses covers what must fail before anything is applied. scripts/machines runs
// the command on a real cluster.
func TestPostgresCommandRefuses(t *testing.T) {
	const alive = `nodes) echo '[{"status":"alive"},{"status":"alive"},{"status":"alive"}]' ;;`
	const released = `ls) echo '[{"name":"db"},{"name":"etcd"}]' ;; get) echo '{"project":"postgres","TLS_KEY":""}' ;;`
	for _, c := range []struct{ name, args, orchctl, want string }{
		{"no command", "", "", "Usage:"},
		{"unknown flag", "start --replicas 5", "", "--replicas 5: expected --image IMAGE"},
		{"no cluster", "start", "ls) exit 1 ;;", "cannot list the services"},
		{"another db", "start", `ls) echo '[{"name":"db"}]' ;; get) echo '{"name":"db"}' ;;`, "the service db exists, but this command did not create it"},
		{"a dead node", "start", `nodes) echo '[{"status":"alive"},{"status":"dead"},{"status":"alive"}]' ;;`, "needs three nodes, but 2 are alive"},
		{"a failed build", "start", alive, "docker failed"},
		{"another image", "start --image postgres:17", alive, "cannot use the image postgres:17"},
		{"not started", "acts-spec", "", "the database is not set up"},
		{"not updated", "create shop", released, "first run: postgres/postgres update"},
		{"a bad project", "create shop --project a]b", "", "--project a]b: expected the name of a project"},
		{"drop without a terminal", "drop shop", "", "confirm that with --yes"},
		{"a bad interval", "backup --every 1h/2", "", "expected --every DURATION"},
		{"only new dumps", "recover", `volume) echo '{"backups":[{"id":"1a","cluster":"new","current":true}]}' ;;`, "found no dump of an earlier cluster"},
		{"dumps of two clusters", "recover", `volume) echo '{"backups":[{"id":"1a","cluster":"a","current":false},{"id":"2b","cluster":"b","current":false}]}' ;;`, "pass --from ID"},
		{"a missing dump", "restore no.dump", "", "cannot read no.dump"},
	} {
		t.Run(c.name, func(t *testing.T) {
			out, err := runWithPrograms(t, map[string]string{
				"orchctl": `[ "$1:$2" = -p: ] || echo applied; case $3 in ` + c.orchctl + " apply) echo applied ;; esac",
				"docker":  "echo docker failed >&2; exit 1",
			}, "postgres/postgres", strings.Fields(c.args)...)
			if err == nil || !strings.Contains(out, c.want) || strings.Contains(out, "applied") {
				t.Errorf("postgres %s: %v\n%s\nwant a failure with %q, and nothing applied", c.args, err, out, c.want)
			}
		})
	}
}

// TestPostgresRecoverRestartsOnlyCallers has a failed service in each project, and one without a project.
func TestPostgresRecoverRestartsOnlyCallers(t *testing.T) {
	const projects = `[{"name":"blog","isolated":true},
		{"name":"blog-1","isolated":true,"services":[{"name":"blog-1-web"}],"preview_of":"blog"},
		{"name":"monitor","isolated":true,"call_all":true}, {"name":"open","isolated":false}, {"name":"postgres","isolated":%t},
		{"name":"sho","isolated":true}, {"name":"shop","isolated":true}, {"name":"shop-1","isolated":true,"preview_of":"shop"}]`
	services := `{"name":"db"},{"name":"etcd"},{"name":"web","project":"","state":"failed"}`
	for _, project := range strings.Fields("blog blog-1 monitor open postgres sho shop shop-1") {
		services += fmt.Sprintf(`,{"name":"%s-web","project":%q,"state":"failed"}`, project, project)
	}
	for isolated, want := range map[bool]string{
		false: "web blog-1-web monitor-web open-web postgres-web shop-web",
		true:  "web blog-1-web monitor-web postgres-web shop-web",
	} {
		out, err := runWithPrograms(t, map[string]string{"sleep": "", "orchctl": `shift 2; case $* in
			ls*) echo '[` + services + `]' ;;
			project*) echo '` + fmt.Sprintf(projects, isolated) + `' ;;
			get*json) echo '{"project":"postgres","TLS_KEY":""}' ;;
			get*) printf '%s\n' shared_with: '  - previews:blog' '  - shop' volumes: '  - name: postgres-databases' ;;
			ps*) echo '{"number":1,"ready":true}' ;;
			'volume backups'*) echo '{"id":"1a","cluster":"a","current":false}' ;;
			*pg_stat_replication*) echo t ;;
			restart*) echo "$2" ;;
			esac`}, "postgres/postgres", "recover")
		if got := strings.Join(regexp.MustCompile(`(?m)^\S*web$`).FindAllString(out, -1), " "); err != nil || got != want {
			t.Errorf("project postgres isolated = %t: restarted %q, want %q: %v\n%s", isolated, got, want, err, out)
		}
	}
}

func TestOldPatroniIsRefused(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("requires dpkg, as in the image")
	}
	for version, accepted := range map[string]bool{"3.0.2": false, "4.0.6": false, "4.0.7": true, "4.0.10": true, "4.1.0": true} {
		out, err := runWithPrograms(t, map[string]string{"python3": "echo " + version}, "../cmd/orchctl/internal/postgres/image/member", "check-patroni")
		if (err == nil) != accepted || !accepted && !strings.Contains(out, "has Patroni "+version) {
			t.Errorf("Patroni %s: %v %s, want accepted = %t", version, err, out, accepted)
		}
	}
}
