package agent

import (
	"orch/agent/discovery"
	"orch/agent/dns"
	"orch/fsm"
)

// containerDNS returns the DNS servers, search domains and hosts entries for a container, or
// nothing without service discovery.
func (n *Node) containerDNS(spec fsm.Spec) (servers, search, hosts []string) {
	if !n.discovery.Block().IsValid() {
		return nil, nil, nil
	}
	servers, search = dns.HostResolvConf(n.discovery.Resolver(spec.Name, spec.Separated.Services)).ForContainer(discovery.Zone)
	return servers, search, n.discovery.HostsFor(spec.Separated.Services)
}
