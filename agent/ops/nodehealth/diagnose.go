package nodehealth

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Finding is one thing that is wrong with one node.
type Finding struct {
	Node string
	Kind api.FaultKind
	For  time.Duration
	// Peers are the nodes at the other end of the links that fail. Outbound is true if it is Node that cannot
	// reach their containers.
	Peers    []string
	Outbound bool
}

// maxSuspectTime is how long gossip takes to declare a node dead with the slowest profile.
const maxSuspectTime = 50 * time.Second

// networkKinds are ordered so that a cause comes before what follows from it.
var networkKinds = []api.FaultKind{
	api.FaultDockerRules, api.FaultForwarding, api.FaultNoConnection, api.FaultLargePackets, api.FaultContainers,
}

// Diagnose returns at most one finding about the engine of each node, and one about its network. nodes has the
// measurements of the nodes that responded.
func Diagnose(v *fsm.State, nodes map[string]api.Measurements) (findings []Finding) {
	faults := relevantFaults(v, nodes)
	for _, f := range faults {
		if f.Kind == api.FaultEngine || f.Kind == api.FaultStops {
			findings = append(findings, Finding{Node: f.node, Kind: f.Kind, For: f.For})
		}
	}

	for _, kind := range networkKinds {
		for {
			finding, found := mostLikelyNode(faults, kind)
			if !found {
				break
			}

			findings = append(findings, finding)
			faults = slices.DeleteFunc(faults, finding.explains)
		}
	}

	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Compare(a.Node, b.Node) })
	return findings
}

// fault is a NodeFault with the node that has seen it.
type fault struct {
	node string
	api.NodeFault
}

// relevantFaults leaves out the faults that a node's death or reboot explains.
func relevantFaults(v *fsm.State, nodes map[string]api.Measurements) (faults []fault) {
	shouldWork := func(id string) bool {
		n, isMember := v.Node(id)
		return isMember && isUp(n) && !isBooting(v, id)
	}

	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		for _, f := range nodes[id].Faults {
			isBetweenWorkingNodes := shouldWork(id) && (f.Peer == "" || shouldWork(f.Peer))
			if isBetweenWorkingNodes && !mayBeCrash(v, f) {
				faults = append(faults, fault{id, f})
			}
		}
	}
	return faults
}

// mayBeCrash reports whether gossip may still declare the peer dead.
func mayBeCrash(v *fsm.State, f api.NodeFault) bool {
	peer, _ := v.Node(f.Peer)
	return f.Kind == api.FaultNoConnection && peer.Status == fsm.NodeSuspect && f.For < maxSuspectTime
}

func isBooting(v *fsm.State, node string) bool {
	return v.Reboot.Active() && v.Reboot.Phase == fsm.RebootBooting && v.Reboot.Node() == node
}

// mostLikelyNode returns the node that has faults of a kind with the most other nodes. Of the two ends of one link,
// that is the one that cannot be reached.
func mostLikelyNode(faults []fault, kind api.FaultKind) (best Finding, found bool) {
	for _, f := range faults {
		if f.Kind != kind {
			continue
		}

		for _, node := range []string{cmp.Or(f.Peer, f.node), f.node} {
			candidate := findingAbout(node, faults, kind)
			if !found || len(candidate.Peers) > len(best.Peers) {
				best, found = candidate, true
			}
		}
	}
	return best, found
}

func findingAbout(node string, faults []fault, kind api.FaultKind) Finding {
	finding := Finding{Node: node, Kind: kind, Outbound: kind == api.FaultContainers}
	for _, f := range faults {
		if f.Kind != kind || (f.node != node && f.Peer != node) {
			continue
		}

		finding.For = max(finding.For, f.For)
		if f.Peer == node {
			finding.Peers = append(finding.Peers, f.node)
			finding.Outbound = false
		} else if f.Peer != "" {
			finding.Peers = append(finding.Peers, f.Peer)
		}
	}

	slices.Sort(finding.Peers)
	finding.Peers = slices.Compact(finding.Peers)
	return finding
}

// explains reports whether a fault of the network needs no finding of its own.
func (f Finding) explains(other fault) bool {
	if other.node == f.Node && other.Peer == "" {
		return true
	}
	if other.node != f.Node && other.Peer != f.Node {
		return false
	}

	isLocal := len(f.Peers) == 0 // it only affects the way to the node's containers
	return !isLocal || (other.Kind == api.FaultContainers && other.Peer == f.Node)
}

// IsBrokenLink reports whether the daemons themselves cannot talk to each other.
func (f Finding) IsBrokenLink() bool {
	return f.Kind == api.FaultNoConnection || f.Kind == api.FaultLargePackets
}

// What returns the Impairment.What under which a finding is shown.
func (f Finding) What() string {
	switch f.Kind {
	case api.FaultEngine, api.FaultStops:
		return api.EngineImpairment
	case api.FaultDockerRules:
		return api.DockerRulesImpairment
	}
	return api.NetworkImpairment
}

// Reason says what is wrong.
func (f Finding) Reason() string {
	peers := strings.Join(f.Peers, ", ")
	link := f.Node + " and " + peers
	if len(f.Peers) > 1 {
		link = f.Node + " and its peers " + peers
	}

	switch f.Kind {
	case api.FaultEngine:
		return "the container engine of " + f.Node + " does not respond"
	case api.FaultStops:
		return "the container engine of " + f.Node + " cannot stop a container"
	case api.FaultDockerRules:
		return "Docker's firewall rules are gone on " + f.Node
	case api.FaultForwarding:
		return "IP forwarding is off on " + f.Node + ", so its containers are cut off from other machines"
	case api.FaultNoConnection:
		return "connections between " + link + " fail, although orchd runs on both sides"
	case api.FaultLargePackets:
		return "large packets are lost between " + link + ", while small ones arrive"
	}

	if f.isAboutOwnContainers() {
		return f.Node + " cannot connect to its own containers, although other nodes can"
	}
	if f.Outbound {
		return fmt.Sprintf("%s cannot connect to the containers on %s", f.Node, peers)
	}
	return fmt.Sprintf("%s cannot connect to the containers on %s, which answer there", peers, f.Node)
}

func (f Finding) isAboutOwnContainers() bool { return slices.Equal(f.Peers, []string{f.Node}) }

// remedy says what is likely to repair a finding about the network.
func (f Finding) remedy(v *fsm.State) string {
	switch f.Kind {
	case api.FaultForwarding:
		return "run 'sysctl -w net.ipv4.ip_forward=1' there, and remove what resets it, often a file in /etc/sysctl.d"
	case api.FaultNoConnection:
		return "check the routes and the firewalls between them, for TCP ports 7480 to 7482 and 8000 to 8999"
	case api.FaultLargePackets:
		return "lower the MTU of its network interface ('ping -M do -s SIZE' finds it), " +
			"and let ICMP through the firewalls"
	}

	rules := "FORWARD rules, and TCP ports 8000 to 8999 between the nodes"
	if f.isAboutOwnContainers() {
		rules = "INPUT and OUTPUT rules for Docker's bridges"
	} else if v.WireGuard.Mode == fsm.WireGuardOn {
		rules = "FORWARD rules, and UDP port 7484 between the nodes"
	}

	return "check its firewall's " + rules + "; once those containers are gone, this is shown for another " +
		appspec.FormatDuration(dialMemory)
}

// NetworkImpairments describes the findings about the network. A node lists the others among its own impairments.
func NetworkImpairments(v *fsm.State, findings []Finding) (out []api.Impairment) {
	for _, f := range findings {
		if f.What() == api.NetworkImpairment {
			out = append(out, api.Impairment{
				What: f.What(), Subject: f.Node, Node: f.Node, Reason: f.Reason(), Since: time.Now().Add(-f.For),
				Meaning: "requests may fail or hang; " + f.remedy(v),
			})
		}
	}
	return out
}
