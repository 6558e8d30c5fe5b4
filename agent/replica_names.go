package agent

import (
	"fmt"
	"net/netip"
	"slices"

	"orch/agent/discovery"
	"orch/fsm"
	"orch/proxy"
)

// replicaTargets returns where the addresses of a service's replicas lead.
func (n *Node) replicaTargets(v *fsm.State, sv fsm.Service) (out []proxy.Replica) {
	for i, address := range sv.ReplicaAddresses {
		r := proxy.Replica{Target: proxy.Target{Number: i + 1}, Inside: n.discovery.Address(address)}
		if row, ok := v.Container(sv.Name, r.Number); ok {
			node, _ := v.Node(row.Node)
			r.Node, r.Lost = row.Node, row.Node != n.cfg.NodeID && (node.Status == fsm.NodeDead || node.Status == fsm.NodeLeft)
			if row.Observed == fsm.Running && node.Status != fsm.NodeLeft {
				r.Generation = row.Generation
			}
			if a, err := netip.ParseAddrPort(n.restarts.localAddr(row)); err == nil && row.Node == n.cfg.NodeID {
				r.IP = a.Addr()
			}
		}
		out = append(out, r)
	}
	return out
}

// replicaHosts returns the names of replicas for a container's /etc/hosts. Those of other projects
// are left to DNS if that works, because the container's own project may still take them.
func (nn nodeNames) replicaHosts(spec fsm.Spec) (hosts []string) {
	for _, sv := range nn.view.Services {
		if len(sv.ReplicaAddresses) == 0 || sv.Spec.Project != spec.Project && nn.discovery.ServesDNS() {
			continue
		}
		bases := []string{sv.Name}
		for plain, separated := range spec.Separated.Services {
			if separated == sv.Name {
				bases = append(bases, plain)
			}
		}
		slices.Sort(bases)
		for _, base := range bases {
			for i, number := range sv.ReplicaAddresses {
				short, address := fsm.ReplicaName(base, i+1), nn.discovery.Address(number).String()
				if nn.view.ReplicaAddress(spec, short) == number {
					hosts = append(hosts, short+":"+address, short+"."+discovery.Zone+":"+address)
				}
				if long := short + "." + base; nn.view.ReplicaAddress(spec, long) == number {
					hosts = append(hosts, long+"."+discovery.Zone+":"+address)
				}
			}
		}
	}
	return hosts
}

// replicaNameNotes reports the replicas that cannot be reached by their short names, or by any.
func replicaNameNotes(v *fsm.State) (notes []string) {
	for _, sv := range v.Services {
		for _, name := range v.HiddenReplicaNames(sv) {
			notes = append(notes, fmt.Sprintf("service %s: the name %s leads to another service; its replica is %[2]s.%[1]s.%[3]s",
				sv.Name, name, discovery.Zone))
		}
		if v.AtLevel() >= fsm.BackupLevel && sv.Spec.HasScope(fsm.ScopeReplica) && len(sv.ReplicaAddresses) < sv.Decision.Desired {
			notes = append(notes, fmt.Sprintf("service %s: some replicas have no name, because services and replicas use all %d addresses: "+
				"remove a service, and apply this one again", sv.Name, fsm.MaxServiceAddress))
		}
	}
	return notes
}
