package agent

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/fsm"
)

// clusterImpairments returns the impairments that follow from the state at cluster time now.
func clusterImpairments(v *fsm.State, now int64) []api.Impairment {
	return slices.Concat(deadNodes(v), impairedRoutes(v), missingImages(v), api.LifecycleImpairments(v), impairedJobs(v, time.Now()),
		impairedVolumes(v), impairedCertificates(v, time.Now()), impairedBackups(v, now), api.ReadinessImpairments(v),
		impairedNotifyTargets(v))
}

// raftImpairments returns the impairments of Raft on this node. voters and unhealthy
// are optional, and explain the lack of a leader.
func (sr *statusReporter) raftImpairments(leader string, voters []string, unhealthy map[string]string) (out []api.Impairment) {
	raft := sr.views.Raft.Status()
	for _, i := range raft.Impaired {
		out = append(out, api.Impairment{What: i.What, Reason: i.Reason, Since: i.Since, Meaning: consensusAdvice(i.What)})
	}
	explained := leader != "" && raft.Fenced // the loop above has reported the cause
	if since := raft.Leaderless; !since.IsZero() && sr.identity.ClusterID() != "" && !sr.identity.Excluded.Load() && !explained {
		out = append(out, impairedLeadership(since, leader, voters, unhealthy)...)
	}
	return out
}

// nodeImpairments returns the other impairments that only this node's status shows.
func (sr *statusReporter) nodeImpairments(v *fsm.State) []api.Impairment {
	return slices.Concat(sr.auth.Impairments(v, time.Now()), sr.impairedComponents(), sr.https.impairments())
}

// reportedImpairments returns the impairments of this node that every node's status shows.
func (sr *statusReporter) reportedImpairments() []api.Impairment {
	return slices.Concat(sr.impairedDNSFailover(), impairedPublishedPorts(sr.discovery), sr.redirect.impairments(), sr.leases.impairments(),
		sr.restores.impairments(sr.views.View()))
}

// deadNodes reports the nodes that were declared dead.
func deadNodes(v *fsm.State) (out []api.Impairment) {
	for _, o := range v.Nodes {
		if o.Status == fsm.NodeDead {
			out = append(out, api.Impairment{
				What: "node", Subject: o.ID,
				Reason: fmt.Sprintf("%s is dead: %s", o.ID, o.Reason), Since: time.UnixMilli(o.Since),
				Meaning: fmt.Sprintf("%s; start it again, or remove it with 'orchctl node rm %s' if it is permanently lost",
					containersOfDeadNode(v, o.ID), o.ID),
			})
		}
	}
	return out
}

// containersOfDeadNode describes what happens to the containers of a dead node.
func containersOfDeadNode(v *fsm.State, node string) string {
	if slices.ContainsFunc(v.RowsOn(node), v.Degraded) {
		return "containers still run there, but cannot reach other services, so requests prefer the other nodes"
	}
	return "its containers are replaced on other nodes, or wait for their data"
}

// missingImages reports the nodes that cannot get an image that they need.
func missingImages(v *fsm.State) (out []api.Impairment) {
	for _, key := range v.WantedImages() {
		image, _ := v.Image(key)
		for _, c := range image.Copies {
			if n, _ := v.Node(c.Node); c.Failed && n.Status == fsm.NodeAlive {
				out = append(out, api.Impairment{
					What: "image", Subject: key + "@" + c.Node,
					Reason: fmt.Sprintf("%s cannot get %s: %s", c.Node, image.Name, c.Reason), Since: time.UnixMilli(c.At),
					Meaning: "its containers run on the other nodes; the transfer is retried automatically",
				})
			}
		}
	}
	return out
}

// impairedRoutes reports the routes that a service declares but another service owns.
func impairedRoutes(v *fsm.State) (out []api.Impairment) {
	for _, r := range v.Shadowed() {
		out = append(out, api.Impairment{
			What: "route", Subject: fmt.Sprintf("%s %s", r.Service, r.Route),
			Reason:  fmt.Sprintf("%s declares %s, which %s declared first", r.Service, r.Route, r.Owner),
			Meaning: fmt.Sprintf("%s gets no requests there; %s", r.Service, v.RouteConflictHint(r.Service)),
		})
	}
	return append(out, impairedShadowedPorts(v)...)
}

// impairedLeadership reports that Raft knows no leader. If leader is not empty, it was found
// through the API.
func impairedLeadership(since time.Time, leader string, voters []string, unhealthy map[string]string) []api.Impairment {
	if leader != "" {
		return []api.Impairment{{
			What: "cut off", Since: since, Reason: fmt.Sprintf("%s is the leader, but this node receives no Raft messages from it", leader),
			Meaning: "this node gets the state from the leader's API and cannot vote; check that port 7481 is open between the nodes",
		}}
	}
	reason := "an election is in progress"
	if lost := cluster.QuorumObstacle(voters, unhealthy, ""); lost != "" {
		reason = "no quorum: " + lost
	}
	return []api.Impairment{{
		What: "no leader", Since: since, Reason: reason,
		Meaning: "requests are served, but nothing is moved, scaled or changed; start or repair the missing nodes (docs/troubleshooting.md, 'Lost quorum')",
	}}
}

// impairedComponents reports problems with gossip, the engine, the disk, the firewall, service
// discovery and scheduled snapshots.
func (sr *statusReporter) impairedComponents() (out []api.Impairment) {
	if reason, since := sr.gossip.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "gossip", Reason: reason, Since: since,
			Meaning: "node failures are detected later than usual; start the missing node, and check that port 7482 is open for TCP and UDP",
		})
	}
	if reason, since := sr.worker.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "engine", Reason: reason, Since: since,
			Meaning: "running containers keep serving; none is started or stopped on this node until the engine responds (systemctl status docker)",
		})
	}
	if reason, since := sr.images.LowDiskSpace(); reason != "" {
		out = append(out, api.Impairment{
			What: "disk", Reason: reason, Since: since,
			Meaning: "everything works until the disk is full; free some space ('docker system df' shows what images use). Images of old revisions are removed automatically, and a rollback fetches them again",
		})
	}
	out = append(out, sr.firewall.impairments()...)
	out = append(out, impairedDiscovery(sr.discovery, sr.views.View())...)
	if sr.backups == nil {
		return out
	}
	if reason, since := sr.backups.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "snapshot files", Reason: reason, Since: since,
			Meaning: "the cluster works, but its state is not backed up; fix the destination of --snapshot-to",
		})
	}
	return out
}

// consensusAdvice explains the effect of a Raft impairment, and what to do.
func consensusAdvice(what string) string {
	switch what {
	case "restarted":
		return "Raft is running again on this node; this notice is shown for an hour"
	case "slow disk":
		return "everything works, but a healthy leader may be considered lost; move the data directory to a faster disk"
	case "excluded":
		return "this node serves from its last known state and should get no requests; it is out of the cluster until it joins again"
	}
	return "this node serves requests and follows the leader, but cannot vote until this is fixed; free space on the disk of its data directory, or repair it"
}
