package network

import (
	"context"

	"orch/agent/api"
)

// WatchDockerRules checks Docker's own firewall rules until ctx is done. Containers need them with
// --firewall off too.
func (n *Network) WatchDockerRules(ctx context.Context) error {
	if n.cfg.Engine == nil {
		return nil
	}
	n.dockerRules.Needed = n.cfg.Engine.NeedsIptablesRules
	return n.dockerRules.Run(ctx)
}

// ImpairedDockerRules returns an impairment if Docker's own firewall rules are gone.
func (n *Network) ImpairedDockerRules() []api.Impairment {
	since, missing := n.dockerRules.Missing()
	if !missing {
		return nil
	}
	return []api.Impairment{{
		What: "docker rules", Reason: "Docker's iptables rules are gone, as after a firewall reload", Since: since,
		Meaning: "containers may fail to start or to reach other machines; " +
			"restart Docker on that node (systemctl restart docker)",
	}}
}
