package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/appspec"
)

// Each replica of a service with a replica volume has an address of its own, and two names for it:
// db-1, and db-1.db, which no service's name can hide.

// ReplicaName returns the short name of a replica.
func ReplicaName(service string, number int) string { return service + "-" + strconv.Itoa(number) }

// parseReplicaName reverses ReplicaName.
func parseReplicaName(name string) (service string, number int, ok bool) {
	i := strings.LastIndexByte(name, '-')
	if i < 1 {
		return "", 0, false
	}
	number, _ = strconv.Atoi(name[i+1:])
	return name[:i], number, number > 0 && ReplicaName(name[:i], number) == name
}

// ReplicaAddress returns the number of the address to which a name leads in a container of the spec
// from, or 0 if it names no replica there. The name has no zone.
//
// A service or an alias with a replica's short name keeps it, unless it belongs to another project
// and the replica to the container's own.
func (s *State) ReplicaAddress(from appspec.Spec, name string) int {
	short, suffix, long := strings.Cut(name, ".")
	service, number, ok := parseReplicaName(short)
	wrongSuffix := long && suffix != service // the long form of db-1 is db-1.db
	if !ok || wrongSuffix {
		return 0
	}
	if separated, ok := from.Separated.Services[service]; ok {
		service = separated
	}
	sv, _ := s.Service(service)
	if number > len(sv.ReplicaAddresses) {
		return 0
	}
	if other, taken := s.serviceNamed(from, name); taken && (other.Spec.Project == from.Project || sv.Spec.Project != from.Project) {
		return 0
	}
	return sv.ReplicaAddresses[number-1]
}

// serviceNamed returns the service that has a name or an alias in a container of the spec from.
func (s *State) serviceNamed(from appspec.Spec, name string) (Service, bool) {
	if owner := s.AliasOwner(from, name); owner != "" {
		return s.Service(owner)
	}
	if separated, ok := from.Separated.Services[name]; ok {
		return s.Service(separated)
	}
	return s.Service(name)
}

// replicaNameClashes returns the names of the spec other that are also short names of replicas of
// the spec replicated.
func replicaNameClashes(replicated, other appspec.Spec) []string {
	if !replicated.HasScope(appspec.ScopeReplica) {
		return nil
	}
	names, bases := []string{other.Name}, []string{replicated.Name}
	if replicated.Project == other.Project {
		names, bases = other.OwnNames(), replicated.OwnNames()
		bases = bases[:len(bases)-len(replicated.Aliases)]
	}
	return filter(names, func(name string) bool {
		base, number, ok := parseReplicaName(name)
		return ok && number <= replicated.Scale.Max && slices.Contains(bases, base)
	})
}

// checkReplicaNames returns an error if a spec would give a replica and a service the same name. A
// clash that exists already may stay; see HiddenReplicaNames.
func (s *State) checkReplicaNames(spec appspec.Spec) error {
	if s.AtLevel() < BackupLevel {
		return nil
	}

	old, _ := s.Service(spec.Name)
	for i := range s.Services {
		other := &s.Services[i]
		if other.Name == spec.Name || other.Removing {
			continue
		}

		for _, name := range replicaNameClashes(spec, other.Spec) {
			if !slices.Contains(replicaNameClashes(old.Spec, other.Spec), name) {
				return fmt.Errorf("%w: a replica of %s would have the name %s, which leads to %s: rename one of the two services",
					ErrExists, spec.Name, name, s.describeService(other.Name))
			}
		}

		for _, name := range replicaNameClashes(other.Spec, spec) {
			if !slices.Contains(replicaNameClashes(other.Spec, old.Spec), name) {
				return fmt.Errorf("%w: the name %s leads to a replica of %s: choose another name",
					ErrExists, name, s.describeService(other.Name))
			}
		}
	}

	return nil
}

// HiddenReplicaNames returns the short names of a service's replicas that lead to another service,
// which had them before replicas had names.
func (s *State) HiddenReplicaNames(sv Service) (names []string) {
	for i := range s.Services {
		if other := &s.Services[i]; len(sv.ReplicaAddresses) > 0 && other.Name != sv.Name && !other.Removing {
			names = append(names, replicaNameClashes(sv.Spec, other.Spec)...)
		}
	}
	return names
}

// assignReplicaAddresses gives an address to each wanted replica that has none yet. The replicas
// keep them until the service is deleted, because running containers have them in /etc/hosts.
// d.Services must be a copy already.
func (d *draft) assignReplicaAddresses() {
	if d.AtLevel() < BackupLevel {
		return
	}
	for i := range d.Services {
		s := &d.Services[i]
		for s.lacksReplicaAddress() {
			address := d.allocateAddress(replicaReservation(s.Name, len(s.ReplicaAddresses)+1))
			if address == 0 {
				return
			}
			s.ReplicaAddresses, d.Changed = append(slices.Clip(s.ReplicaAddresses), address), d.index
		}
	}
}

func (sv *Service) lacksReplicaAddress() bool {
	return sv.Spec.HasScope(appspec.ScopeReplica) &&
		len(sv.ReplicaAddresses) < max(sv.Spec.Scale.Min, sv.Decision.Desired)
}

// replicaReservation returns the ReservedAddress.Service of a replica.
func replicaReservation(service string, number int) string {
	return service + "/" + strconv.Itoa(number)
}
