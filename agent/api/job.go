package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// JobInfo describes a scheduled job. It omits the command, which only the deploy role may read.
type JobInfo struct {
	Service  string `json:"service"`
	Name     string `json:"name"`
	Schedule string `json:"schedule"`
	Timezone string `json:"timezone"`
	// Stopped is true while the service is stopped or being deleted.
	Stopped bool `json:"stopped,omitempty"`
	// Suspended is true if the job runs only on request.
	Suspended bool `json:"suspended,omitempty"`
	// Next is the next due time. It is in the past while a run is waiting to start.
	Next time.Time `json:"next,omitzero"`
	// Request identifies a requested run that is waiting to start.
	Request string       `json:"request,omitempty"`
	Runs    []JobRunInfo `json:"runs"` // oldest first
}

// JobRunInfo describes one run of a job.
type JobRunInfo struct {
	ID         uint64        `json:"id"`
	Node       string        `json:"node"`
	Revision   uint64        `json:"revision"`
	Status     fsm.JobStatus `json:"status"`
	Reason     string        `json:"reason,omitempty"`
	Request    string        `json:"request,omitempty"` // set if a user requested it
	Started    time.Time     `json:"started"`
	DurationMS int64         `json:"duration_ms,omitempty"` // set once it has ended
}

// JobRequest identifies a requested run in JobInfo and JobRunInfo.
type JobRequest struct {
	Request string `json:"request"`
}

// JobLogQuery selects the output of one run. Of LogQuery, it uses Service, Follow, Tail, Times and
// Local.
type JobLogQuery struct {
	LogQuery
	Job string
	Run uint64
}

// Jobs lists the jobs of a service, or of all services if service is empty.
func (c *Client) Jobs(ctx context.Context, service string) (jobs []JobInfo, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/jobs?service="+url.QueryEscape(service), nil, &jobs)
	return jobs, err
}

// RunJob requests a run of a job outside its schedule.
func (c *Client) RunJob(ctx context.Context, service, job string) (r JobRequest, err error) {
	err = c.call(ctx, http.MethodPost, jobRunsPath(service, job), nil, &r)
	return r, err
}

// JobLogs copies the output of a run to w.
func (c *Client) JobLogs(ctx context.Context, q JobLogQuery, w io.Writer) error {
	return c.stream(ctx, fmt.Sprintf("%s/%d/logs?%s", jobRunsPath(q.Service, q.Job), q.Run, q.encode()), w)
}

func jobRunsPath(service, job string) string {
	return "/v1/services/" + url.PathEscape(service) + "/jobs/" + url.PathEscape(job) + "/runs"
}
