package api

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"net/http"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Overview is what a dashboard refreshes continuously, in one response.
type Overview struct {
	Node string `json:"node"` // the responding node
	// User and Role are those of the caller.
	User string   `json:"user"`
	Role fsm.Role `json:"role"`
	// Projects is set if the caller is scoped to them.
	Projects fsm.UserScope `json:"projects,omitempty"`
	// Addrs are the API addresses of the nodes that have not left.
	Addrs      []string                   `json:"addrs"`
	Status     Status                     `json:"status"`
	Containers []Row                      `json:"containers"`
	Services   map[string]ServiceSettings `json:"services"`
	LastEvent  uint64                     `json:"last_event"` // the index of the newest event
}

// ServiceSettings are the settings of a service that every role may read.
type ServiceSettings struct {
	Revision uint64        `json:"revision"`
	Image    string        `json:"image"`
	Project  string        `json:"project,omitempty"`
	Scale    appspec.Scale `json:"scale"`
	Manual   int           `json:"manual,omitempty"` // the fixed number of replicas; 0 means autoscaling
	Stopped  bool          `json:"stopped,omitempty"`
	Removing bool          `json:"removing,omitempty"`
	RunOnce  bool          `json:"run_once,omitempty"`
	// StopsFirst is set if an update stops each container before it starts the replacement.
	StopsFirst bool `json:"stops_first,omitempty"`
	// Preview is set if its project is a preview.
	Preview bool `json:"preview,omitempty"`
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request) {
	status := DisplayStatus(s.backend.Status.Status(r.Context()))
	v := s.view()
	caller := s.identify(r)
	report := s.backend.Status.Report()
	rows, filter := RowsAt(v, max(v.Stamp, report.Now)), filterOf(r, v)
	s.markUnleased(v, rows)

	o := Overview{Node: report.Node, User: caller.Name, Role: caller.Role, Projects: caller.Projects, Addrs: []string{},
		Status: filter.status(status), Containers: filter.rows(WithUnscheduled(v, rows, s.unplacedRows(v))),
		Services: map[string]ServiceSettings{}}
	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft {
			o.Addrs = append(o.Addrs, n.APIAddr)
		}
	}

	for _, sv := range v.Services {
		if filter.hidden[sv.Name] {
			continue
		}
		o.Services[sv.Name] = ServiceSettings{Revision: sv.Newest().Number, Image: sv.Spec.Image, Project: sv.Spec.Project,
			Scale: sv.Spec.Scale, Manual: sv.Manual, Stopped: sv.Stopped && !sv.Asleep, Removing: sv.Removing, RunOnce: sv.Spec.RunOnce,
			StopsFirst: v.ServiceStopsFirst(sv), Preview: v.IsPreview(sv.Spec.Project)}
	}

	if n := len(v.Events); n > 0 {
		o.LastEvent = v.Events[n-1].Index
	}

	writeCompressedJSON(w, r, o)
}

// writeCompressedJSON is for large responses that orchctl polls, possibly over a slow link.
func writeCompressedJSON(w http.ResponseWriter, r *http.Request, body any) {
	if r.Header.Get("Accept-Encoding") != "gzip" {
		writeJSON(w, http.StatusOK, body)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Encoding", "gzip")
	compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	defer compressed.Close()
	json.NewEncoder(compressed).Encode(body) // fails only if the client has disconnected
}

// Overview returns the state of the cluster with all its containers.
func (c *Client) Overview(ctx context.Context) (o Overview, err error) {
	return o, c.call(ctx, http.MethodGet, "/v1/overview", nil, &o)
}

// Get returns the undecoded response to a GET of a path, which may have a query.
func (c *Client) Get(ctx context.Context, path string) ([]byte, error) {
	r, err := c.open(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return c.readResponse(r)
}
