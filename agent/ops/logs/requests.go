package logs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/agent/ops/logs/archive"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

const (
	// requestFlushInterval is how often the recorded requests are written.
	requestFlushInterval = 10 * time.Second
	// In one interval, a service's first maxSingleRequests get a record each. A later one is counted in the
	// last record like it, and from maxRequestRecords on, in one for api.OtherPaths.
	maxSingleRequests = 50
	maxRequestRecords = 100
	// Refusals are counted apart. In one interval, those like each other share a record. A service has at most
	// maxRefusalRecords for each reason, and one for api.OtherPaths.
	maxRefusalRecords = 10
	// maxRequestID is the longest X-Request-Id that the proxy passes on.
	maxRequestID = 128
	// maxRequestFiles is the size of all files, in bytes. Refusals give way first, and then the service that has
	// the most.
	maxRequestFiles = 128 << 20
	// minRequestFiles is kept even when the disk runs short, because that is when requests fail.
	minRequestFiles = 8 << 20
)

// The files of a service are named like those of two replicas.
const (
	requestsFile = "requests"
	refusalsFile = "refusals"
)

// RequestConfig is what a RequestLog needs.
type RequestConfig struct {
	Self, Dir string
	Keep      time.Duration
	View      func() *fsm.State
	Logger    *slog.Logger
}

// RequestLog records the requests that failed, were slow, or were refused or cut at this node's proxy. It stores
// them like the output of a container, with one line of JSON for each, so that History can search them.
type RequestLog struct {
	files *History
	// id tells this process's files from those of an earlier one.
	id string

	flushMu sync.Mutex // keeps the lines of a file in order
	mu      sync.Mutex
	batches map[archive.Service]*requestBatch
}

// requestBatch has the records of one service since the last flush, oldest first.
type requestBatch struct {
	records []api.RecordedRequest
	// last is the index of the latest record of each kind. A kind has no time, count or requestDetails.
	last map[api.RecordedRequest]int
	// refusals counts the records of refusals by their reason, and others the remaining records.
	refusals map[string]int
	others   int
}

// requestDetails are what differs between the requests of one kind.
type requestDetails struct {
	id, client string
	ms         float64
}

// NewRequestLog starts nothing.
func NewRequestLog(c RequestConfig) *RequestLog {
	files := NewHistory(Config{
		Self: c.Self, Dir: c.Dir, Keep: c.Keep, MinSize: minRequestFiles, MaxSize: maxRequestFiles, Timed: true,
		View: c.View, DeleteSaved: func(string) {}, Logger: c.Logger,
		Expendable: func(f archive.File) bool { return f.Replica == refusalsFile },
	})
	id := strconv.FormatInt(time.Now().UnixNano(), 36)
	return &RequestLog{files: files, id: id, batches: map[archive.Service]*requestBatch{}}
}

// Record implements proxy.Config.RecordRequest. It never waits for the disk.
func (l *RequestLog) Record(r proxy.RecordedRequest) {
	kind := api.RecordedRequest{
		Number: r.Number, Method: printable(r.Method, maxMethod), Host: printable(appspec.NormalHost(r.Host), maxHost),
		Path: foldPath(r.Target), Status: r.Status, Failed: r.Failed, Slow: r.Slow, Reason: r.Reason,
	}

	v := l.files.cfg.View()
	sv, _ := v.Service(r.Service)
	owner, exists, _ := currentOwner(v, archive.Service{Name: cmp.Or(r.Service, api.NoService), Added: sv.Added})
	if !exists {
		return
	}

	for _, revision := range sv.Revisions {
		if r.Number > 0 && revision.Build == r.Build {
			kind.Revision = revision.Number
		}
	}

	details := requestDetails{id: printable(r.ID, maxRequestID), ms: float64(r.Latency.Microseconds()) / 1000}
	if r.Client.IsValid() {
		details.client = r.Client.Unmap().WithZone("").String()
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.batches[owner] == nil {
		l.batches[owner] = &requestBatch{last: map[api.RecordedRequest]int{}, refusals: map[string]int{}}
	}
	l.batches[owner].add(kind, details)
}

func (b *requestBatch) add(kind api.RecordedRequest, details requestDetails) {
	if _, known := b.last[kind]; !known && b.isFullFor(kind) {
		kind = api.RecordedRequest{
			Path: api.OtherPaths, Status: kind.Status, Failed: kind.Failed, Slow: kind.Slow, Reason: kind.Reason,
		}
	}

	i, known := b.last[kind]
	if known && (kind.IsRefusal() || b.others >= maxSingleRequests) {
		r := &b.records[i]
		r.Count, r.WorstMS = r.Count+1, max(r.WorstMS, r.DurationMS, details.ms)
		if r.Client != details.client {
			r.Client = "" // the first client would be blamed for the others
		}
		return
	}

	if kind.IsRefusal() {
		b.refusals[kind.Reason]++
	} else {
		b.others++
	}

	b.last[kind] = len(b.records)
	kind.At = time.Now()
	kind.ID, kind.Client = details.id, details.client
	kind.DurationMS = details.ms
	kind.Count = 1
	b.records = append(b.records, kind)
}

// isFullFor reports whether there is no room for the path of a new kind of request.
func (b *requestBatch) isFullFor(kind api.RecordedRequest) bool {
	if kind.IsRefusal() {
		return b.refusals[kind.Reason] >= maxRefusalRecords
	}
	return b.others >= maxRequestRecords
}

// Run writes the records and enforces the limits until ctx is done.
func (l *RequestLog) Run(ctx context.Context) error {
	var flushing sync.WaitGroup
	defer flushing.Wait()
	flushing.Go(func() {
		for backoff.Sleep(ctx, requestFlushInterval) {
			l.flush()
		}
		l.flush()
	})
	return l.files.Archive.Run(ctx)
}

// flush appends the records to the files, of which each service has up to two for every hour.
func (l *RequestLog) flush() {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()

	l.mu.Lock()
	batches := l.batches
	l.batches = map[archive.Service]*requestBatch{}
	l.mu.Unlock()

	v := l.files.cfg.View()
	for owner, batch := range batches {
		if _, _, dropped := currentOwner(v, owner); dropped {
			continue
		}

		lines := map[archive.File][]byte{}
		for _, r := range batch.records {
			file, stamp := l.fileFor(owner, r), archive.Stamp(r.At)
			r.At = time.Time{}
			text, _ := json.Marshal(r) // it has only strings and finite numbers
			lines[file] = fmt.Appendf(lines[file], "%s %s\n", stamp, text)
		}

		for file, text := range lines {
			l.files.Archive.Append(file, text)
		}
	}
}

func (l *RequestLog) fileFor(owner archive.Service, r api.RecordedRequest) archive.File {
	source := archive.Container{Service: owner, ID: l.id, Replica: requestsFile}
	if r.IsRefusal() {
		source.Replica = refusalsFile
	}

	hour := r.At.Truncate(time.Hour)
	return archive.File{Container: source, First: hour, Last: hour.Add(time.Hour)}
}
