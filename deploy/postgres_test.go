package deploy_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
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

// TestPostgresScriptWrapsOrchctl has an orchctl that prints its arguments. cmd/orchctl tests what they do.
func TestPostgresScriptWrapsOrchctl(t *testing.T) {
	dir, err := filepath.Abs("postgres")
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	call := func(command, rest string) string {
		return "[-p][][postgres][" + command + "][--script=" + dir + "]" + rest
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{nil, 2, "Usage:"},
		{[]string{"none"}, 2, "Usage:"},
		{[]string{"ls", "shop"}, 2, "Usage:"},
		{[]string{"password"}, 2, "Usage:"},
		{[]string{"url", "a", "b"}, 2, "Usage:"},
		{[]string{"--help"}, 0, "Usage:"},
		{[]string{"create", "shop", "--project", ""}, 1, "expected the name of a project"},
		{[]string{"create", "shop", "--project", "shop"}, 3, call("create", "[shop][--project][shop]")},
		{[]string{"psql", "-c", "SELECT 1", ""}, 3, call("psql", "[-c][SELECT 1][]")},
		{[]string{"url"}, 3, call("url", "")},
	} {
		out, err := runWithPrograms(t, map[string]string{"orchctl": `printf '[%s]' "$@"; exit 3`}, "postgres/postgres", c.args...)
		code := 0
		if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
			code = exit.ExitCode()
		}
		if code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("postgres %q: %v\n%s\nwant exit code %d and %s", c.args, err, out, c.code, c.want)
		}
	}
}

func TestOldPatroniIsRefused(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		testutil.Missing(t, "requires dpkg, as in the image")
	}
	for version, accepted := range map[string]bool{"3.0.2": false, "4.0.6": false, "4.0.7": true, "4.0.10": true, "4.1.0": true} {
		out, err := runWithPrograms(t, map[string]string{"python3": "echo " + version}, "../cmd/orchctl/postgres/image/member", "check-patroni")
		if (err == nil) != accepted || !accepted && !strings.Contains(out, "has Patroni "+version) {
			t.Errorf("Patroni %s: %v %s, want accepted = %t", version, err, out, accepted)
		}
	}
}
