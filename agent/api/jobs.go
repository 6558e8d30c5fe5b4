package api

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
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

// JobLogReader reads the output of jobs.
type JobLogReader interface {
	// JobLogs writes the output of a run, which it gets from the given node.
	JobLogs(ctx context.Context, q JobLogQuery, node string, w io.Writer) error
}

var jobRoutes = []route{
	{"GET /v1/jobs", (*Server).listJobs, anyRole, filtered, read("job ls")},
	{"GET /v1/services/{name}/jobs/{job}/runs/{run}/logs", (*Server).jobLogs, anyRole, serviceInPath, read("job logs")},
	{"POST /v1/services/{name}/jobs/{job}/runs", (*Server).runJob, deploy, serviceInPath, action("job run")},
}

func (s *Server) listJobs(w http.ResponseWriter, r *http.Request) {
	v, only := s.view(), r.URL.Query().Get("service")
	if _, ok := v.Service(only); only != "" && !ok {
		writeError(w, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, only))
		return
	}
	list, filter := []JobInfo{}, filterOf(r, v)
	for _, sv := range v.Services {
		if only == sv.Name || (only == "" && !filter.hidden[sv.Name]) {
			for _, name := range slices.Sorted(maps.Keys(sv.Spec.Jobs)) {
				list = append(list, jobInfo(sv, name))
			}
		}
	}
	writeJSON(w, http.StatusOK, list)
}

func jobInfo(sv fsm.Service, name string) JobInfo {
	job, state := sv.Spec.Jobs[name], sv.Job(name)
	info := JobInfo{Service: sv.Name, Name: name, Schedule: job.Schedule, Timezone: job.Zone(), Stopped: !sv.JobWanted(name),
		Suspended: job.Suspend, Request: state.Request, Runs: []JobRunInfo{}}
	if !info.Stopped && !job.Suspend && state.Schedule == job.ScheduleKey() {
		info.Next = time.UnixMilli(state.Next).UTC()
	}
	for _, run := range state.Runs {
		info.Runs = append(info.Runs, JobRunInfo{ID: run.ID, Node: run.Node, Revision: run.Revision, Status: run.Status,
			Reason: DisplayRowReason(run.Reason), Request: run.Request, Started: time.UnixMilli(run.At).UTC(), DurationMS: max(0, run.Ended-run.Began)})
	}
	return info
}

// serviceWithJob returns the service of the job that a request names.
func (s *Server) serviceWithJob(r *http.Request) (fsm.Service, error) {
	name, job := r.PathValue("name"), r.PathValue("job")
	sv, ok := s.view().Service(name)
	if !ok {
		return sv, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, name)
	}
	if _, ok := sv.Spec.Jobs[job]; !ok {
		return sv, fmt.Errorf("%w: service %s has no job %q; run 'orchctl job ls' to list jobs", ErrBadRequest, name, job)
	}
	return sv, nil
}

func (s *Server) runJob(w http.ResponseWriter, r *http.Request) {
	if err := s.catchUp(r.Context()); err != nil { // the job may just have been applied through another node
		writeError(w, err)
		return
	}

	sv, err := s.serviceWithJob(r)
	if err == nil && sv.Stopped {
		err = fmt.Errorf("%w: service %s is stopped and runs no jobs: run 'orchctl start %[2]s' first", ErrBadRequest, sv.Name)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	c := fsm.RequestJob{Service: sv.Name, Job: r.PathValue("job"), ID: strings.ToLower(rand.Text()), By: s.callerName(r)}
	reply(w, JobRequest{c.ID}, s.commitCommand(r.Context(), idempotent, c))
}

func (s *Server) jobLogs(w http.ResponseWriter, r *http.Request) {
	q, node, err := s.jobLogQuery(r)
	if err == nil && s.backend.JobLogs == nil {
		err = fmt.Errorf("%w: this server keeps no output of jobs", ErrBadRequest)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	out := &trackingWriter{ResponseWriter: &flushWriter{w, http.NewResponseController(w)}}
	switch err := s.backend.JobLogs.JobLogs(r.Context(), q, node, out); {
	case err == nil || r.Context().Err() != nil:
	case out.started:
		panic(http.ErrAbortHandler) // the client must not take the output for complete
	default:
		writeError(w, err)
	}
}

// jobLogQuery also returns the node of the run.
func (s *Server) jobLogQuery(r *http.Request) (q JobLogQuery, node string, err error) {
	if q.LogQuery, err = logQuery(r); err != nil {
		return q, "", err
	}
	q.Service, q.Job = r.PathValue("name"), r.PathValue("job")
	q.Run, _ = strconv.ParseUint(r.PathValue("run"), 10, 64) // no run has the ID 0
	if q.Run > s.view().Applied {
		s.backend.Proposer.CatchUp(r.Context())
	}
	sv, err := s.serviceWithJob(r)
	run, kept := sv.Job(q.Job).Run(q.Run)
	if err == nil && !kept {
		err = fmt.Errorf("%w: job %s/%s has no run %q; only its last runs are kept", ErrBadRequest, q.Service, q.Job, r.PathValue("run"))
	}
	return q, run.Node, err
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
