package nodehealth

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	markInterval = 5 * time.Second
	// markTimeout limits the query for the reports, and each proposal.
	markTimeout = 2 * time.Second
	// stepDownInterval ends the round of leaders that all blame themselves, because every link has the fault.
	stepDownInterval = 10 * time.Minute
)

// Marker keeps fsm.Node.Impaired up to date while its node is the leader.
type Marker struct {
	Self     string
	View     func() *fsm.State
	IsLeader func() bool
	// Reports leaves out the nodes that do not respond.
	Reports func(context.Context, *fsm.State) map[string]api.Report
	Now     func() int64 // cluster time, ms
	Propose func(context.Context, fsm.Command) (any, error)
	// StepDown transfers the leadership to another node.
	StepDown func(context.Context)
	Logger   *slog.Logger
}

// Run returns when ctx is done.
func (m Marker) Run(ctx context.Context) error {
	var steppedDown time.Time
	for backoff.Sleep(ctx, markInterval) {
		if !m.IsLeader() || m.View().AtLevel() < fsm.ExplicitSettingsLevel {
			continue
		}

		nodes := m.measure(ctx)
		for _, mark := range planMarks(m.View(), nodes, m.Now()) {
			m.propose(ctx, mark)
		}

		if time.Since(steppedDown) < stepDownInterval || !isCutOffFromPeers(m.Self, Diagnose(m.View(), nodes)) {
			continue
		}

		m.stepDown(ctx)
		if !m.IsLeader() {
			steppedDown = time.Now()
		}
	}
	return nil
}

func (m Marker) measure(ctx context.Context) map[string]api.Measurements {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()

	nodes := map[string]api.Measurements{}
	for id, report := range m.Reports(ctx, m.View()) {
		nodes[id] = report.Measurements
	}
	return nodes
}

func (m Marker) propose(ctx context.Context, mark fsm.SetNodeImpaired) {
	timeoutCtx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()

	if _, err := m.Propose(timeoutCtx, mark); err != nil && ctx.Err() == nil {
		m.Logger.Warn("failed to record whether a node is impaired; retrying", "peer", mark.Node, "reason", err)
	}
}

// stepDown is for a leader whose heartbeats arrive, but not its larger entries. Raft would never replace it.
func (m Marker) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, markInterval)
	defer cancel()
	m.StepDown(ctx)
}

func isCutOffFromPeers(node string, findings []Finding) bool {
	return slices.ContainsFunc(findings, func(f Finding) bool {
		return f.Node == node && f.IsBrokenLink() && len(f.Peers) > 1
	})
}

// planMarks returns the marks that differ from the state. nodes has the measurements of the nodes that responded.
func planMarks(v *fsm.State, nodes map[string]api.Measurements, now int64) (marks []fsm.SetNodeImpaired) {
	findings := Diagnose(v, nodes)
	lacksObserver := slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool {
		_, responded := nodes[n.ID]
		return !responded && isUp(n) && !n.Impaired
	})

	for _, n := range v.Nodes {
		_, responded := nodes[n.ID]
		mark := markOf(n, findings, responded, now)

		isUnknown := !mark.Impaired && (!responded || lacksObserver) // a fault may have only one witness
		hasChanged := mark.Impaired != n.Impaired || mark.SilentSince != n.SilentSince
		if hasChanged && !isUnknown {
			marks = append(marks, mark)
		}
	}
	return marks
}

func markOf(n fsm.Node, findings []Finding, responded bool, now int64) fsm.SetNodeImpaired {
	mark := fsm.SetNodeImpaired{Node: n.ID}

	for _, f := range findings {
		if f.Node != n.ID {
			continue
		}

		mark.Impaired = true
		mark.Reason = cmp.Or(mark.Reason, f.Reason())

		isCutOff := !responded && f.IsBrokenLink()
		if f.Kind == api.FaultEngine || isCutOff {
			mark.SilentSince = cmp.Or(n.SilentSince, now-f.For.Milliseconds())
		}
	}
	return mark
}
