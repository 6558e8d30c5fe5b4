package sampling

import (
	"testing"
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
)

func TestMeasurementsTellHangsFromLongPolls(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	now := start
	in := stats.Reading{Services: map[string]stats.Replicas{}}
	v := &fsm.State{Services: []fsm.Service{{Name: "idle"}, {Name: "streams"}}}
	for _, name := range []string{"hangs", "polls"} {
		in.Services[name] = stats.Replicas{Healthy: 1, Desired: 1}
		in.Responses = append(in.Responses,
			stats.Responses{Container: stats.Container{Service: name}, Latency: stats.Histogram{16: 1}, Abandoned: 1})
		revisions := []fsm.Revision{
			{Outcome: fsm.Good, Ended: start.Add(289 * time.Second).UnixMilli()},
			{Outcome: fsm.Replaced, Ended: start.Add(295 * time.Second).UnixMilli()},
			{Outcome: fsm.Rolling},
		}
		if name == "polls" {
			revisions = revisions[:1]
		}
		v.Services = append(v.Services, fsm.Service{Name: name, Revisions: revisions})
	}
	r := stats.NewRecorder("n1", func() int64 { return now.UnixMilli() }, func() stats.Reading { return in })
	for range 300 {
		now = now.Add(time.Second)
		r.Report(stats.Query{}) // takes the sample
	}
	sinceSuccess := map[string]time.Duration{"hangs": 3 * time.Minute, "polls": time.Minute, "streams": time.Minute}
	m := measureRequests(v, r, sinceSuccess, now)
	want := stats.RecentProblems{Count: 120, Since: now.Add(-3 * time.Minute).Unix()}
	if len(m.Unanswered) != 1 || m.Unanswered["hangs"] != want {
		t.Errorf("unanswered = %+v, want only hangs with %+v", m.Unanswered, want)
	}
	if _, ok := m.Requests["streams"]; !ok || len(m.Requests) != 3 {
		t.Errorf("requests = %+v, want all services but idle", m.Requests)
	}
	if m.Outcomes["polls"].Abandoned.Count != 120 || m.OutcomesSinceRollout["polls"].Abandoned.Count != 10 {
		t.Errorf("outcomes = %+v and %+v, want 120 and 10 abandoned", m.Outcomes, m.OutcomesSinceRollout)
	}
	if got := m.SinceRollout["hangs"]; got.Requests != 10 {
		t.Errorf("since the last good rollout = %+v, want 10 requests", got)
	}
}
