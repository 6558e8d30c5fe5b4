package server

import (
	"encoding/json"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

var eventRoutes = []route{
	{"GET /v1/events", (*Server).events, anyRole, filtered, read("events")},
}

// events writes one JSON object per line. With follow=1 it continues until the client disconnects.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	since, err := queryInt(r, "since")
	if err != nil {
		writeError(w, err)
		return
	}

	changed, unsubscribe := s.backend.State.Subscribe()
	defer unsubscribe()

	w.Header().Set("Content-Type", "application/x-ndjson")
	last := uint64(since)
	enc := json.NewEncoder(w)
	flush := http.NewResponseController(w)
	for {
		next := last
		v := s.view()
		filter := filterOf(r, v)
		for _, e := range v.Events {
			if e.Index <= last || filter.hidesEvent(e) {
				continue
			}
			next = e.Index
			if err := enc.Encode(toEvent(v, e)); err != nil {
				return
			}
		}

		last = next
		if err := flush.Flush(); err != nil || r.URL.Query().Get("follow") != "1" {
			return
		}

		select {
		case <-r.Context().Done():
			return
		case <-changed:
		}
	}
}

func toEvent(v *fsm.State, e fsm.Event) api.Event {
	return api.Event{
		Index: e.Index, At: time.UnixMilli(e.At).UTC(), Kind: e.Kind, Service: e.Service, Number: e.Number, Node: e.Node,
		Reason: api.EventReason(v, e), Code: e.Cause().Code, By: e.By, Project: e.Project,
	}
}
