package ui

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

const (
	maxLogServices = 20
	// maxLogTail is the most earlier lines of each container that a logFollower starts or resumes with.
	maxLogTail = 1000
	// maxLogLine is the longest line that is not split, in bytes. It exceeds what a node sends.
	maxLogLine = 1<<20 + 2<<10
	// logQueue is how many lines may wait for the browser before the nodes have to wait.
	logQueue         = 256
	logRetryInterval = time.Second
)

// logEntry is a line of a container's output, or a notice from orch.
type logEntry struct {
	cli.LogLine
	Job    string        `json:"job,omitempty"`
	Notice bool          `json:"notice,omitempty"`
	Kind   api.LogNotice `json:"kind,omitempty"` // of a notice
}

// parseLogRequest returns a search, and the queries that replace it while the cluster cannot search.
func parseLogRequest(v url.Values, o api.Overview) (search api.LogSearch, queries []api.LogQuery, err error) {
	services, project := slices.Compact(slices.Sorted(slices.Values(v["service"]))), v.Get("project")
	selectsNothing := len(services) == 0 && project == ""
	if selectsNothing || len(services) > maxLogServices {
		return search, nil, errorf("bad_request", "cannot follow the logs of %d services: choose 1 to %d", len(services), maxLogServices)
	}

	number, err := strconv.Atoi(cmp.Or(v.Get("number"), "0"))
	if err != nil || number < 0 {
		return search, nil, errorf("bad_request", "invalid number %.80q: expected the number of a container", v.Get("number"))
	}

	tail, err := strconv.Atoi(cmp.Or(v.Get("tail"), "100"))
	if err != nil || tail < 1 || tail > api.MaxLogTail {
		return search, nil, errorf("bad_request", "invalid tail %.80q: expected 1 to %d", v.Get("tail"), api.MaxLogTail)
	}

	for _, name := range slices.Sorted(maps.Keys(o.Services)) {
		if !v.Has("service") && o.Services[name].Project == project && len(services) < maxLogServices {
			services = append(services, name)
		}
	}

	for _, service := range services {
		queries = append(queries, api.LogQuery{Service: service, Number: number, Tail: min(tail, maxLogTail), Follow: true, Times: true})
	}
	search, err = parseLogSearch(v, queries, tail)
	return search, queries, err
}

// serveLogs merges the logs of several services into one response, with a JSON object on each line.
// It ends with its range, or when the user loses access.
func (s *Server) serveLogs(w http.ResponseWriter, r *http.Request) {
	current := s.monitor.current()
	search, queries, err := parseLogRequest(r.URL.Query(), current.overview)
	if err = cmp.Or(err, current.denial); err != nil {
		writeError(w, err)
		return
	}

	ctx, cancel := context.WithCancel(r.Context())
	var followers sync.WaitGroup
	defer followers.Wait()
	defer cancel()

	followers.Go(func() {
		s.monitor.waitFor(ctx, func(s state) bool { return s.denial != nil })
		cancel()
	})

	entries := make(chan logEntry, logQueue)
	followers.Go(func() {
		if (&logSearcher{query: search, out: entries}).run(ctx, s.monitor) {
			close(entries)
			return
		}
		for _, q := range queries {
			f := &logFollower{query: q, out: entries, newest: map[int]time.Time{}}
			followers.Go(func() { f.run(ctx, s.monitor) })
		}
	})

	w.Header().Set("Content-Type", "application/x-ndjson")
	encoder, response := json.NewEncoder(w), http.NewResponseController(w)
	for len(entries) > 0 || response.Flush() == nil {
		select {
		case <-ctx.Done():
			return
		case entry, ok := <-entries:
			if !ok || encoder.Encode(entry) != nil {
				return
			}
		}
	}
}

// logFollower follows the log of one service, through whichever node is in use. It uses the route
// that every release has.
type logFollower struct {
	query api.LogQuery
	out   logSink
	// newest has the time of each container's last line, because their nodes' clocks may differ.
	newest map[int]time.Time
}

func (f *logFollower) run(ctx context.Context, m *monitor) {
	reported := ""
	for {
		if err := m.read(ctx, f.copyStream); err != nil && ctx.Err() == nil && err.Error() != reported {
			reported = err.Error()
			f.notify(ctx, reported)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(logRetryInterval):
		}
	}
}

// copyStream sends the lines of one stream, except those that an earlier stream had.
func (f *logFollower) copyStream(ctx context.Context, s state) error {
	q, alreadySent := f.query, maps.Clone(f.newest)
	resumed := len(alreadySent) > 0
	if resumed {
		q.Tail = maxLogTail
	}

	r, w := io.Pipe()
	go func() { w.CloseWithError(s.node.client.Logs(ctx, q, w)) }()

	lines := bufio.NewReaderSize(r, maxLogLine)
	for {
		text, err := lines.ReadSlice('\n')
		switch err {
		case nil:
			text = text[:len(text)-1]
		case bufio.ErrBufferFull:
		case io.EOF:
			return ctx.Err()
		default:
			return err // the next stream has the rest of a partial line
		}

		if resumed {
			resumed = false
			f.notify(ctx, "the log was interrupted, and continues through node "+s.overview.Node)
		}

		switch line := cli.ParseLogLine(string(text)); {
		case line.Service == "":
			f.notify(ctx, line.Line)
		case line.At == nil:
			f.out.send(ctx, logEntry{LogLine: line})
		case line.At.After(alreadySent[line.Number]) && f.out.send(ctx, logEntry{LogLine: line}):
			f.newest[line.Number] = *line.At
		}
	}
}

func (f *logFollower) notify(ctx context.Context, text string) {
	f.out.notify(ctx, "", f.query.Service, text)
}

// logSink is the queue of entries for the browser.
type logSink chan<- logEntry

func (out logSink) notify(ctx context.Context, kind api.LogNotice, service, text string) {
	out.send(ctx, logEntry{LogLine: cli.LogLine{Service: service, Line: text}, Notice: true, Kind: kind})
}

func (out logSink) send(ctx context.Context, entry logEntry) (sent bool) {
	if ctx.Err() != nil {
		return false // a later line must not follow one that was dropped
	}
	select {
	case out <- entry:
		return true
	case <-ctx.Done():
		return false
	}
}
