package docker

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/runner/engine"
)

// Docker's error depends on its release, on its image store, and on whether the container has these files.
func TestExecAsAnAccountThatIsNotListed(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	s.Writable = true
	withShell(t, &s)
	c := b.MustRun(t, s)
	etc := t.TempDir()
	failOn(t, os.WriteFile(filepath.Join(etc, "passwd"), []byte("ann:x:7:8::/:/bin/sh\n"), 0o644))
	failOn(t, os.WriteFile(filepath.Join(etc, "group"), []byte("staff:x:8:\n"), 0o644))
	dockerCLI(t, "cp", etc+"/.", c.ID+":/etc")
	for user, want := range map[string]string{"bob": "has no user bob;", "ann:guests": "has no group guests;"} {
		var stdout, stderr bytes.Buffer
		session := engine.Session{Command: []string{"id"}, User: user, Out: &stdout, Err: &stderr}
		code, err := d.Attach(t.Context(), c.ID, session)
		failOn(t, err)
		if code != engine.ExitCodeNotStarted || stdout.Len() > 0 || !strings.Contains(stderr.String(), want) {
			t.Errorf("as %s: code %d, stdout %q, stderr %q; want %d and %q on stderr",
				user, code, &stdout, &stderr, engine.ExitCodeNotStarted, want)
		}
	}
}

func TestCommandRunsAsItsUserOrSaysWhyNot(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	c := b.MustRun(t, s)
	for _, tc := range []struct {
		user, program, stdout, stderr string
	}{
		{"1234:56", "id", "uid=1234 gid=56", ""},
		{"", "nothing", "", "cannot run \"nothing\": executable file not found in $PATH\n"},
		{"", "/bin/ls -l", "", "cannot run \"/bin/ls -l\": no such file or directory; pass each argument separately, or use sh -c\n"},
		{"bob", "id", "", "has no user bob"},
	} {
		for _, oneOff := range []bool{false, true} {
			var stdout, stderr bytes.Buffer
			session := engine.Session{Command: []string{tc.program}, User: tc.user, Out: &stdout, Err: &stderr}
			var code int
			var err error
			if once := s; oneOff {
				once.Name, once.Unpublished, once.Entrypoint, once.Attach = s.Name+"-once", true, session.Command, &session
				code, err = d.RunOnce(t.Context(), once)
			} else {
				code, err = d.Attach(t.Context(), c.ID, session)
			}
			if err != nil {
				stderr.WriteString(err.Error())
			}
			failed := err != nil || code != 0
			if failed != (tc.stderr != "") || failed && stdout.Len() > 0 || !strings.HasPrefix(stdout.String(), tc.stdout) || !strings.Contains(stderr.String(), tc.stderr) {
				t.Errorf("%+v, one-off %t: code %d, stdout %q, stderr %q", tc, oneOff, code, &stdout, &stderr)
			}
		}
	}
}
