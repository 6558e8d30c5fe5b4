package docker

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"orch/agent/runner/engine"
)

// missingProgramRE matches the runtime's error for a program that it cannot start.
var missingProgramRE = regexp.MustCompile(`OCI runtime \w+ failed: .*exec: (".*?"): (?:stat .*?: )?([^:\r\n]+)(?:: unknown)?\s*$`)

// missingAccountsRE matches the error of Docker 26 for a name in an image without /etc/passwd or /etc/group.
var missingAccountsRE = regexp.MustCompile(`^open /\S+/etc/(passwd|group): no such file or directory\s*$`)

// unlistedAccountRE matches the error of Docker 26's containerd store for a name that those files lack.
var unlistedAccountRE = regexp.MustCompile(`^no (user|group)s found\r\n$`)

// startFailureRE matches the beginning of each of these errors in the output of an exec.
var startFailureRE = regexp.MustCompile(`^(OCI runtime exec failed: |unable to find |open /|no (user|group)s found)`)

// explainStartFailure rewords Docker's error for a program or user that the container lacks. It
// returns "" for any other text.
func explainStartFailure(s *engine.Session, program, text string) string {
	if m := missingProgramRE.FindStringSubmatch(text); m != nil && m[1] == strconv.Quote(program) {
		if strings.Contains(program, " ") {
			return fmt.Sprintf("cannot run %s: %s; pass each argument separately, or use sh -c", m[1], m[2])
		}
		return fmt.Sprintf("cannot run %s: %s", m[1], m[2])
	}
	return explainMissingAccount(s, text)
}

// explainMissingAccount is explainStartFailure for a user or group only.
func explainMissingAccount(s *engine.Session, text string) string {
	const unlisted = "cannot run as %s: the container has no %s %s; use one that exists, or a numeric ID"
	if s.User == "" {
		return ""
	}
	if m := missingAccount.FindStringSubmatch(text); m != nil && strings.Contains(text, "no matching entries in") {
		return fmt.Sprintf(unlisted, s.User, m[1], m[2])
	}

	if m := unlistedAccountRE.FindStringSubmatch(text); m != nil {
		name, group, _ := strings.Cut(s.User, ":")
		if m[1] == "group" {
			name = group
		}
		return fmt.Sprintf(unlisted, s.User, m[1], name)
	}

	if m := missingAccountsRE.FindStringSubmatch(text); m != nil {
		return fmt.Sprintf("cannot run as %s: the container has no user %[1]s, because it has no /etc/%s; use a numeric ID", s.User, m[1])
	}

	return ""
}

// startFailureWriter is the standard output of an exec. Docker reports a failed start as the first
// write to it, which is reworded and sent to standard error.
type startFailureWriter struct {
	session engine.Session
	started bool
}

func (w *startFailureWriter) Write(b []byte) (int, error) {
	if !w.started {
		w.started = true
		if text := string(b); startFailureRE.MatchString(text) {
			if reason := explainStartFailure(&w.session, w.session.Command[0], text); reason != "" {
				_, err := io.WriteString(w.session.Err, reason+lineEnd(&w.session))
				return len(b), err
			}
		}
	}
	return w.session.Out.Write(b)
}

// lineEnd returns what ends a line for the user, whose terminal is in raw mode if there is one.
func lineEnd(s *engine.Session) string {
	if s.Terminal {
		return "\r\n"
	}
	return "\n"
}
