package engine

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

// missingProgramRE matches the runtime's error for a program that it cannot start.
var missingProgramRE = regexp.MustCompile(`OCI runtime \w+ failed: .*exec: (".*?"): (?:stat .*?: )?([^:\r\n]+)(?:: unknown)?\s*$`)

// missingAccountsRE matches the error of Docker 26 for a name in an image without /etc/passwd or /etc/group.
var missingAccountsRE = regexp.MustCompile(`^open /\S+/etc/(passwd|group): no such file or directory\s*$`)

// explainStartFailure rewords Docker's error for a program or user that the container lacks. It
// returns "" for any other text.
func (s *Session) explainStartFailure(program, text string) string {
	if m := missingProgramRE.FindStringSubmatch(text); m != nil && m[1] == strconv.Quote(program) {
		if strings.Contains(program, " ") {
			return fmt.Sprintf("cannot run %s: %s; pass each argument separately, or use sh -c", m[1], m[2])
		}
		return fmt.Sprintf("cannot run %s: %s", m[1], m[2])
	}
	if m := missingAccount.FindStringSubmatch(text); m != nil && s.User != "" && strings.Contains(text, "no matching entries in") {
		return fmt.Sprintf("cannot run as %s: the container has no %s %s; use one that exists, or a numeric ID", s.User, m[1], m[2])
	}
	if m := missingAccountsRE.FindStringSubmatch(text); m != nil && s.User != "" {
		return fmt.Sprintf("cannot run as %s: the container has no user %[1]s, because it has no /etc/%s; use a numeric ID", s.User, m[1])
	}
	return ""
}

// startFailureWriter is the standard output of an exec. Docker reports a failed start as the first
// write to it, which is reworded and sent to standard error.
type startFailureWriter struct {
	session Session
	started bool
}

func (w *startFailureWriter) Write(b []byte) (int, error) {
	if !w.started {
		w.started = true
		if text := string(b); strings.HasPrefix(text, "OCI runtime exec failed: ") || strings.HasPrefix(text, "unable to find ") || strings.HasPrefix(text, "open /") {
			if reason := w.session.explainStartFailure(w.session.Command[0], text); reason != "" {
				_, err := io.WriteString(w.session.Err, reason+w.session.lineEnd())
				return len(b), err
			}
		}
	}
	return w.session.Out.Write(b)
}

// lineEnd returns what ends a line for the user, whose terminal is in raw mode if there is one.
func (s *Session) lineEnd() string {
	if s.Terminal {
		return "\r\n"
	}
	return "\n"
}
