package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

var jobRoutes = []route{
	{"GET /v1/jobs", (*Server).listJobs, anyRole, filtered, read("job ls")},
	{"GET /v1/services/{name}/jobs/{job}/runs/{run}/logs", (*Server).jobLogs, anyRole, serviceInPath, read("job logs")},
	{"POST /v1/services/{name}/jobs/{job}/runs", (*Server).runJob, deploy, serviceInPath, action("job run")},
}

// JobLogReader reads the output of jobs.
type JobLogReader interface {
	// JobLogs writes the output of a run, which it gets from the given node.
	JobLogs(ctx context.Context, q api.JobLogQuery, node string, w io.Writer) error
}

func (s *Server) listJobs(w http.ResponseWriter, r *http.Request) {
	v, only := s.view(), r.URL.Query().Get("service")
	if _, ok := v.Service(only); only != "" && !ok {
		writeError(w, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, only))
		return
	}
	list, filter := []api.JobInfo{}, filterOf(r, v)
	for _, sv := range v.Services {
		if only == sv.Name || (only == "" && !filter.hidden[sv.Name]) {
			for _, name := range slices.Sorted(maps.Keys(sv.Spec.Jobs)) {
				list = append(list, jobInfo(sv, name))
			}
		}
	}
	writeJSON(w, http.StatusOK, list)
}

func jobInfo(sv fsm.Service, name string) api.JobInfo {
	job, state := sv.Spec.Jobs[name], sv.Job(name)
	info := api.JobInfo{Service: sv.Name, Name: name, Schedule: job.Schedule, Timezone: job.Zone(), Stopped: !sv.JobWanted(name),
		Suspended: job.Suspend, Request: state.Request, Runs: []api.JobRunInfo{}}
	if !info.Stopped && !job.Suspend && state.Schedule == job.ScheduleKey() {
		info.Next = time.UnixMilli(state.Next).UTC()
	}
	for _, run := range state.Runs {
		info.Runs = append(info.Runs, api.JobRunInfo{ID: run.ID, Node: run.Node, Revision: run.Revision,
			Status: run.Status,
			Reason: api.DisplayRowReason(run.Reason), Request: run.Request, Started: time.UnixMilli(run.At).UTC(), DurationMS: max(0, run.Ended-run.Began)})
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
		return sv, fmt.Errorf("%w: service %s has no job %q; run 'orchctl job ls' to list jobs", api.ErrBadRequest, name, job)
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
		err = fmt.Errorf("%w: service %s is stopped and runs no jobs: run 'orchctl start %[2]s' first", api.ErrBadRequest, sv.Name)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	c := fsm.RequestJob{Service: sv.Name, Job: r.PathValue("job"), ID: strings.ToLower(rand.Text()), By: s.callerName(r)}
	reply(w, api.JobRequest{Request: c.ID}, s.commitCommand(r.Context(), idempotent, c))
}

func (s *Server) jobLogs(w http.ResponseWriter, r *http.Request) {
	q, node, err := s.jobLogQuery(r)
	if err == nil && s.backend.JobLogs == nil {
		err = fmt.Errorf("%w: this server keeps no output of jobs", api.ErrBadRequest)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	out := &trackingWriter{ResponseWriter: &flushWriter{w, http.NewResponseController(w)}}
	masked := &maskingWriter{to: out, mask: s.secretMask(r), service: q.Service}
	err = s.backend.JobLogs.JobLogs(r.Context(), q, node, masked)
	err = cmp.Or(err, masked.flush())
	switch {
	case err == nil || r.Context().Err() != nil:
	case out.started:
		panic(http.ErrAbortHandler) // the client must not take the output for complete
	default:
		writeError(w, err)
	}
}

// jobLogQuery also returns the node of the run.
func (s *Server) jobLogQuery(r *http.Request) (q api.JobLogQuery, node string, err error) {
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
		err = fmt.Errorf("%w: job %s/%s has no run %q; only its last runs are kept", api.ErrBadRequest, q.Service, q.Job, r.PathValue("run"))
	}
	return q, run.Node, err
}
