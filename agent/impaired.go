package agent

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// deadNodes says which nodes the cluster has given up waiting for.
func deadNodes(v *fsm.State) (out []api.Impairment) {
	for _, o := range v.Nodes {
		if o.Status == fsm.NodeDead {
			out = append(out, api.Impairment{
				What: "node", Reason: fmt.Sprintf("%s is dead: %s", o.ID, o.Reason), Since: time.UnixMilli(o.Since),
				Meaning: fmt.Sprintf("%s; start it again, or take it out with 'orchctl remove %s' if it is lost for good", containersOfDeadNode(v, o.ID), o.ID),
			})
		}
	}
	return out
}

// containersOfDeadNode says what happens to the containers of a dead node.
func containersOfDeadNode(v *fsm.State, node string) string {
	if slices.ContainsFunc(v.RowsOn(node), v.Degraded) {
		return "containers still run there, but cannot reach other services, so requests prefer the other nodes"
	}
	return "its containers are replaced on other nodes, or wait for their data"
}

// missingImages says which nodes can not get an image that they shall have.
func missingImages(v *fsm.State) (out []api.Impairment) {
	for _, key := range v.Wanted() {
		image, _ := v.Image(key)
		for _, c := range image.Copies {
			if n, _ := v.Node(c.Node); c.Failed && n.Status == fsm.NodeAlive {
				out = append(out, api.Impairment{
					What: "image", Reason: fmt.Sprintf("%s can not get %s: %s", c.Node, image.Name, c.Reason), Since: time.UnixMilli(c.At),
					Meaning: "containers of it run on the other nodes; it is tried again by itself",
				})
			}
		}
	}
	return out
}

// impairedRoutes says which services get no requests on a route that they name.
func impairedRoutes(v *fsm.State) (out []api.Impairment) {
	for _, r := range v.Shadowed() {
		out = append(out, api.Impairment{
			What: "route", Reason: fmt.Sprintf("%s names %s, which belongs to %s: that has been there longer", r.Service, r.Route, r.Owner),
			Meaning: fmt.Sprintf("%s gets no requests there; %s", r.Service, v.OwnRoutes(r.Service)),
		})
	}
	return out
}

// impairedLeadership says what is wrong where Raft knows no leader; leader is one that the API
// has found all the same.
func impairedLeadership(since time.Time, leader string, voters []string, unhealthy map[string]string) []api.Impairment {
	if leader != "" {
		return []api.Impairment{{
			What: "cut off", Since: since, Reason: fmt.Sprintf("%s leads, and Raft does not hear of it here", leader),
			Meaning: "this node goes by the table that the leader gives over the API, and has no say; see that port 7481 is open between the nodes",
		}}
	}
	reason := "an election is under way"
	if lost := QuorumObstacle(voters, unhealthy, ""); lost != "" {
		reason = "no majority of the voters can acknowledge: " + lost
	}
	return []api.Impairment{{
		What: "no leader", Since: since, Reason: reason,
		Meaning: "requests are served, but nothing is moved, scaled or changed; start or mend what is missing (docs/operate.md, 'Lost quorum')",
	}}
}

// impairedComponents says what else of this node does not work as it should.
func (c *statusReporter) impairedComponents() (out []api.Impairment) {
	if list := c.gossip.list.Load(); list != nil {
		if reason, since := list.Impaired(); reason != "" {
			out = append(out, api.Impairment{
				What: "gossip", Reason: reason, Since: since,
				Meaning: "the loss of a node is noticed later; start the node that is missing, and see that port 7482 is open, tcp and udp",
			})
		}
	}
	if reason, since := c.worker.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "engine", Reason: reason, Since: since,
			Meaning: "containers that run go on and are served; none is started or stopped here until the engine answers (systemctl status docker)",
		})
	}
	if reason, since := c.images.Short(); reason != "" {
		out = append(out, api.Impairment{
			What: "disk", Reason: reason, Since: since,
			Meaning: "all goes on until it is full; make room ('docker system df' shows what images take). Images of former revisions go by themselves, and a rollback to those fetches them again",
		})
	}
	out = append(out, c.firewall.impairments()...)
	out = append(out, impairedDiscovery(c.discovery, c.views.view())...)
	if c.backups == nil {
		return out
	}
	if reason, since := c.backups.Impaired(); reason != "" {
		out = append(out, api.Impairment{
			What: "snapshot files", Reason: reason, Since: since,
			Meaning: "the cluster works, but its state is not kept outside of it; mend the place that --snapshot-to names",
		})
	}
	return out
}

// consensusAdvice says what goes on although consensus is impaired, and what to do.
func consensusAdvice(what string) string {
	switch what {
	case "restarted":
		return "it has cured itself, and nothing is to be done; it is shown for an hour"
	case "slow disk":
		return "all goes on, but leaders may be taken for lost; give the data folder a faster disk"
	case "excluded":
		return "this node serves what it last knew, and should get no requests; its part in the cluster is over until it joins anew"
	}
	return "this node serves requests and does what the leader decides, but has no vote until this is mended; free or repair the disk of its data folder"
}

// Warnings of what ends: early enough for a person, late enough to be no noise, since
// certificates renew themselves a month before.
const (
	certificateWarningPeriod = 15 * 24 * time.Hour
	caWarningPeriod          = 365 * 24 * time.Hour
)

// impairedKeys says which keys need a person.
func (c *statusReporter) impairedKeys(v *fsm.State, now time.Time) (out []api.Impairment) {
	own := c.auth.live.Get()
	if own == nil {
		return nil
	}
	if _, since, syncErr := c.auth.SyncStatus(); syncErr != nil {
		out = append(out, api.Impairment{What: "keys", Reason: syncErr.Error(), Since: since,
			Meaning: fmt.Sprintf("this node keeps the keys that it has, and its certificate ends at %s; docs/operate.md, 'Expired certificate'", own.Cert.NotAfter.Format(time.RFC3339))})
	}
	if left := own.Cert.NotAfter.Sub(now); left < certificateWarningPeriod {
		out = append(out, api.Impairment{What: "certificate", Reason: fmt.Sprintf("it ends at %s", own.Cert.NotAfter.Format(time.RFC3339)), Since: own.Cert.NotAfter.Add(-certificateWarningPeriod),
			Meaning: "after that no node speaks to this one; it renews by itself once this node has caught up: docs/operate.md, 'Expired certificate'"})
	}
	cas, err := Authorities(v)
	for i, ca := range cas {
		if err == nil && v.Trust.Authorities[i].Digest == v.Trust.Signer && ca.NotAfter.Sub(now) < caWarningPeriod {
			out = append(out, api.Impairment{What: "CA", Reason: fmt.Sprintf("it ends at %s", ca.NotAfter.Format(time.RFC3339)), Since: ca.NotAfter.Add(-caWarningPeriod),
				Meaning: "'orchctl ca rotate' makes a new one while everything goes on"})
		}
	}
	return out
}
