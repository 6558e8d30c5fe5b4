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
	"orch/cmd/orchctl/logline"
)

const (
	maxLogServices = 20
	// maxLogTail is the most earlier lines of each container that a stream starts or resumes with.
	maxLogTail = 1000
	// maxLogLine is the longest line that is not split, in bytes.
	maxLogLine = 128 << 10
	// logQueue is how many lines may wait for the browser before the nodes have to wait.
	logQueue         = 256
	logRetryInterval = time.Second
)

// logEntry is a line of a container's output, or a notice from orch.
type logEntry struct {
	logline.Line
	Notice bool `json:"notice,omitempty"`
}

func parseLogQueries(v url.Values) (queries []api.LogQuery, err error) {
	services := slices.Compact(slices.Sorted(slices.Values(v["service"])))
	if len(services) == 0 || len(services) > maxLogServices {
		return nil, errorf("bad_request", "cannot follow the logs of %d services: choose 1 to %d", len(services), maxLogServices)
	}
	number, err := strconv.Atoi(cmp.Or(v.Get("number"), "0"))
	if err != nil || number < 0 {
		return nil, errorf("bad_request", "invalid number %.80q: expected the number of a container", v.Get("number"))
	}
	tail, err := strconv.Atoi(cmp.Or(v.Get("tail"), "100"))
	if err != nil || tail < 1 || tail > maxLogTail {
		return nil, errorf("bad_request", "invalid tail %.80q: expected 1 to %d", v.Get("tail"), maxLogTail)
	}
	for _, service := range services {
		queries = append(queries, api.LogQuery{Service: service, Number: number, Tail: tail, Follow: true, Times: true})
	}
	return queries, nil
}

// serveLogs merges the logs of several services into one response, with a JSON object on each line.
// It ends when the user loses access.
func (s *Server) serveLogs(w http.ResponseWriter, r *http.Request) {
	queries, err := parseLogQueries(r.URL.Query())
	if err = cmp.Or(err, s.monitor.current().denial); err != nil {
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
	for _, q := range queries {
		f := &logFollower{query: q, out: entries, newest: map[int]time.Time{}}
		followers.Go(func() { f.run(ctx, s.monitor) })
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	encoder, response := json.NewEncoder(w), http.NewResponseController(w)
	for len(entries) > 0 || response.Flush() == nil {
		select {
		case <-ctx.Done():
			return
		case entry := <-entries:
			if encoder.Encode(entry) != nil {
				return
			}
		}
	}
}

// logFollower follows the log of one service, through whichever node is in use.
type logFollower struct {
	query api.LogQuery
	out   chan<- logEntry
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
		switch line := logline.Parse(string(text)); {
		case line.Service == "":
			f.notify(ctx, line.Line)
		case line.At == nil:
			f.send(ctx, logEntry{Line: line})
		case line.At.After(alreadySent[line.Number]) && f.send(ctx, logEntry{Line: line}):
			f.newest[line.Number] = *line.At
		}
	}
}

func (f *logFollower) notify(ctx context.Context, text string) {
	f.send(ctx, logEntry{logline.Line{Service: f.query.Service, Line: text}, true})
}

func (f *logFollower) send(ctx context.Context, entry logEntry) (sent bool) {
	if ctx.Err() != nil {
		return false // a later line must not follow one that was dropped
	}
	select {
	case f.out <- entry:
		return true
	case <-ctx.Done():
		return false
	}
}
