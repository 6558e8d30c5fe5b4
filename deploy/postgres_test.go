package deploy_test

import (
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
