package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// runPreinstall runs the script beside an orchd that prints a version. Without a version, orchd is stopped.
func runPreinstall(t *testing.T, version string, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	pid := ".." + dir // /proc/PID/exe is then the script in dir
	if version == "" {
		pid = "0"
	}
	for name, output := range map[string]string{"systemctl": pid, "exe": version} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho '"+output+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"package/preinstall.sh"}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestPreinstallRefusesARunningOldRelease(t *testing.T) {
	old := []string{"0.20261231.235959+79387f95", "79387f95", "5c3e340-dirty", "1.0.0~rc1", "v0.9.0", "dev"}
	current := []string{"", "1.0.0", "1.0.0+20270105.172940.g1ff102ed.dirty", "1.0.1", "1.1.0~rc1", "v2.0.0", "10.0.0"}

	for _, args := range [][]string{{"upgrade", "0.1", "1.1.0"}, {"install"}, {"2"}} {
		for _, version := range old {
			out, err := runPreinstall(t, version, args...)
			if err == nil || !strings.Contains(out, "orchd "+version+" is running") {
				t.Errorf("%q beside %s: %v, %q; want a refusal with the version", args, version, err, out)
			}
		}
		for _, version := range current {
			if out, err := runPreinstall(t, version, args...); err != nil || out != "" {
				t.Errorf("%q beside %q: %v, %q; want a silent success", args, version, err, out)
			}
		}
	}

	if out, err := runPreinstall(t, old[0], "abort-upgrade", "1.2.0"); err != nil {
		t.Errorf("abort-upgrade: %v, %q; want success, so that dpkg can undo a failed step", err, out)
	}
}
