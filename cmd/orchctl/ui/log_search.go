package ui

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// The kinds of notices that this server adds to those of the nodes.
const (
	logComplete    api.LogNotice = "complete"    // the range has ended, or what was followed has been removed
	logRefused     api.LogNotice = "refused"     // the search has ended, and repeating it is useless
	logUnsupported api.LogNotice = "unsupported" // the lines that follow ignore the range and the pattern
)

// fieldNames rewords an error about the flags of 'orchctl logs' for the page's fields.
var fieldNames = strings.NewReplacer("--since", "Since", "--until", "Until")

// parseLogSearch reads the range and the pattern. Times are in the browser's zone, which differs from
// orchctl's behind an SSH tunnel.
func parseLogSearch(v url.Values, queries []api.LogQuery, tail int) (api.LogSearch, error) {
	q := api.LogSearch{Project: v.Get("project"), Grep: v.Get("grep"), Tail: tail}
	for _, source := range queries {
		if source.Number > 0 {
			source.Service += "/" + strconv.Itoa(source.Number)
		}
		if v.Has("service") { // otherwise the project's removed services are included
			q.Sources = append(q.Sources, source.Service)
		}
	}

	zone, err := time.LoadLocation(v.Get("zone"))
	if err != nil && v.Get("since")+v.Get("until") != "" {
		return q, errorf("bad_request", "unknown time zone %.80q: check the browser's settings", v.Get("zone"))
	} else if err != nil {
		zone = time.UTC
	}
	if q.Since, q.Until, err = (cli.TimeRange{Since: v.Get("since"), Until: v.Get("until")}).Parse(time.Now().In(zone)); err != nil {
		return q, errorf("bad_request", "%s", fieldNames.Replace(err.Error()))
	}

	q.Follow = q.Until.IsZero()
	if err := q.Validate(); err != nil {
		return q, errorf("bad_request", "%s", strings.TrimPrefix(err.Error(), api.ErrBadRequest.Error()+": "))
	}

	return q, nil
}

// logSearcher runs a search on the nodes, through whichever node is in use.
type logSearcher struct {
	query    api.LogSearch
	out      logSink
	progress cli.LogProgress
}

// run returns when the search has ended, or with false if the cluster cannot search yet.
func (f *logSearcher) run(ctx context.Context, m *monitor) (supported bool) {
	for reported := ""; ; {
		switch err := m.read(ctx, f.copyStream); {
		case ctx.Err() != nil:
			return true
		case errors.Is(err, fsm.ErrLevel):
			f.out.notify(ctx, logUnsupported, "", "")
			return false
		case errors.Is(err, api.ErrBadRequest), errors.Is(err, api.ErrForbidden), errors.Is(err, api.ErrTooLarge),
			errors.Is(err, fsm.ErrNoSuchService), errors.Is(err, fsm.ErrNoSuchProject), errors.Is(err, fsm.ErrOutOfRange):
			f.out.notify(ctx, logRefused, "", err.Error())
			return true
		case err == nil:
			f.out.notify(ctx, logComplete, "", "")
			return true
		case errors.Is(err, api.ErrUnreachable): // its orchd is stopping
		case err.Error() != reported:
			reported = err.Error()
			f.out.notify(ctx, "", "", reported)
		}

		select {
		case <-ctx.Done():
		case <-time.After(logRetryInterval):
		}
	}
}

// copyStream sends the entries of one search, except those that an earlier one had.
func (f *logSearcher) copyStream(ctx context.Context, s state) error {
	resumed := f.progress.Following
	q, each := f.progress.Resume(f.query, func(e api.LogEntry) error {
		entry := logEntry{cli.LogLine{Service: e.Service, Number: e.Number, Before: e.Before, Line: e.Line}, e.Job, e.Notice != "", e.Notice}
		if !e.At.IsZero() && !(e.Untimed && f.progress.Following) {
			entry.At = &e.At
		}
		if !f.out.send(ctx, entry) {
			return ctx.Err()
		}
		return nil
	})

	if resumed {
		q.Tail = api.MaxLogTail // the page holds fewer
	}

	return s.node.client.SearchLogs(ctx, q, func(e api.LogEntry) error {
		if resumed {
			resumed = false
			f.out.notify(ctx, "", "", "the log was interrupted, and continues through node "+s.overview.Node)
		}
		return each(e)
	})
}
