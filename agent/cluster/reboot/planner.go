package reboot

import (
	"context"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/control"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	reportTimeout = 2 * time.Second
	minDeadline   = time.Minute
	maxDeadline   = 24 * time.Hour
	maxIDLength   = 64
)

// Planner observes the cluster for a rolling reboot.
type Planner struct {
	Member *cluster.Member
	// Impairments describes the problems of all nodes, by key.
	Impairments func(context.Context, *fsm.State) map[string]string
}

// Observe implements control.Config.ObserveReboot.
func (p *Planner) Observe(ctx context.Context, v *fsm.State) control.RebootObservation {
	seen := control.RebootObservation{BootIDs: map[string]string{}, Impairments: p.Impairments(ctx, v)}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	reports := p.Member.Peers.FetchReports(ctx, v)
	for id, r := range reports {
		seen.BootIDs[id] = r.Boot.ID
	}
	seen.Voters, seen.UnhealthyVoters, _ = p.Member.Quorum.UnhealthyVoters(v, reports) // no voters count as no quorum
	return seen
}

// PlanReboot implements server.RebootPlanner.
func (p *Planner) PlanReboot(ctx context.Context, r api.RebootRequest) ([]api.RebootStep, fsm.BeginReboot, error) {
	p.Member.Proposer.CatchUp(ctx)
	v := p.Member.Views.View()
	return plan(v, p.Observe(ctx, v), p.Member.Views.Leader(), r, p.Member.Clock.Now())
}

func plan(v *fsm.State, seen control.RebootObservation, leader string, r api.RebootRequest, now int64) (steps []api.RebootStep, begin fsm.BeginReboot, err error) {
	if err := checkRequest(v, r); err != nil {
		return nil, begin, err
	}

	begin.Request = r.RebootRequest
	if begin.Request.Nodes, err = selectNodes(v, seen, leader, r); err != nil {
		return nil, begin, err
	}

	if len(seen.BootIDs) == 1 { // clients have no other node to go to
		begin.Request.TrafficDelayMS = 0
	}

	preview, accepted := control.PreviewReboot(v, seen, begin.Request.Nodes, now)
	for _, step := range preview {
		if len(step.Risks) > 0 && !r.Force && !r.Dry {
			return nil, begin, fmt.Errorf("%w: without %s, %s; use --force to reboot anyway", api.ErrBadRequest, step.Node, step.Risks[0])
		}
		steps = append(steps, api.RebootStep(step))
	}

	begin.Accepted = accepted
	return steps, begin, nil
}

func checkRequest(v *fsm.State, r api.RebootRequest) error {
	switch {
	case v.ClusterID == "":
		return fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	case v.AtLevel() < fsm.ProjectLevel:
		return fmt.Errorf("%w: a reboot needs state level %d, and the cluster is at level %d: run 'orchctl upgrade' to see what is missing, then 'orchctl upgrade --finish'",
			fsm.ErrLevel, fsm.ProjectLevel, v.AtLevel())
	case r.ID == "" || len(r.ID) > maxIDLength || r.All == (len(r.Nodes) > 0):
		return fmt.Errorf("%w: expected an id of 1 to %d bytes, and either nodes or all", api.ErrBadRequest, maxIDLength)
	case r.DeadlineMS < minDeadline.Milliseconds() || r.DeadlineMS > maxDeadline.Milliseconds():
		return fmt.Errorf("%w: invalid deadline %s: expected 1m to 24h", api.ErrBadRequest, appspec.FormatDuration(time.Duration(r.DeadlineMS)*time.Millisecond))
	case r.TrafficDelayMS < 0 || r.TrafficDelayMS > time.Hour.Milliseconds():
		return fmt.Errorf("%w: invalid traffic delay %s: expected 0 to 1h", api.ErrBadRequest, appspec.FormatDuration(time.Duration(r.TrafficDelayMS)*time.Millisecond))
	}
	return nil
}

// selectNodes returns the nodes in the order of their reboots. With all of them the leader is last,
// so that leadership changes only once.
func selectNodes(v *fsm.State, seen control.RebootObservation, leader string, r api.RebootRequest) ([]string, error) {
	nodes := r.Nodes
	for _, n := range v.Nodes {
		if r.All && n.Status != fsm.NodeLeft && n.ID != leader {
			nodes = append(nodes, n.ID)
		}
	}

	if r.All && leader != "" {
		nodes = append(nodes, leader)
	}

	for i, id := range nodes {
		n, member := v.Node(id)
		switch bootID, responds := seen.BootIDs[id]; {
		case !member || n.Status == fsm.NodeLeft:
			return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
		case slices.Contains(nodes[:i], id):
			return nil, fmt.Errorf("%w: node %s is named twice", api.ErrBadRequest, id)
		case !responds:
			return nil, fmt.Errorf("%w: %s does not respond: start it, or name only the other nodes", fsm.ErrNodeDown, id)
		case n.LeaveRequested():
			return nil, fmt.Errorf("%w: node %s is leaving the cluster: name only the other nodes", api.ErrBadRequest, id)
		case bootID == "":
			return nil, fmt.Errorf("%w: node %s may not reboot its machine: only the packaged orchd.service may, "+
				"unless /etc/default/orchd has ORCHD_ALLOW_REBOOT=no", api.ErrBadRequest, id)
		}
	}

	return nodes, nil
}
