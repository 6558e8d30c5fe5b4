package network

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"

	"orch/agent/network/firewall"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The services of an isolated project that have the same networks share a bridge, which is a Docker network.
// Its subnet and its interface tell the node who calls, from a container's first packet on.

const (
	labelProject = "orch.project"
	// The bridge of the services without networks has neither of these labels.
	labelNetworks = "orch.networks"
	labelBridge   = "orch.bridge"
)

// bridgePlan describes the Docker network for the containers of one caller.
type bridgePlan struct {
	caller fsm.Caller
	// key names the bridge among those of the node: PROJECT, or PROJECT.HASH for a set of networks.
	key string
	// closed is set if the firewall lets its containers reach nothing beyond this node.
	closed bool
}

func (n *Network) planBridge(v *fsm.State, project string, networks appspec.Networks) bridgePlan {
	plan := bridgePlan{caller: fsm.Caller{Project: project, Networks: networks}, key: project}
	plan.closed = v.IsRehearsal(project) || (networks.AllInternal() && n.withoutRules() == "")
	if len(networks) == 0 {
		return plan
	}

	identity, _ := json.Marshal(networks) // it has only plain values
	if plan.closed {
		// The rules cover only the bridges of the node's current block, which may differ after a reboot.
		identity = n.Discovery.Block().AppendTo(identity)
	}
	plan.key = fmt.Sprintf("%s.%.5x", project, sha256.Sum256(identity))
	return plan
}

// network returns the Docker network to create. labels are those of its owner.
func (p bridgePlan) network(labels map[string]string, block, subnet netip.Prefix) docker.Network {
	networks := p.caller.Networks
	labels[labelProject] = p.caller.Project
	if len(networks) > 0 {
		encoded, _ := json.Marshal(networks) // it has only plain values
		labels[labelNetworks], labels[labelBridge] = string(encoded), p.key
	}

	network := docker.Network{
		Labels: labels, Subnet: subnet, Bridge: firewall.ProjectBridge(subnet), MTU: networks.MTU(),
	}
	network.NoMasquerade = p.closed || networks.AllInternal()
	if p.closed {
		network.Bridge = firewall.ClosedBridge(block, subnet)
	}
	return network
}

// bridgeKey returns the bridgePlan.key of an existing network.
func bridgeKey(network docker.Network) string {
	if key := network.Labels[labelBridge]; key != "" {
		return key
	}
	return network.Labels[labelProject]
}

// projectBridge is an existing network, with the caller that its containers are.
type projectBridge struct {
	docker.Network
	caller fsm.Caller
}

func newProjectBridge(network docker.Network) projectBridge {
	bridge := projectBridge{Network: network, caller: fsm.Caller{Project: network.Labels[labelProject]}}
	_ = json.Unmarshal([]byte(network.Labels[labelNetworks]), &bridge.caller.Networks) // none without the label
	return bridge
}

// callerIn returns its caller under the name that the project has now, which an adoption may have changed.
func (b projectBridge) callerIn(v *fsm.State) fsm.Caller {
	return fsm.Caller{Project: v.CurrentProjectName(b.caller.Project), Networks: b.caller.Networks}
}

// neededBridges returns the keys of the bridges on which a container of some revision may start.
// A project that sleeps needs none.
func (n *Network) neededBridges(v *fsm.State) map[string]bool {
	awake := map[string]bool{}
	for i := range v.Services {
		sv := &v.Services[i]
		if p, _ := v.Project(sv.Spec.Project); p.Isolated && (!p.Preview.Sleep.Asleep || len(v.Rows(sv.Name)) > 0) {
			awake[p.Name] = true
		}
	}

	needed := map[string]bool{}
	for i := range v.Services {
		sv := &v.Services[i]
		if !awake[sv.Spec.Project] {
			continue
		}
		needed[n.planBridge(v, sv.Spec.Project, sv.Spec.Networks).key] = true
		for j := range sv.Revisions {
			needed[n.planBridge(v, sv.Spec.Project, sv.Revisions[j].Spec.Networks).key] = true
		}
	}
	return needed
}
