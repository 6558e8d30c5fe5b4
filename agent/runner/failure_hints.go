package runner

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"
	"time"
)

const (
	// hintTimeout limits reading an exited container's last lines, because its replacement is
	// waiting.
	hintTimeout = 300 * time.Millisecond
	hintLines   = 20
)

const (
	hintOwnInit      = "the image has its own init that must be PID 1: set init: false"
	hintTooManyPids  = "cannot start a process or thread: raise resources.pids"
	hintReadOnly     = "the root file system is read-only: add the directory to tmpfs, or set read_only: false"
	hintCapabilities = "the container needs more root privileges: set capabilities: [default]"
)

// initFailedRE matches what Docker's init prints if it cannot start the container's program.
var initFailedRE = regexp.MustCompile(`^\[FATAL tini \(\d+\)\] (exec [\w./-]{1,100} failed: [A-Za-z ]{1,50})`)

// knownFailures are the errors of containers that need more than the default restrictions allow.
// Each has the text that programs and C libraries print, and a hint that names the spec key to
// change.
var knownFailures = []struct{ text, hint string }{
	{"read-only file system", hintReadOnly}, {"erofs", hintReadOnly},
	{"operation not permitted", hintCapabilities}, {"eperm", hintCapabilities},
	{"as pid 1", hintOwnInit}, {"must be pid 1", hintOwnInit}, // s6-overlay, runit and others
	{"telinit implementation", hintOwnInit}, {"run as user instance", hintOwnInit}, {"run as user manager", hintOwnInit}, // systemd
	{"can't fork", hintTooManyPids}, {"cannot fork", hintTooManyPids}, {"fork: retry", hintTooManyPids},
	{"fork: resource temporarily unavailable", hintTooManyPids},
	{"failed to create new os thread", hintTooManyPids}, {"unable to create native thread", hintTooManyPids},
	{"can't start new thread", hintTooManyPids},
}

// quotedPath matches the path in such an error. No other container output leaves the node, because
// it may contain secrets.
var quotedPath = regexp.MustCompile("[\"'`](/[A-Za-z0-9._/-]{1,100})[\"'`:]")

// hintFromLog suggests a spec change that would have kept a container running, based on its last
// output. It returns "" if it recognizes no error. What it quotes passes through redact.
func hintFromLog(output string, redact func(string) string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	for i := len(lines) - 1; i >= 0; i-- {
		if failed := initFailedRE.FindStringSubmatch(lines[i]); failed != nil {
			return redact(failed[1]) + ": check entrypoint and command"
		}

		line := strings.ToLower(lines[i])
		for _, failure := range knownFailures {
			if !strings.Contains(line, failure.text) {
				continue
			}
			quoted := quotedPath.FindStringSubmatch(redact(lines[i]))
			if quoted == nil || failure.hint != hintReadOnly || path.Dir(quoted[1]) == "/" {
				return failure.hint
			}
			return "the root file system is read-only: set tmpfs: [" + path.Dir(quoted[1]) + "] to allow writes there, or read_only: false for everywhere"
		}
	}

	return ""
}

// addHints sets the Reason of exited containers to a hint from their logs, which are read once per
// run. The logs of killed containers are skipped: no restriction made them exit, and reading
// them would delay the restart.
func (r *Runner) addHints(ctx context.Context, list []Container) {
	known := map[string]string{}
	for i := range list {
		c := &list[i]
		c.Reason = r.redactSecrets(c.Labels[LabelService], c.Reason)
		*c = r.witness.withKillHint(*c)

		failedByItself := hasExitCode(*c) && c.ExitCode > 0 && c.ExitCode != killedCode
		if !failedByItself || c.Reason != "" {
			continue
		}

		run := fmt.Sprint(c.ID, " ", c.Restart.At.UnixNano())
		hint, cached := r.hints[run]
		if !cached {
			ctx, cancel := context.WithTimeout(ctx, hintTimeout)
			var text bytes.Buffer
			if r.engine.Logs(ctx, c.ID, Output{Lines: hintLines, Since: c.Restart.At}, &text) == nil {
				hint = hintFromLog(text.String(), func(s string) string { return r.redactSecrets(c.Labels[LabelService], s) })
			}
			cancel()
		}
		known[run], c.Reason = hint, hint
	}

	r.hints = known
}
