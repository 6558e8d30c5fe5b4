package ui

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

const (
	staleAfter = 2 * time.Second
	// maxStatsAge is how much older than the overview the figures beside it may be.
	maxStatsAge = 5 * time.Second
	// resumeWait is how long a page that returns waits for a poll, rather than show old data.
	resumeWait = time.Second
)

// snapshot is what a page polls.
type snapshot struct {
	Version uint64     `json:"version"`
	Node    string     `json:"node"`
	AgeMS   int64      `json:"age_ms"`
	Stale   bool       `json:"stale"`
	Error   *api.Error `json:"error,omitempty"`
	Denied  bool       `json:"denied"`
	User    string     `json:"user"`
	Role    fsm.Role   `json:"role"`
	Actions []string   `json:"actions"`
	// Data is absent if the page has this version, or if access is denied.
	Data *snapshotData `json:"data,omitempty"`
}

type snapshotData struct {
	api.Overview
	Stats      json.RawMessage `json:"stats"`
	StatsError string          `json:"stats_error,omitempty"`
}

func (s *Server) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), resumeWait)
	defer cancel()
	current, _ := s.monitor.waitFor(ctx, func(s state) bool { return s.err != nil || s.rank() == rankFailed || s.age() <= staleAfter })
	out := current.snapshot()
	if r.URL.Query().Get("have") == strconv.FormatUint(out.Version, 10) {
		out.Data = nil
	}
	writeJSON(w, http.StatusOK, out)
}

// age also consults the wall clock, because the monotonic one stops while a laptop sleeps.
func (s state) age() time.Duration {
	return max(time.Since(s.received), time.Since(s.received.Round(0)))
}

func (s state) snapshot() snapshot {
	o := s.overview
	out := snapshot{Version: s.version, Node: o.Node, AgeMS: s.age().Milliseconds(), User: o.User, Role: o.Role, Actions: []string{}}
	if s.denial != nil {
		out.Stale = true
		out.Denied = true
		out.Error = toAPIError(s.denial)
		return out
	}

	if s.age() > staleAfter {
		out.Stale, out.Error = true, toAPIError(s.staleReason())
	}

	out.Actions, out.Data = allowedActions(o), &snapshotData{Overview: o}
	switch {
	case s.statsErr != nil:
		out.Data.StatsError = toAPIError(s.statsErr).Message
	case s.received.Sub(s.statsReceived) <= maxStatsAge:
		out.Data.Stats = s.stats
	}

	return out
}
