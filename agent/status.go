package agent

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/auth"
	"orch/agent/backup"
	"orch/agent/cluster"
	"orch/agent/control"
	"orch/agent/datadir"
	"orch/agent/discovery"
	"orch/agent/failover"
	"orch/agent/handover"
	"orch/agent/images"
	"orch/agent/wireguard"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

// statusReporter reports the health of this node and of the cluster.
type statusReporter struct {
	cfg         Config
	identity    *datadir.IdentityStore
	views       *cluster.Views
	peers       *cluster.Peers
	quorum      *cluster.Quorum
	keyring     *cluster.Keyring
	auth        *auth.Manager
	clock       *cluster.Clock
	gossip      *cluster.Gossip
	firewall    *firewallSync
	tunnel      *wireguard.Tunnel
	https       *httpsListener
	discovery   *discovery.Discovery // nil without service discovery
	worker      *worker.Worker
	proxy       *proxy.Proxy
	predecessor *handover.Predecessor
	images      *images.Store
	backups     *backup.Schedule  // nil without --snapshot-to
	failover    *failover.Updater // nil without --dns-name

	redirect *portRedirect
	leases   *leaseRenewer
	restores *restoreProgress

	serving  atomic.Bool // the public port is open
	stopping atomic.Bool
}

// Ready returns an error if this node should get no requests. Once it is ready, losing the leader,
// the quorum or its disk does not change that: it serves as well as any other node would.
func (sr *statusReporter) Ready() error {
	switch {
	case sr.identity.ClusterID() == "":
		return errors.New("not in a cluster yet: run 'orchctl init' or 'orchctl join ADDR'")
	case sr.identity.Excluded.Load():
		return errors.New("the cluster continues without this node: 'orchctl status' shows what to do")
	case sr.stopping.Load():
		return errors.New("stopping")
	case !sr.worker.Ready():
		return errors.New(sr.notReadyReason())
	case !sr.serving.Load():
		return errors.New("the public port is not open yet")
	}
	return nil
}

// notReadyReason explains what a node that has not reconciled is waiting for.
func (sr *statusReporter) notReadyReason() string {
	if reason, _ := sr.worker.Impaired(); reason != "" {
		return "not reconciled yet: the container engine does not respond: " + reason
	}
	if id, _ := sr.views.Raft.Leader(); id == "" {
		return "not caught up yet: no leader is known"
	}
	return "catching up with the cluster"
}

// Report returns what other nodes need to know about this one.
func (sr *statusReporter) Report() api.Report {
	r := api.Report{
		Node: sr.cfg.NodeID, AppliedIndex: sr.views.Store.View().Applied, Fenced: sr.views.Raft.Fenced(), Version: sr.cfg.Version,
		Level: fsm.NewestLevel, Now: sr.clock.Now(), InFlight: []api.Load{},
	}
	r.LastTerm, r.LastIndex = sr.views.Raft.LastEntry()
	since := sr.views.Raft.LeaderlessSince()
	r.NoLeader = !since.IsZero() && time.Since(since) >= cluster.RelayAfter // longer than an election
	if since.IsZero() {
		r.Leader, _ = sr.views.Raft.Leader()
	}
	r.TrustIndex, _, _ = sr.auth.SyncStatus()
	r.Public, r.Impaired = sr.cfg.clientAddrs(), sr.reportedImpairments()
	r.WireGuard = sr.tunnelImpairments()
	index, loads := sr.predecessor.MergeLoads(sr.proxy.TableIndex(), sr.proxy.InFlight())
	r.ServingIndex = index
	for _, l := range loads {
		r.InFlight = append(r.InFlight, api.Load{Service: l.Service, Number: l.Number, Generation: l.Generation, InFlight: l.InFlight})
	}
	return r
}

// Status returns the cluster status as this node sees it.
func (sr *statusReporter) Status(ctx context.Context) api.Status {
	v, raft := sr.views.View(), sr.views.Raft.Status()
	now, leader, reports := sr.clock.Now(), sr.views.Leader(), sr.peers.Reports(ctx, v)
	voters, unhealthy, _ := sr.quorum.UnhealthyVoters(v, reports) // only for display, so an error is left out
	services, down := describeServices(v, now)
	s := api.Status{
		ClusterID: sr.identity.ClusterID(), Leader: leader, Term: raft.Term, CommitIndex: raft.Commit, Quorum: leader != "",
		TurnMode: sr.turnMode(), Services: services, Nodes: sr.nodeInfos(v, leader, reports),
		Votes:   cluster.CountVotes(voters, unhealthy),
		Pending: sr.pendingActions(ctx, v, now, leader != "", unhealthy), Impaired: []api.Impairment{}, Upgrade: api.UpgradeOf(v, reports),
	}
	s.Impaired = append(s.Impaired, sr.raftImpairments(leader, voters, unhealthy)...)
	s.Impaired = append(s.Impaired, clusterImpairments(v, now)...)
	s.Impaired = append(s.Impaired, down...)
	s.Impaired = append(s.Impaired, sr.nodeImpairments(v)...)
	s.Impaired = append(s.Impaired, impairedReports(reports, leader)...)
	s.WireGuard, s.Impaired = v.WireGuard.Mode, append(s.Impaired, impairedTunnels(v, reports)...)
	s.Notes = slices.Concat(volumeNotes(v), control.MemoryNotes(v), backupNotes(v), sr.redirect.notes())
	return s
}

// pendingActions lists the automatic actions that are coming. Without a leader they have no due
// time.
func (sr *statusReporter) pendingActions(ctx context.Context, v *fsm.State, now int64, hasLeader bool, unhealthy map[string]string) []api.Pending {
	list := append(control.Upcoming(v, now, unhealthy), pendingJobs(v)...)
	list = append(list, pendingVerifications(v)...)
	if _, waits, _ := sr.keyring.RotationProgress(ctx).Plan(v); waits != "" {
		list = append(list, control.Pending{What: "rotate keys", Reason: waits})
	}
	if sr.backups != nil {
		if what, in, ok := sr.backups.Next(); ok {
			list = append(list, control.Pending{What: what, Reason: "it is scheduled", DueMS: in.Milliseconds()})
		}
	}
	if !hasLeader {
		list = control.MarkLeaderless(list)
	}
	out := make([]api.Pending, len(list))
	for i, p := range list {
		out[i] = api.Pending{What: p.What, Reason: p.Reason, DueInMS: p.DueMS}
	}
	return out
}

// turnMode returns "leased" or "exact", as the services request, or "local" if the proxy takes any
// service's turns without the cluster.
func (sr *statusReporter) turnMode() string {
	mode := "leased"
	for _, m := range sr.proxy.Status() {
		if string(m.Source) != mode {
			mode = string(m.Source)
		}
		if mode == "local" {
			break
		}
	}
	return mode
}

// nodeInfos lists the nodes with their Raft roles and applied indexes. The index of an unreachable
// node is 0.
func (sr *statusReporter) nodeInfos(v *fsm.State, leader string, reports map[string]api.Report) []api.NodeInfo {
	role := map[string]string{}
	if members, err := sr.views.Raft.Members(); err == nil {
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
		out[i] = api.NodeInfo{
			ID: o.ID, Addr: o.Addr, ProxyAddr: o.ProxyAddr, Role: role[o.ID], Status: displayStatus(o), Version: o.Version,
			AppliedIndex: reports[o.ID].AppliedIndex, Level: reports[o.ID].SupportedLevel(), Labels: o.LabelSet(),
		}
		out[i].SharesVolumes, out[i].MemoryMiB = o.SharedWith(), o.MemoryMiB
		if o.Leaving() {
			out[i].Data, out[i].Blocked = control.DrainedData(v, o.ID), control.DrainObstacles(v, o.ID, sr.clock.Now())
		}
		if out[i].Role == "" {
			out[i].Role = "nonvoter"
		}
	}
	return out
}

// displayStatus returns the status that 'orchctl nodes' shows: a drained node appears as draining.
func displayStatus(n fsm.Node) fsm.NodeStatus {
	if n.Status == fsm.NodeAlive && n.Leaving() {
		return fsm.NodeDraining
	}
	return n.Status
}
