package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// replaceSSH puts a script in the place of ssh. `make test-setup` uses the real one.
func replaceSSH(t testing.TB, script string) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/bash\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func FuzzScriptGetsArgumentsAndInputUnchanged(f *testing.F) {
	replaceSSH(f, `echo Welcome; exec sh -c "${!#}"`)
	f.Add("it's $(echo x) `echo y` \\ \" *\n", "\x00\xffinput\n")
	f.Add("", "")
	f.Fuzz(func(t *testing.T, arg, input string) {
		arg = strings.ReplaceAll(arg, "\x00", "")
		out, err := new(machine).run(t.Context(), strings.NewReader(input), `printf '%s|' "$1"; cat`, arg)
		if want := arg + "|" + input; err != nil || string(out) != want {
			t.Errorf("output = %q, %v, want %q", out, err, want)
		}
	})
}

func TestErrorsLeaveOutTheLoginScripts(t *testing.T) {
	replaceSSH(t, `printf Welcome; printf 'warning: setlocale' >&2; exec sh -c "${!#}"`)
	for script, want := range map[string]string{
		"exit 255":                       "the ssh connection was lost",
		"echo Broken pipe >&2; exit 255": "the ssh connection was lost: Broken pipe",
		"echo secret; echo 'orchctl: no leader' >&2; exit 1": "no leader",
		"echo secret; exit 3":                                "exit status 3",
	} {
		if _, err := new(machine).run(t.Context(), nil, script); err == nil || err.Error() != want {
			t.Errorf("%s: error = %v, want %q", script, err, want)
		}
	}
}

func TestRefusedRootLoginNamesTheUser(t *testing.T) {
	replaceSSH(t, `echo 'Warning: Permanently added' >&2; echo 'Please login as the user "ec2-user" rather than the user "root".'; exit 142`)
	for target, want := range map[string]string{"root@a": "ec2-user@a", "a": "ec2-user@a", "ssh://root@a:2222": "ssh://ec2-user@a:2222"} {
		m := &machine{target: target}
		if m.connect(t.Context()) || !strings.HasSuffix(m.problems[0], "name it as "+want) {
			t.Errorf("%s: problems = %q, want %q", target, m.problems, want)
		}
	}
}
