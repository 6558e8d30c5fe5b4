package network

import (
	"context"
	"time"

	"orch/agent/api"
)

// WatchDockerRules checks Docker's own firewall rules until ctx is done. Containers need them with
// --firewall off too.
func (n *Network) WatchDockerRules(ctx context.Context) error {
	if n.cfg.Engine == nil {
		return nil
	}
	n.dockerRules.Needed = n.cfg.Engine.NeedsFirewallRules
	n.dockerRules.UsesNftables = n.cfg.Engine.UsesNftables
	return n.dockerRules.Run(ctx)
}

// NeedsForwarding reports whether the engine is known to depend on this kernel to forward its containers' packets.
func (n *Network) NeedsForwarding(ctx context.Context) bool {
	return n.cfg.Engine != nil && n.cfg.Engine.NeedsFirewallRules(ctx)
}

// DockerRulesGone returns since when Docker's own firewall rules are gone, or zero.
func (n *Network) DockerRulesGone() time.Time {
	since, _ := n.dockerRules.Missing()
	return since
}

// ImpairedDockerRules returns an impairment if Docker's own firewall rules are gone.
func (n *Network) ImpairedDockerRules() []api.Impairment {
	since, missing := n.dockerRules.Missing()
	if !missing {
		return nil
	}
	return []api.Impairment{{
		What: api.DockerRulesImpairment, Since: since,
		Reason: "Docker's firewall rules are gone, as after a firewall reload",
		Meaning: "containers may fail to start or to reach other machines; " +
			"restart Docker on that node (systemctl restart docker), but drain the node or stop its workers first, " +
			"because no container starts until the slowest has stopped",
	}}
}
