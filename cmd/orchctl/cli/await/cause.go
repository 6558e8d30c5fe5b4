package await

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

const (
	// causeLines is how much of the output of a failure is shown, and causeLineLength how much of each line.
	causeLines      = 12
	causeLineLength = 1000
	// crashLogInterval limits the search for a crash log, which involves every node.
	crashLogInterval = 2 * time.Second
)

// failureCause is what a Rollout knows and has shown of why it fails.
type failureCause struct {
	crashed    api.Row // the last one that was seen crashing
	searchedAt time.Time
	shown      bool // the output of a failure
	hostShown  bool
}

// runsRevision reports whether a container was started for r. After a rollback, one of another revision may seem so.
func runsRevision(row api.Row, r api.RevisionInfo) bool {
	return row.Port != 0 && row.Image == r.Image && !row.Started.Before(r.At)
}

// showCause prints why r is failing or has failed, as soon as that is known. It returns r's reason without the
// output that it has printed. A look-up that fails prints nothing: the reason remains.
func (w *Rollout) showCause(ctx context.Context, session *cli.Session, c *api.Client, r api.RevisionInfo,
	s watchedService) (reason string) {
	ctx, cancel := context.WithTimeout(ctx, session.Timeout)
	defer cancel()

	for _, row := range s.rows {
		if !runsRevision(row, r) || w.history[0].Revision != r.Revision {
			continue
		}

		if row.State == api.StateCrashing {
			w.cause.crashed = row
		}

		if row.Code == fsm.CauseHostRejected && !w.cause.hostShown {
			w.cause.hostShown = true
			spec, _ := c.Spec(ctx, w.Service, r.Revision)
			showHostAdvice(session, row, spec.Health.Host, s.status.Hosts)
		}
	}

	q := api.LogQuery{Service: w.Service, Tail: causeLines, Redact: true}
	switch {
	case w.cause.shown, s.cluster.Status.Upgrade.Level < fsm.ProjectLevel:
	case r.RunFailed, r.BeforeFailed, r.Exited != "":
		if r.BeforeFailed {
			q.Before, q.Since = true, r.At // if it could not start, the last output is that of an earlier revision
		}
		var output strings.Builder
		_ = c.Logs(ctx, q, &output)
		if output.Len() > 0 {
			w.showOutput(session, "", output.String())
			return quotedOutputRE.ReplaceAllString(r.Reason, "$1")
		}
	case w.cause.crashed.Number != 0 && (r.Outcome == fsm.Failed || time.Since(w.cause.searchedAt) >= crashLogInterval):
		q.Number, w.cause.searchedAt = w.cause.crashed.Number, time.Now()
		logs, _ := c.CrashLogs(ctx, q)
		if l, ok := crashLogOf(w.cause.crashed, r, logs); ok {
			w.showOutput(session, fmt.Sprintf("%s/%d | ", l.Service, l.Number), l.Text)
		}
	}

	return r.Reason
}

// quotedOutputRE matches the last lines of a command, with which its node ends the reason.
var quotedOutputRE = regexp.MustCompile(`(exit code \d+(?:, (?:possibly )?out of memory[^:]*)?): .*`)

// crashLogOf returns the newest log that a container has left while it ran r. Nodes also keep those of earlier
// containers with its number, and of the one that it has replaced.
func crashLogOf(row api.Row, r api.RevisionInfo, logs []api.CrashLog) (api.CrashLog, bool) {
	for _, l := range slices.Backward(logs) {
		if l.Number == row.Number && !l.Ended.Before(r.At) && l.Generation+uint64(row.Restarts) >= row.Generation {
			return l, true
		}
	}
	return api.CrashLog{}, false
}

func (w *Rollout) showOutput(session *cli.Session, prefix, output string) {
	w.cause.shown = true
	if output = fsm.PlainText(output); strings.TrimSpace(output) == "" {
		fmt.Fprintf(session.Stderr, "service %s: a container of revision %d has failed without output\n",
			w.Service, w.Revision)
		return
	}
	fmt.Fprintf(session.Stderr, "service %s: the last output of revision %d:\n", w.Service, w.Revision)
	for line := range strings.Lines(output) {
		fmt.Fprintf(session.Stderr, "  %s%.*s\n", prefix, causeLineLength, strings.TrimRight(line, "\n"))
	}
}

// showHostAdvice prints the setting that makes a health check send a Host which the application knows. sent is the
// current health.host. Without one, the container's reason has the address that was sent.
func showHostAdvice(session *cli.Session, row api.Row, sent string, hosts []string) {
	cli.Fprintf(session.Stderr, "service %s: %s\n", row.Service, describeRow(row))
	advice, host := "add this to the service", "localhost"
	if sent != "" {
		advice = fmt.Sprintf("the check sent 'Host: %s'; try this instead", sent)
	}
	if i := slices.IndexFunc(hosts, func(h string) bool { return h != sent }); i >= 0 {
		host = strings.Replace(hosts[i], "*", "www", 1)
	} else if host == sent {
		host = "NAME"
	}
	cli.Fprintf(session.Stderr, "  %s (in a Compose file, under x-orch):\n    health: {host: %s}\n",
		advice, host)
}
