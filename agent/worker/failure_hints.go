package worker

import (
	"bytes"
	"context"
	"path"
	"regexp"
	"strings"
	"time"
)

const (
	// hintTimeout bounds the question for a dead container's last lines: its successor waits.
	hintTimeout = 300 * time.Millisecond
	hintLines   = 20
)

const (
	hintOwnInit     = "its image has an init that must be process 1: set init: false"
	hintTooManyPids = "it could not start a process or thread: raise resources.pids"
)

// initFailedRE matches what Docker's init prints if it cannot start the container's program.
var initFailedRE = regexp.MustCompile(`^\[FATAL tini \(\d+\)\] (exec [\w./-]{1,100} failed: [A-Za-z ]{1,50})`)

// knownFailures are what a container meets that was made for more than ours may do by themselves: how
// programs and C libraries say it, and the key of its spec that allows it.
var knownFailures = []struct{ said, key string }{
	{"read-only file system", "its image is read-only: name the folder in tmpfs, or set read_only: false"},
	{"erofs", "its image is read-only: name the folder in tmpfs, or set read_only: false"},
	{"operation not permitted", "it wants more of root than it has: capabilities: [default] gives that"},
	{"eperm", "it wants more of root than it has: capabilities: [default] gives that"},
	{"as pid 1", hintOwnInit}, {"must be pid 1", hintOwnInit}, // s6-overlay, runit and others
	{"telinit implementation", hintOwnInit}, {"run as user instance", hintOwnInit}, {"run as user manager", hintOwnInit}, // systemd
	{"can't fork", hintTooManyPids}, {"cannot fork", hintTooManyPids}, {"fork: retry", hintTooManyPids}, {"fork: resource temporarily unavailable", hintTooManyPids},
	{"failed to create new os thread", hintTooManyPids}, {"unable to create native thread", hintTooManyPids}, {"can't start new thread", hintTooManyPids},
}

// quotedPath is the path that programs name beside it. Nothing else of what they print leaves
// the node: it may be secret.
var quotedPath = regexp.MustCompile("[\"'`](/[A-Za-z0-9._/-]{1,100})[\"'`:]")

// hintFromLog says which key of a spec would have kept a container alive, by what it printed at
// last; empty where that is not known.
func hintFromLog(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	for i := len(lines) - 1; i >= 0; i-- {
		if failed := initFailedRE.FindStringSubmatch(lines[i]); failed != nil {
			return failed[1] + ": check entrypoint and command"
		}
		line := strings.ToLower(lines[i])
		for _, w := range knownFailures {
			if !strings.Contains(line, w.said) {
				continue
			}
			at := quotedPath.FindStringSubmatch(lines[i])
			if at == nil || !strings.HasPrefix(w.key, "its image") || path.Dir(at[1]) == "/" {
				return w.key
			}
			return "its image is read-only: tmpfs: [" + path.Dir(at[1]) + "] lets it write there, read_only: false everywhere"
		}
	}
	return ""
}

// addHints adds to how containers have ended what might have kept them alive. Each is asked once.
// One that was killed has met no wall, and its repair would wait for the answer.
func (w *Worker) addHints(ctx context.Context, list []Container) {
	known := map[string]string{}
	for i := range list {
		c := &list[i]
		if c.State != stateExited && c.State != stateDying || c.ExitCode <= 0 || c.ExitCode == killedCode || c.Reason != "" {
			continue
		}
		hint, cached := w.hints[c.ID]
		if !cached {
			ctx, cancel := context.WithTimeout(ctx, hintTimeout)
			var text bytes.Buffer
			if w.engine.Logs(ctx, c.ID, Output{Lines: hintLines}, &text) == nil {
				hint = hintFromLog(text.String())
			}
			cancel()
		}
		known[c.ID], c.Reason = hint, hint
	}
	w.hints = known
}
