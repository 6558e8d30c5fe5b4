package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

var statusRoutes = []route{
	{"GET /v1/overview", (*Server).overview, anyRole, filtered, read("overview")},
	{"GET /v1/status", (*Server).status, anyRole, filtered, read("status")},
}

// StatusReporter reports on this node and on the cluster as this node sees it.
type StatusReporter interface {
	Status(ctx context.Context) api.Status
	Report() api.Report
	// Ready returns why this node should not receive requests, or nil.
	Ready() error
}

func (s *Server) status(w http.ResponseWriter, r *http.Request) {
	status := api.DisplayStatus(s.backend.Status.Status(r.Context()))
	status = filterOf(r, s.view()).status(status)
	expiring := s.bundleNotes(r)
	status.CodedNotes = append(fsm.NewNotes("bundle-expires", nil, expiring...), status.CodedNotes...)
	status.Notes = append(expiring, status.Notes...)
	writeJSON(w, http.StatusOK, status)
}

// impairmentSubject returns the service or volume with which Subject begins, if it is of such a kind.
func impairmentSubject(i api.Impairment) (c fsm.Cause) {
	switch name, _, hasStage := strings.Cut(i.Subject, "/"); {
	case slices.Contains([]string{"service", api.ServiceDownImpairment, "dependency", "job"}, i.What):
		c.Service = name
	case i.What == "volume", i.What == "backup" && hasStage: // without one, it is about the whole cluster
		c.Volume = name
	}
	return c
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request) {
	status := api.DisplayStatus(s.backend.Status.Status(r.Context()))
	v := s.view()
	caller := s.identify(r)
	report := s.backend.Status.Report()
	rows, filter := api.RowsAt(v, max(v.Stamp, report.Now)), filterOf(r, v)
	s.markUnleased(v, rows)

	o := api.Overview{Node: report.Node, User: caller.Name, Role: caller.Role, Projects: caller.Projects,
		Addrs:  []string{},
		Status: filter.status(status), Containers: filter.rows(api.WithUnscheduled(v, rows, s.unplacedRows(v))),
		Services: map[string]api.ServiceSettings{}}
	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft {
			o.Addrs = append(o.Addrs, n.APIAddr)
		}
	}

	for _, sv := range v.Services {
		if filter.hidden[sv.Name] {
			continue
		}
		o.Services[sv.Name] = api.ServiceSettings{Revision: sv.Newest().Number, Image: sv.Spec.Image, Project: sv.Spec.Project,
			Scale: sv.Spec.Scale, Manual: sv.Manual, Stopped: sv.Stopped && !sv.Asleep, Removing: sv.Removing, RunOnce: sv.Spec.RunOnce,
			StopsFirst: v.ServiceStopsFirst(sv), Preview: v.IsPreview(sv.Spec.Project), Steady: sv.Spec.Rollout.Steady}
	}

	if n := len(v.Events); n > 0 {
		o.LastEvent = v.Events[n-1].Index
	}

	writeCompressedJSON(w, r, o)
}
