package api

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"time"

	"orch/fsm/lazyregexp"
)

// LogQuery selects containers and the part of their output to return.
type LogQuery struct {
	Service string
	Number  int // 0 selects all containers
	Follow  bool
	Tail    int  // number of lines; 0 means all
	Local   bool // only containers on the queried node
	Since   time.Time
	Times   bool // prefix each line with its timestamp
	Before  bool // only the last before command
	Redact  bool // only the last lines, without secrets and escape sequences, as in a reason
}

func (q LogQuery) encode() string {
	v := url.Values{"service": {q.Service}, "number": {strconv.Itoa(q.Number)}, "tail": {strconv.Itoa(q.Tail)}}
	for name, on := range map[string]bool{"follow": q.Follow, "local": q.Local, "times": q.Times, "before": q.Before, "redact": q.Redact} {
		if on {
			v.Set(name, "1")
		}
	}
	if !q.Since.IsZero() {
		v.Set("since", strconv.FormatInt(q.Since.UnixMilli(), 10))
	}
	return v.Encode()
}

// CrashLog is the last output of a dead container, and how it exited.
type CrashLog struct {
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Generation uint64    `json:"generation"`
	Node       string    `json:"node"`
	Ended      time.Time `json:"ended"`
	How        string    `json:"how"`
	Text       string    `json:"text"`
}

// Logs copies the output of containers to w.
func (c *Client) Logs(ctx context.Context, q LogQuery, w io.Writer) error {
	return c.stream(ctx, "/v1/logs?"+q.encode(), w)
}

// CrashLogs returns the last output of a service's dead containers.
func (c *Client) CrashLogs(ctx context.Context, q LogQuery) (logs []CrashLog, err error) {
	return logs, c.call(ctx, http.MethodGet, "/v1/last-words?"+q.encode(), nil, &logs)
}

// LogSearch selects lines from the output of running and removed containers.
type LogSearch struct {
	// Sources are services (web), containers (web/1), before commands (web/before) or jobs (web/nightly).
	Sources []string
	// Project, if set, leaves out other projects. Without Sources it selects all of its services, also
	// removed ones.
	Project string
	Since   time.Time
	Until   time.Time // exclusive
	Grep    string    // a regular expression
	Tail    int       // only the last lines of each replica; 0 means all
	Follow  bool
	// Requests selects the recorded requests instead of the output; see RequestQuery.
	Requests bool
	// Masked makes Grep see each line without its secrets, which a series of searches would otherwise spell out.
	// The node that the user has called sets it.
	Masked bool
}

// Limits of a LogSearch.
const (
	MaxLogTail    = 10000
	maxLogPattern = 1000 // bytes
)

// LogEntry is a line of output, or a notice about the output.
type LogEntry struct {
	At      time.Time `json:"at,omitzero"`
	Service string    `json:"service,omitempty"`
	Number  int       `json:"number,omitempty"`
	Before  bool      `json:"before,omitempty"` // printed by the before command
	Job     string    `json:"job,omitempty"`
	Line    string    `json:"line"`
	Node    string    `json:"node,omitempty"`
	// Revision is the one that its container was started for, if that is known.
	Revision uint64 `json:"revision,omitempty"`
	// Notice is set if Line is from orch.
	Notice LogNotice `json:"notice,omitempty"`
	// Untimed is set if At is only the start of its container, because the engine records no times.
	Untimed bool `json:"untimed,omitempty"`
}

// LogNotice is the kind of a LogEntry that is not a container's output.
type LogNotice string

// The kinds of notices.
const (
	LogRevision   LogNotice = "revision"   // the next line is the first of another revision
	LogExpired    LogNotice = "expired"    // older lines no longer exist
	LogWarning    LogNotice = "warning"    // lines of removed containers may be missing
	LogIncomplete LogNotice = "incomplete" // lines that were asked for could not be read
	LogFollowing  LogNotice = "following"  // all further lines are new; Line is empty
)

// Source returns the name of what printed the line, such as web/1.
func (e LogEntry) Source() string {
	if e.Before {
		return e.Service + "/before"
	}
	return e.Service + "/" + cmp.Or(e.Job, strconv.Itoa(e.Number))
}

var logSourceRE = lazyregexp.New(`^[a-z0-9][a-z0-9_.-]{0,127}(/[a-z0-9][a-z0-9_-]{0,127})?$`)

// ValidLogSource reports whether a name has the form of an entry in LogSearch.Sources.
func ValidLogSource(name string) bool { return logSourceRE.MatchString(name) }

// Validate returns the first fault of the search, or nil.
func (q LogSearch) Validate() error {
	invalid := slices.IndexFunc(q.Sources, func(source string) bool { return !ValidLogSource(source) })
	switch {
	case invalid >= 0:
		return BadRequestf("invalid name %.80q: expected a service such as web, or a container such as web/1", q.Sources[invalid])
	case len(q.Sources) == 0 && q.Project == "" && !q.Requests:
		return BadRequestf("no logs were selected: name a service or a project")
	case q.Tail < 0 || q.Tail > MaxLogTail:
		return BadRequestf("invalid tail %d: expected 1 to %d, or 0 for all lines", q.Tail, MaxLogTail)
	case q.Follow && !q.Until.IsZero():
		return BadRequestf("a log that is followed has no end: leave out until or follow")
	case len(q.Grep) > maxLogPattern:
		return BadRequestf("the search pattern has %d bytes: the limit is %d", len(q.Grep), maxLogPattern)
	}
	if _, err := regexp.Compile(q.Grep); err != nil {
		return BadRequestf("invalid search pattern %.80q: %v; put a backslash before a character that is meant literally", q.Grep, err)
	}
	return nil
}

func (q LogSearch) values() url.Values {
	v := url.Values{"source": q.Sources, "project": {q.Project}, "grep": {q.Grep}, "tail": {strconv.Itoa(q.Tail)}}
	setTime(v, "since", q.Since)
	setTime(v, "until", q.Until)
	if q.Requests {
		v.Set("requests", "1")
	}
	if q.Follow {
		v.Set("follow", "1")
	}
	if q.Masked {
		v.Set("masked", "1")
	}
	return v
}

// SearchLogs calls each for the selected lines of all nodes, oldest first. It returns fsm.ErrLevel
// if the cluster's level has no search; Logs works then.
func (c *Client) SearchLogs(ctx context.Context, q LogSearch, each func(LogEntry) error) error {
	return c.readLogEntries(ctx, "/v1/logs/search", q.values(), each)
}

// SearchNodeLogs does the same for one node. Unless projects is nil, it reads only theirs.
func (c *Client) SearchNodeLogs(ctx context.Context, q LogSearch, projects []string, each func(LogEntry) error) error {
	v := q.values()
	v["scope"] = projects
	return c.readLogEntries(ctx, "/v1/node/logs", v, each)
}

func (c *Client) readLogEntries(ctx context.Context, path string, query url.Values, each func(LogEntry) error) error {
	query.Set("compact", "1")
	r, err := c.open(ctx, http.MethodGet, path+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	defer r.Close()
	return decodeStream(ctx, c, r, new(logDecoder).decode, each)
}
