package engine

import (
	"bytes"
	"strings"
	"testing"
)

func TestCommandRunsAsItsUserOrSaysWhyNot(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.spec(t)
	withShell(t, &s)
	c := b.run(t, s)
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
			session := Session{Command: []string{tc.program}, User: tc.user, Out: &stdout, Err: &stderr}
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
