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
	// adviceTime bounds the question for a dead container's last lines: its successor waits.
	adviceTime  = 300 * time.Millisecond
	adviceLines = 20
)

const (
	ownInit     = "its image has an init that must be process 1: set init: false"
	tooManyPids = "it could not start a process or thread: raise resources.pids"
)

// initFailedRE matches what Docker's init prints if it cannot start the container's program.
var initFailedRE = regexp.MustCompile(`^\[FATAL tini \(\d+\)\] (exec [\w./-]{1,100} failed: [A-Za-z ]{1,50})`)

// walls are what a container meets that was made for more than ours may do by themselves: how
// programs and C libraries say it, and the key of its spec that allows it.
var walls = []struct{ said, key string }{
	{"read-only file system", "its image is read-only: name the folder in tmpfs, or set read_only: false"},
	{"erofs", "its image is read-only: name the folder in tmpfs, or set read_only: false"},
	{"operation not permitted", "it wants more of root than it has: capabilities: [default] gives that"},
	{"eperm", "it wants more of root than it has: capabilities: [default] gives that"},
	{"as pid 1", ownInit}, {"must be pid 1", ownInit}, // s6-overlay, runit and others
	{"telinit implementation", ownInit}, {"run as user instance", ownInit}, {"run as user manager", ownInit}, // systemd
	{"can't fork", tooManyPids}, {"cannot fork", tooManyPids}, {"fork: retry", tooManyPids}, {"fork: resource temporarily unavailable", tooManyPids},
	{"failed to create new os thread", tooManyPids}, {"unable to create native thread", tooManyPids}, {"can't start new thread", tooManyPids},
}

// quotedPath is the path that programs name beside it. Nothing else of what they print leaves
// the node: it may be secret.
var quotedPath = regexp.MustCompile("[\"'`](/[A-Za-z0-9._/-]{1,100})[\"'`:]")

// advice says which key of a spec would have kept a container alive, by what it printed at
// last; empty where that is not known.
func advice(printed string) string {
	lines := strings.Split(strings.TrimSpace(printed), "\n")
	for i := len(lines) - 1; i >= 0; i-- {
		if failed := initFailedRE.FindStringSubmatch(lines[i]); failed != nil {
			return failed[1] + ": check entrypoint and command"
		}
		line := strings.ToLower(lines[i])
		for _, w := range walls {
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

// advise adds to how containers have ended what might have kept them alive. Each is asked once.
// One that was killed has met no wall, and its repair would wait for the answer.
func (w *Worker) advise(ctx context.Context, list []Container) {
	known := map[string]string{}
	for i := range list {
		c := &list[i]
		if c.State != stateExited && c.State != stateDying || c.ExitCode <= 0 || c.ExitCode == killedCode || c.Reason != "" {
			continue
		}
		says, asked := w.advices[c.ID]
		if !asked {
			ctx, cancel := context.WithTimeout(ctx, adviceTime)
			var text bytes.Buffer
			if w.engine.Logs(ctx, c.ID, Output{Lines: adviceLines}, &text) == nil {
				says = advice(text.String())
			}
			cancel()
		}
		known[c.ID], c.Reason = says, says
	}
	w.advices = known
}
