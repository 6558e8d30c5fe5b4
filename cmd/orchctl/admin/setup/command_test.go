package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestAliasHintRunsTheProgramFromAnyDirectory(t *testing.T) {
	for _, name := range []string{"bin", "Bob's files"} {
		dir := filepath.Join(t.TempDir(), name)
		exe := filepath.Join(dir, "orchctl")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink("/bin/echo", exe); err != nil {
			t.Fatal(err)
		}
		script := aliasHint(exe) + "orchctl apply"
		if out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", script).CombinedOutput(); err != nil || string(out) != "apply\n" {
			t.Errorf("%s: output = %q, %v, want the program's", script, out, err)
		}
		t.Setenv("PATH", dir)
		if hint := aliasHint(exe); hint != "" {
			t.Errorf("hint = %q, want none for a program in PATH", hint)
		}
	}
}
