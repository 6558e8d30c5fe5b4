package agent

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/backup"
	"orch/agent/control"
	"orch/agent/images"
	"orch/agent/inside"
	"orch/agent/signpost"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

// condition is how this node is, and what it knows of the cluster's.
type condition struct {
	cfg     Config
	seat    *seat
	views   *views
	peers   *peers
	ballot  *ballot
	keyring *keyring
	trust   *trust
	clock   *clock
	gossip  *gossip
	guard   *guard
	https   *https
	names   *inside.Names // nil where containers do not find services by name
	worker  *worker.Worker
	proxy   *proxy.Proxy
	before  *forerunner
	keeper  *images.Keeper
	backups *backup.Schedule // nil where no place for snapshot files is configured
	name    *signpost.Keeper // nil where the cluster keeps no name

	serving  atomic.Bool // its public port is open
	stopping atomic.Bool
}

// Ready says why this node should get no requests, or nil. Once it is, the loss of its
// leader, quorum or disk is no reason: it serves on, as every other node would.
func (c *condition) Ready() error {
	switch {
	case c.seat.clusterID() == "":
		return errors.New("in no cluster yet: 'orchctl init' or 'orchctl join ADDR'")
	case c.seat.outcast.Load():
		return errors.New("the cluster goes on without this node: 'orchctl status' says what to do")
	case c.stopping.Load():
		return errors.New("stopping")
	case !c.worker.Ready():
		return errors.New(c.behind())
	case !c.serving.Load():
		return errors.New("its public port is not open yet")
	}
	return nil
}

// behind says what a node waits for that has not reconciled yet.
func (c *condition) behind() string {
	if reason, _ := c.worker.Impaired(); reason != "" {
		return "not reconciled yet: the container engine does not answer: " + reason
	}
	if id, _ := c.views.raft.Leader(); id == "" {
		return "not caught up yet: no leader is known"
	}
	return "catching up with the cluster"
}

// Report implements api.Self.
func (c *condition) Report() api.Report {
	r := api.Report{Node: c.cfg.NodeID, AppliedIndex: c.views.store.View().Applied, Fenced: c.views.raft.Fenced(), Version: c.cfg.Version, Level: fsm.NewestLevel, Now: c.clock.now(), InFlight: []api.Load{}}
	r.LastTerm, r.LastIndex = c.views.raft.Holds()
	since := c.views.raft.Leaderless()
	r.NoLeader = !since.IsZero() && time.Since(since) >= relayAfter // no mere election
	if since.IsZero() {
		r.Leader, _ = c.views.raft.Leader()
	}
	r.TrustIndex, _, _ = c.trust.state()
	r.Public, r.Impaired = c.cfg.reached(), c.impairedName()
	index, loads := c.before.merge(c.proxy.Serving(), c.proxy.InFlight())
	r.ServingIndex = index
	for _, l := range loads {
		r.InFlight = append(r.InFlight, api.Load{Service: l.Service, Number: l.Number, Generation: l.Generation, InFlight: l.InFlight})
	}
	return r
}

// Status implements api.Self.
func (c *condition) Status(ctx context.Context) api.Status {
	v, raft := c.views.view(), c.views.raft.Status()
	now, leader, reports := c.clock.now(), c.views.leader(), c.peers.askAll(ctx, v)
	voters, unable, _ := c.ballot.unable(v, reports) // what is not known is not shown; no vote goes by it
	s := api.Status{
		ClusterID: c.seat.clusterID(), Leader: leader, Term: raft.Term, CommitIndex: raft.Commit, Quorum: leader != "",
		TurnMode: c.turnMode(), Services: api.Services(v, now), Nodes: c.nodes(v, leader, reports), Votes: mayLose(voters, unable),
		Pending: c.pending(ctx, v, now, leader != "", unable), Impaired: []api.Impairment{}, Upgrade: api.UpgradeOf(v, reports),
	}
	for i, sv := range v.Services { // by the requests of now, not of the last decision
		s.Services[i].ScaleReason = control.Wanted(sv, now)
	}
	for _, i := range raft.Impaired {
		s.Impaired = append(s.Impaired, api.Impairment{
			What: i.What, Reason: i.Reason, Since: i.Since, Meaning: meaning(i.What),
		})
	}
	told := leader != "" && raft.Fenced // why, above
	if since := raft.Leaderless; !since.IsZero() && s.ClusterID != "" && !c.seat.outcast.Load() && !told {
		s.Impaired = append(s.Impaired, leaderless(since, leader, voters, unable)...)
	}
	s.Impaired = append(s.Impaired, deadNodes(v)...)
	s.Impaired = append(s.Impaired, c.impairedKeys(v, time.Now())...)
	s.Impaired = append(s.Impaired, c.impairedRooms()...)
	s.Impaired = append(s.Impaired, impairedReports(reports, leader)...)
	s.Impaired = append(s.Impaired, impairedRoutes(v)...)
	s.Impaired = append(s.Impaired, missingImages(v)...)
	s.Impaired, s.Notes = append(s.Impaired, impairedVolumes(v)...), append(volumeNotes(v), control.MemoryNotes(v)...)
	s.Impaired = append(append(s.Impaired, impairedCertificates(v, time.Now())...), c.https.impaired()...)
	return s
}

// pending says what will happen by itself. Without a leader nothing of it has a time.
func (c *condition) pending(ctx context.Context, v *fsm.State, now int64, led bool, unable map[string]string) []api.Pending {
	list := control.Upcoming(v, now, unable)
	if _, waits, _ := c.keyring.exchange(ctx).Plan(v); waits != "" {
		list = append(list, control.Pending{What: "exchange keys", Reason: waits})
	}
	if c.backups != nil {
		if what, in, ok := c.backups.Next(); ok {
			list = append(list, control.Pending{What: what, Reason: "it is scheduled", DueMS: in.Milliseconds()})
		}
	}
	if !led {
		list = control.Stalled(list)
	}
	out := make([]api.Pending, len(list))
	for i, p := range list {
		out[i] = api.Pending{What: p.What, Reason: p.Reason, DueInMS: p.DueMS}
	}
	return out
}

// turnMode is leased or exact as the services ask, or local as soon as one has to go
// on without the cluster.
func (c *condition) turnMode() string {
	mode := "leased"
	for _, m := range c.proxy.Status() {
		if string(m.Source) != mode {
			mode = string(m.Source)
		}
		if mode == "local" {
			break
		}
	}
	return mode
}

// nodes is the table of nodes with the roles of Raft's configuration and how far each
// has applied; one that does not answer shows 0.
func (c *condition) nodes(v *fsm.State, leader string, reports map[string]api.Report) []api.NodeInfo {
	role := map[string]string{}
	if members, err := c.views.raft.Members(); err == nil {
		for _, m := range members {
			role[m.ID] = "nonvoter"
			if m.Voter {
				role[m.ID] = "voter"
			}
		}
	}
	if leader != "" {
		role[leader] = "leader"
	}
	out := make([]api.NodeInfo, len(v.Nodes))
	for i, o := range v.Nodes {
		out[i] = api.NodeInfo{ID: o.ID, Addr: o.Addr, ProxyAddr: o.ProxyAddr, Role: role[o.ID], Status: shownStatus(o), Version: o.Version, AppliedIndex: reports[o.ID].AppliedIndex, Level: reports[o.ID].Knows(), Labels: o.LabelSet()}
		out[i].SharesVolumes, out[i].MemoryMiB = o.SharedWith(), o.MemoryMiB
		if o.Leaving() {
			out[i].Data, out[i].Blocked = control.DrainedData(v, o.ID), control.DrainObstacles(v, o.ID, c.clock.now())
		}
		if out[i].Role == "" {
			out[i].Role = "nonvoter"
		}
	}
	return out
}

// shownStatus is a node's status as `nodes` shows it: one that is drained says so.
func shownStatus(n fsm.Node) fsm.NodeStatus {
	if n.Status == fsm.NodeAlive && n.Leaving() {
		return fsm.NodeDraining
	}
	return n.Status
}
