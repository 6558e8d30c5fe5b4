package network

import (
	"fmt"
	"slices"

	"orch/agent/network/discovery"
	"orch/fsm"
	"orch/fsm/appspec"
)

// replicaHosts returns the names of replicas for a container's /etc/hosts. Those of other projects
// are left to DNS if that works, because the container's own project may still take them.
func (nn nodeNames) replicaHosts(spec appspec.Spec) (hosts []string) {
	for _, sv := range nn.view.Services {
		if len(sv.ReplicaAddresses) == 0 || (sv.Spec.Project != spec.Project && nn.discovery.ServesDNS()) {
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

// ReplicaNameNotes reports the replicas that cannot be reached by their short names, or by any.
func ReplicaNameNotes(v *fsm.State) (notes []fsm.CodedNote) {
	for _, sv := range v.Services {
		for _, name := range v.HiddenReplicaNames(sv) {
			notes = append(notes, fsm.CodedNote{Code: "replica-name-taken",
				Subjects: []fsm.Cause{{Service: sv.Name}, {Service: name}},
				Message: fmt.Sprintf("service %s: the name %s leads to another service; its replica is %[2]s.%[1]s.%[3]s",
					sv.Name, name, discovery.Zone)})
		}
		if v.AtLevel() >= fsm.BackupLevel && sv.Spec.HasScope(appspec.ScopeReplica) && len(sv.ReplicaAddresses) < sv.Decision.Desired {
			notes = append(notes, fsm.CodedNote{Code: "replica-without-name", Subjects: []fsm.Cause{{Service: sv.Name}},
				Message: fmt.Sprintf("service %s: some replicas have no name, because services and replicas use all %d addresses: "+
					"remove a service, and apply this one again", sv.Name, fsm.MaxServiceAddress)})
		}
	}
	return notes
}
