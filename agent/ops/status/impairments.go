package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/control/health"
	"orch/agent/network"
	"orch/agent/network/certificates"
	"orch/agent/storage"
	"orch/fsm"
)

// clusterImpairments returns the impairments that follow from the state at cluster time now.
func clusterImpairments(v *fsm.State, now int64) []api.Impairment {
	v = v.WithoutPreviews()
	return slices.Concat(deadNodes(v), ImpairedRoutes(v), missingImages(v), api.LifecycleImpairments(v), impairedJobs(v, time.Now()),
		storage.ImpairedVolumes(v), certificates.Impairments(v, time.Now()), storage.ImpairedBackups(v, now), api.ReadinessImpairments(v),
		impairedRollbacks(v, now), impairedNotifyTargets(v), failingContainers(v), sharedFailures(v),
		api.UnpassedCheckImpairments(v))
}

// raftImpairments returns the impairments of Raft on this node. voters and unhealthy
// are optional, and explain the lack of a leader.
func (sr *Reporter) raftImpairments(leader string, voters []string, unhealthy map[string]string) (out []api.Impairment) {
	raft := sr.Views.Raft.Status()
	for _, i := range raft.Impaired {
		out = append(out, api.Impairment{What: i.What, Reason: i.Reason, Since: i.Since, Meaning: consensusAdvice(i.What)})
	}
	explained := leader != "" && raft.Fenced // the loop above has reported the cause
	if sr.Identity.Get().Clone {             // no leader calls it
		return out
	}
	if since := raft.Leaderless; !since.IsZero() && sr.Identity.ClusterID() != "" && !sr.Identity.Excluded.Load() && !explained {
		out = append(out, impairedLeadership(since, leader, voters, unhealthy)...)
	}
	return out
}

// nodeImpairments returns the other impairments that only this node can observe.
func (sr *Reporter) nodeImpairments(v *fsm.State) []api.Impairment {
	return slices.Concat(sr.Auth.Impairments(v, time.Now()), sr.impairedComponents(), sr.HTTPS.Impairments(),
		sr.Locator.Impairments())
}

// reportedImpairments returns the impairments of this node for Report.Impaired.
func (sr *Reporter) reportedImpairments() []api.Impairment {
	var provider []api.Impairment
	if sr.DNSProvider != nil {
		provider = sr.DNSProvider()
	}
	return slices.Concat(sr.impairedDNSFailover(), network.ImpairedPublishedPorts(sr.Network.Discovery), sr.Network.Redirect.Impairments(),
		sr.Network.Clients.Impairments(), sr.Volumes.Impairments(), sr.Network.ImpairedDockerRules(), provider)
}

// deadNodes reports the nodes that were declared dead.
func deadNodes(v *fsm.State) (out []api.Impairment) {
	for _, o := range v.Nodes {
		if o.Status == fsm.NodeDead && o.Rebooting {
			out = append(out, api.Impairment{
				What: "node", Subject: o.ID, Reason: o.ID + " is rebooting", Since: time.UnixMilli(o.Since),
				Meaning: "its paused containers start again when it is back",
			})
		} else if o.Status == fsm.NodeDead {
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

// failingContainers reports the containers that pass their health checks but fail requests.
func failingContainers(v *fsm.State) (out []api.Impairment) {
	for _, row := range v.Containers {
		if !row.IsFailing() || health.HasFailedCheck(row) {
			continue
		}

		meaning := fmt.Sprintf("requests skip it until it recovers or is replaced; see 'orchctl logs %s'", row.Service)
		if sv, _ := v.Service(row.Service); v.StopsFirst(sv.Spec) {
			meaning = fmt.Sprintf("requests skip it, but it is not replaced, because it can have no stand-in; "+
				"see 'orchctl logs %s', then run 'orchctl restart %[1]s'", row.Service)
		}

		name := fmt.Sprintf("%s/%d", row.Service, row.Number)
		out = append(out, api.Impairment{What: "service", Subject: name, Meaning: meaning,
			Reason: fmt.Sprintf("%s on %s %s", name, row.Node, row.FailingReason())})
	}
	return out
}

// missingImages reports the nodes that cannot get an image that they need.
func missingImages(v *fsm.State) (out []api.Impairment) {
	needed := v.NeededImages()
	for _, key := range v.WantedImages() {
		image, _ := v.Image(key)
		if !slices.Contains(needed, key) && len(v.ImageHolders(image)) == 0 {
			continue // it was pruned, as that of a completed migration may be
		}
		for _, c := range image.Copies {
			n, _ := v.Node(c.Node)
			responds := n.Status == fsm.NodeAlive && n.SilentSince == 0 // otherwise the node's own problem is the cause
			if c.Failed && !c.Removed && responds {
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

// ImpairedRoutes reports the routes that a service declares but another service owns.
func ImpairedRoutes(v *fsm.State) (out []api.Impairment) {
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
		Meaning: "requests are served, but nothing is moved, scaled or changed; start or repair the missing nodes (docs/troubleshooting.md, 'Lost quorum'); " +
			"if they have new IP addresses, run 'orchctl join NEW-ADDRESS' here for each",
	}}
}

// impairedComponents reports problems with gossip, the engine, the disk, the firewall, service
// discovery and scheduled snapshots.
func (sr *Reporter) impairedComponents() (out []api.Impairment) {
	if reason, since := sr.Gossip.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "gossip", Reason: reason, Since: since,
			Meaning: "node failures are detected later than usual; start the missing node, and check that port 7482 is open for TCP and UDP",
		})
	}

	if reason, since := sr.Runner.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: api.EngineImpairment, Since: since,
			Reason: "the container engine does not respond (" + innermostCause(reason) + ")",
			Meaning: "running containers keep serving, but none is started or stopped on that node; " +
				"see 'systemctl status docker' there, and restart Docker if it hangs",
		})
	} else if name, reason, since := sr.Runner.FailingStop(); name != "" {
		out = append(out, api.Impairment{
			What: api.EngineImpairment, Since: since,
			Reason:  "the container engine cannot stop " + name + " (" + innermostCause(reason) + ")",
			Meaning: "see 'systemctl status docker containerd' there; if a process cannot be killed, reboot that node",
		})
	}

	if f := sr.Runner.FailingCertificate(); f != nil {
		out = append(out, api.Impairment{
			What: "https", Subject: f.Container + "/files", Since: f.Since,
			Reason:  f.Container + " has not got its new certificate: " + f.Reason,
			Meaning: "it uses the previous one until that expires; the node keeps trying, and its log has the details",
		})
	}

	if reason, since := sr.Images.LowDiskSpace(); reason != "" {
		out = append(out, api.Impairment{
			What: "disk", Reason: reason, Since: since,
			Meaning: "everything works until the disk is full; free some space ('du -sh volumes/*' in orchd's data " +
				"directory shows what each volume uses, with --inodes how many files, " +
				"and 'docker system df' what images use). " +
				"Images of old revisions are removed automatically, and a rollback fetches them again",
		})
	}

	out = append(out, sr.Network.Firewall.Impairments()...)
	out = append(out, network.ImpairedDiscovery(sr.Network.Discovery, sr.Views.View())...)
	if sr.Backups == nil {
		return out
	}

	if reason, since := sr.Backups.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "snapshot files", Reason: reason, Since: since,
			Meaning: "the cluster works, but its state is not backed up; fix the destination of --snapshot-to",
		})
	}

	return out
}

// innermostCause shortens the text of a wrapped error for people. The log has all of it.
func innermostCause(text string) string {
	parts := strings.Split(text, ": ")
	return parts[len(parts)-1]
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

// impairedDNSFailover returns an impairment if this node cannot update the DNS name.
func (sr *Reporter) impairedDNSFailover() []api.Impairment {
	if sr.Failover == nil {
		return nil
	}
	reason, since := sr.Failover.Impaired()
	if reason == "" {
		return nil
	}
	return []api.Impairment{{
		What: "name", Reason: sr.DNSName + ": " + reason, Since: since,
		Meaning: "requests are served, but DNS keeps sending clients to failed nodes; fix the server or the key for --dns-name",
	}}
}

// tunnelImpairments returns this node's problem with WireGuard, if any.
func (sr *Reporter) tunnelImpairments() []api.Impairment {
	w := sr.Views.View().WireGuard
	if !w.Enabled() {
		return nil
	}
	p := sr.Network.Tunnel.Problem()
	if p.Reason == "" {
		return nil
	}
	meaning := "new requests between nodes use only the tunnel, so containers that it does not reach get none; see docs/wireguard.md"
	if w.Mode == fsm.WireGuardStarting {
		meaning = "requests between nodes are not encrypted until every node reaches the others; fix this, or run 'orchctl wireguard off'"
	}
	return []api.Impairment{{What: api.WireGuardImpairment, Reason: "node " + sr.Self + ": " + p.Reason, Since: p.Since, Meaning: meaning}}
}

// impairedTunnels returns the problems with WireGuard of all nodes.
func impairedTunnels(v *fsm.State, reports map[string]api.Report) (out []api.Impairment) {
	for _, n := range v.Nodes {
		out = append(out, reports[n.ID].WireGuard...)
	}
	return out
}

// impairedShadowedPorts reports the ports that a restored service declares but another publishes.
func impairedShadowedPorts(v *fsm.State) (out []api.Impairment) {
	for _, p := range v.ShadowedPorts() {
		out = append(out, api.Impairment{
			What: "port", Subject: fmt.Sprintf("%s/%d", p.Service, p.Port),
			Reason:  fmt.Sprintf("%s declares port %d, which %s published first", p.Service, p.Port, p.Owner),
			Meaning: fmt.Sprintf("%s gets no connections there; give one of the two another port in its file", p.Service),
		})
	}
	return out
}
