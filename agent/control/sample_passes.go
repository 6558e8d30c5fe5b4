package control

import (
	"log/slog"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// Pass is the planning work of one pass of a leader loop, without its requests to other nodes and
// without proposing the result.
type Pass struct {
	Loop string
	Plan func() []Action
}

// Passes returns the passes of all loops over one view, for benchmarks. It assumes that every node
// responds and has a request in flight to every row in rotation. The containers respond too, unless
// unresponsive is set.
func Passes(v *fsm.State, now int64, unresponsive bool) []Pass {
	cfg := Config{Interval: defaultInterval, Stable: defaultStableTime, Now: func() int64 { return now },
		Logger: slog.New(slog.DiscardHandler)}
	if len(v.Nodes) > 0 {
		cfg.Node = v.Nodes[0].ID
	}

	reports := sampleReports(v)
	observations := map[string]nodeObservation{}
	members := make([]Voter, 0, len(v.Nodes))
	for _, n := range v.Nodes {
		alive := !isDown(n.Status)
		observations[n.ID] = nodeObservation{Gossip: map[bool]string{true: "alive", false: "dead"}[alive],
			For: time.Hour, APIResponds: alive}
		members = append(members, Voter{ID: n.ID, Addr: n.RaftAddr, Voter: true})
	}

	h := newHealthChecker(&leaderTerm{Control: &Control{cfg: cfg}})
	return []Pass{
		{"health", func() []Action { return h.samplePass(v, now, unresponsive) }},
		{"scale", func() []Action { return planScale(v, now) }},
		{"rows", func() []Action { return planRolloutAndRows(v, now) }},
		{"drain", func() []Action { return planDrain(v, reports, now) }},
		{"tasks", func() []Action { return planTasks(v, now) }},
		{"sleep", func() []Action { return planSleep(v, now) }},
		{"jobs", func() []Action { return planJobs(v, now, time.UnixMilli(now)) }},
		{"previews", func() []Action { return planPreviewRemovals(v, now) }},
		{"volumes", func() []Action { return planMoves(v, now) }},
		{"reboot", func() []Action { return planReboot(v, RebootObservation{}, now) }},
		{"rollbacks", func() []Action { return planDataRollbacks(v, now) }},
		{"atomic", func() []Action { return planAtomic(v, now) }},
		{"verify", func() []Action { return planVerifications(v, now) }},
		{"read-back", func() []Action { return planReadBacks(v, now) }},
		{"restores", func() []Action { return planRestores(v, now, func(lostOwner) time.Duration { return time.Hour }) }},
		{"nodes", func() []Action {
			planVoters(v, members, assumeAllHealthy(members), cfg)
			return planNodes(v, cfg.Node, observations)
		}},
		{"certificates", func() []Action {
			_, removals, _ := planCertificates(v, now)
			return removals
		}},
	}
}

func sampleReports(v *fsm.State) map[string]Report {
	var loads []Load
	for _, row := range v.Containers {
		if v.InRotation(row) {
			loads = append(loads, Load{Service: row.Service, Number: row.Number, Generation: row.Generation, InFlight: 1})
		}
	}
	out := map[string]Report{}
	for _, n := range v.Nodes {
		if !isDown(n.Status) {
			out[n.ID] = Report{Applied: v.Applied, Serving: v.Applied, Loads: loads}
		}
	}
	return out
}

// samplePass does the planning of healthChecker.pass for a round whose probes have all finished.
func (h *healthChecker) samplePass(v *fsm.State, now int64, unresponsive bool) []Action {
	at := time.UnixMilli(now)
	h.roundStart = at
	h.syncWatches(v, at)
	for _, w := range h.watches {
		w.next = at.Add(h.cfg.Interval)
		w.history = health.History{Verdict: health.Pass, WasHealthy: true}
		if unresponsive {
			w.history.Verdict, w.history.Failures = health.Timeout, health.MaxTimeouts
			w.history.Doubt = health.Doubt{Held: true, Owner: health.OwnerAgrees}
		}
	}
	releaseHeldFailures(h.watches, at)
	plan := planHealth(v, h.observations(), now, 0)
	h.nextWakeup(v, at, now)
	return plan
}
