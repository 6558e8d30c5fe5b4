package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/appspec"
)

// The replicas of a service with a replica volume usually keep copies of the same data. They
// survive the loss of one, so they get a node each, and planned changes stop one at a time.

// Replicated reports whether those rules apply to a spec. They cannot if a cluster volume keeps
// all its containers on one node and moves them together.
func (s *State) Replicated(spec appspec.Spec) bool {
	return s.AtLevel() >= BackupLevel && spec.HasScope(appspec.ScopeReplica) && !spec.RunOnce &&
		!slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool { return s.ScopeOf(v) == appspec.ScopeCluster })
}

// NodeLimit returns how many containers of a spec a node may get; 0 means any number.
func (s *State) NodeLimit(spec appspec.Spec) int {
	if spec.Scale.PerNode == 0 && s.Replicated(spec) {
		return 1
	}
	return spec.Scale.PerNode
}

// ReplicaVolume returns the record of a replica's first volume that has one.
func (s *State) ReplicaVolume(spec appspec.Spec, number int) (VolumeRecord, bool) {
	for _, v := range spec.Volumes {
		if r, ok := s.Volume(v.Key(number)); ok && v.Scope == appspec.ScopeReplica {
			return r, true
		}
	}
	return VolumeRecord{}, false
}

// replicaNumbers returns the sorted numbers of a service's rows, and of the replicas that should
// have one.
func (s *State) replicaNumbers(sv Service) (numbers []int) {
	for number := 1; number <= sv.Decision.Desired; number++ {
		isDone := func(f FinishedContainer) bool { return f.Number == number && !f.StaysDown }
		if !slices.ContainsFunc(sv.FinishedContainers(), isDone) {
			numbers = append(numbers, number)
		}
	}
	for _, row := range s.rows(sv.Name) {
		numbers = append(numbers, row.Number)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// ReplicaNodes returns the node that each replica of a service is on or is moving to, by number.
// It includes the replicas that are stopped but have a volume.
func (s *State) ReplicaNodes(sv Service) map[int]string {
	nodes := map[int]string{}
	var stopped []int
	for _, number := range s.replicaNumbers(sv) {
		row, placed := s.Container(sv.Name, number)
		switch r, _ := s.ReplicaVolume(sv.Spec, number); {
		case r.Moving():
			nodes[number] = r.Move.To
		case row.NextNode != "":
			nodes[number] = row.NextNode
		case placed && (r.Node == "" || s.SameLocation(r.Node, row.Node)):
			nodes[number] = row.Node
		case r.Node != "":
			stopped = append(stopped, number)
		}
	}

	for _, number := range stopped { // each takes a free node at the location of its volume, if there is one
		r, _ := s.ReplicaVolume(sv.Spec, number)
		owner, _ := s.Node(r.Node)
		used := slices.Collect(maps.Values(nodes))
		free := filter(append([]string{r.Node}, owner.SharedWith()...), func(id string) bool { return !slices.Contains(used, id) })
		nodes[number] = append(free, r.Node)[0]
	}

	return nodes
}

// CheckReplicaTarget returns an error if a node has no room for the replica whose volume has that key.
func (s *State) CheckReplicaTarget(key, node string) error {
	name, replica, _ := appspec.ParseVolumeKey(key)
	for _, user := range s.VolumeUsers(name) {
		sv, _ := s.Service(user)
		if !s.Replicated(sv.Spec) || sv.Removing {
			continue
		}

		nodes, others := s.ReplicaNodes(sv), 0
		for number, on := range nodes {
			if on == node && number != replica {
				others++
			}
		}
		if current, wanted := nodes[replica]; wanted && current != node && others >= s.NodeLimit(sv.Spec) {
			return fmt.Errorf("%w: node %s has a replica of %s already: choose another node, or apply scale.per_node: %d",
				ErrVolumeConflict, node, user, others+1)
		}
	}

	return nil
}

// checkReplicaArrival refuses to put a replica on a node whose last room has been taken by the move of
// another one. The plans avoid that, but two control loops can each choose the node from the same state.
func (s *State) checkReplicaArrival(sv Service, number int, node string) error {
	if !s.Replicated(sv.Spec) {
		return nil
	}

	nodes := s.ReplicaNodes(sv)
	others := 0
	incoming := false
	for other, on := range nodes {
		if on != node || other == number {
			continue
		}
		others++
		if r, _ := s.ReplicaVolume(sv.Spec, other); r.Moving() {
			incoming = true
		}
	}

	if row, _ := s.Container(sv.Name, number); incoming && row.Node != node && nodes[number] != node && others >= s.NodeLimit(sv.Spec) {
		return fmt.Errorf("%w: another replica of %s is moving to node %s", ErrVolumeConflict, sv.Name, node)
	}

	return nil
}

// ReplicaDown returns why a replica is not running and healthy, as in "is not healthy", or "". One
// that has never been placed is not down.
func (s *State) ReplicaDown(sv Service, number int) string {
	row, placed := s.Container(sv.Name, number)
	if !placed {
		if r, _ := s.ReplicaVolume(sv.Spec, number); r.Node != "" {
			return "is not running on " + r.Node
		}
		return ""
	}

	for _, r := range s.RowVolumes(row) {
		isElsewhere := r.Node != "" && !s.SameLocation(r.Node, row.Node)
		if r.Missing || isElsewhere {
			return "has lost its data"
		}
	}

	n, _ := s.Node(row.Node)
	switch {
	case n.Status != NodeAlive && n.Status != NodeDraining:
		return fmt.Sprintf("is on node %s (%s)", n.ID, n.Status)
	case row.Desired != Running:
		return "is stopping"
	case !row.IsHealthy() || row.Silent != 0:
		return "is not healthy"
	}

	return ""
}

// ReplicaFault is like ReplicaDown, and also reports a replica that fails rollout.check. A replica
// with a fault is "out".
func (s *State) ReplicaFault(sv Service, number int) string {
	if reason := s.ReplicaDown(sv, number); reason != "" {
		return reason
	}
	if row, placed := s.Container(sv.Name, number); placed && !sv.PassesRolloutCheck(row) {
		return "does not pass rollout.check"
	}
	return ""
}

// ReplicaOut describes the first replica other than except that is out, as in "db/2 is not
// healthy". It returns "" if there is none, or if the service is not Replicated.
func (s *State) ReplicaOut(sv Service, except int) string {
	if !s.Replicated(sv.Spec) || sv.Removing || sv.Stopped {
		return ""
	}
	for _, number := range s.replicaNumbers(sv) {
		if fault := s.ReplicaFault(sv, number); number != except && fault != "" {
			return fmt.Sprintf("%s/%d %s", sv.Name, number, fault)
		}
	}
	return ""
}

// checkReplicaStop refuses to stop a working replica while another one is out. The plans wait for
// the same, but two control loops can each plan a stop from the same state.
func (s *State) checkReplicaStop(service string, number int) error {
	sv, _ := s.Service(service)
	if other := s.ReplicaOut(sv, number); other != "" && s.ReplicaFault(sv, number) == "" {
		return fmt.Errorf("%w: %s/%d must keep running, because %s", ErrStale, service, number, other)
	}
	return nil
}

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
	hasReplicas := spec.HasScope(appspec.ScopeReplica)
	for i := range s.Services {
		other := &s.Services[i]
		mayClash := hasReplicas || len(other.Spec.Volumes) > 0
		if !mayClash || other.Name == spec.Name || other.Removing {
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

// The values of ORCH_VOLUME_HISTORY.
const (
	historyNew      = "new"
	historyExisting = "existing"
	historyLost     = "lost"
)

// VolumeHistory tells a container whether its replica has data ("existing"), has never had any
// ("new"), or has lost them ("lost"). hasData looks at the disk. With several replica volumes, one
// loss is enough for "lost". It returns "" for a spec without any.
func (s *State) VolumeHistory(spec appspec.Spec, number int, hasData func(key string) bool) string {
	if s.AtLevel() < BackupLevel || !spec.HasScope(appspec.ScopeReplica) {
		return ""
	}
	history := historyNew
	for _, v := range spec.Volumes {
		switch key := v.Key(number); {
		case v.Scope != appspec.ScopeReplica:
		case hasData(key):
			history = historyExisting
		case s.ReplicaHadData(key):
			return historyLost
		}
	}
	return history
}

// ReplicaHadData reports whether a replica's volume has ever had data.
func (s *State) ReplicaHadData(key string) bool {
	_, found := slices.BinarySearch(s.UsedReplicas, key)
	return found
}

// noteReplicaData records that a replica's volume has or had data.
func (d *draft) noteReplicaData(r VolumeRecord) {
	if i, found := slices.BinarySearch(d.UsedReplicas, r.Key); !found && r.Scope() == appspec.ScopeReplica && d.AtLevel() >= BackupLevel {
		d.UsedReplicas, d.Changed = slices.Insert(slices.Clone(d.UsedReplicas), i, r.Key), d.index
	}
}

// forgetRemovedReplicas drops the history of the volumes of which no replica is left.
func (d *draft) forgetRemovedReplicas() {
	d.UsedReplicas = filter(d.UsedReplicas, func(key string) bool {
		name, _, _ := appspec.ParseVolumeKey(key)
		return slices.ContainsFunc(d.Volumes, func(r VolumeRecord) bool { return r.Name() == name })
	})
}
