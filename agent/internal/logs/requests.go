package logs

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/internal/logs/archive"
	"orch/agent/internal/sleep"
	"orch/fsm"
	"orch/proxy"
)

const (
	// requestFlushInterval is how often the recorded requests are written.
	requestFlushInterval = 10 * time.Second
	// In one interval, a service's first maxSingleRequests get a record each. A later one is counted in the
	// last record like it, and from maxRequestRecords on, in one for api.OtherPaths.
	maxSingleRequests = 50
	maxRequestRecords = 100
	// maxRequestFiles is the size of all files, in bytes. The service that has the most gives way.
	maxRequestFiles = 128 << 20
	// minRequestFiles is kept even when the disk runs short, because that is when requests fail.
	minRequestFiles = 8 << 20
)

// RequestConfig is what a RequestLog needs.
type RequestConfig struct {
	Self, Dir string
	Keep      time.Duration
	View      func() *fsm.State
	Logger    *slog.Logger
}

// RequestLog records the requests that failed or were slow at this node's proxy. It stores them like the
// output of a container, with one line of JSON for each, so that History can search them.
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
	// last is the index of the latest record of each kind. A kind has no time, duration or count.
	last map[api.RecordedRequest]int
}

// NewRequestLog starts nothing.
func NewRequestLog(c RequestConfig) *RequestLog {
	files := NewHistory(Config{
		Self: c.Self, Dir: c.Dir, Keep: c.Keep, MinSize: minRequestFiles, MaxSize: maxRequestFiles, Timed: true,
		View: c.View, DeleteSaved: func(string) {}, Logger: c.Logger,
	})
	id := strconv.FormatInt(time.Now().UnixNano(), 36)
	return &RequestLog{files: files, id: id, batches: map[archive.Service]*requestBatch{}}
}

// Record implements proxy.Config.RecordRequest. It never waits for the disk.
func (l *RequestLog) Record(r proxy.RecordedRequest) {
	kind := api.RecordedRequest{
		Number: r.Number, Method: printable(r.Method, maxMethod), Host: printable(fsm.NormalHost(r.Host), maxHost),
		Path: foldPath(r.Target), Status: r.Status, Failed: r.Failed, Slow: r.Slow,
	}

	v := l.files.cfg.View()
	sv, _ := v.Service(r.Service)
	owner, exists, _ := currentOwner(v, archive.Service{Name: r.Service, Added: sv.Added})
	if !exists {
		return
	}

	for _, revision := range sv.Revisions {
		if r.Number > 0 && revision.Build == r.Build {
			kind.Revision = revision.Number
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.batches[owner] == nil {
		l.batches[owner] = &requestBatch{last: map[api.RecordedRequest]int{}}
	}
	l.batches[owner].add(kind, float64(r.Latency.Microseconds())/1000)
}

func (b *requestBatch) add(kind api.RecordedRequest, ms float64) {
	if _, known := b.last[kind]; !known && len(b.records) >= maxRequestRecords {
		kind = api.RecordedRequest{Path: api.OtherPaths, Status: kind.Status, Failed: kind.Failed, Slow: kind.Slow}
	}
	if i, known := b.last[kind]; known && len(b.records) >= maxSingleRequests {
		r := &b.records[i]
		r.Count, r.WorstMS = r.Count+1, max(r.WorstMS, r.DurationMS, ms)
		return
	}
	b.last[kind] = len(b.records)
	kind.At = time.Now()
	kind.DurationMS = ms
	kind.Count = 1
	b.records = append(b.records, kind)
}

// Run writes the records and enforces the limits until ctx is done.
func (l *RequestLog) Run(ctx context.Context) error {
	var flushing sync.WaitGroup
	defer flushing.Wait()
	flushing.Go(func() {
		for sleep.For(ctx, requestFlushInterval) {
			l.flush()
		}
		l.flush()
	})
	return l.files.Archive.Run(ctx)
}

// flush appends the records to the files, of which each service has one for every hour.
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

		lines := map[time.Time][]byte{} // by hour
		for _, r := range batch.records {
			hour, stamp := r.At.Truncate(time.Hour), archive.Stamp(r.At)
			r.At = time.Time{}
			text, _ := json.Marshal(r) // it has only strings and finite numbers
			lines[hour] = fmt.Appendf(lines[hour], "%s %s\n", stamp, text)
		}

		source := archive.Container{Service: owner, ID: l.id, Replica: "requests"}
		for hour, text := range lines {
			l.files.Archive.Append(archive.File{Container: source, First: hour, Last: hour.Add(time.Hour)}, text)
		}
	}
}
