package fsm

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"orch/fsm/appspec"
)

// The methods below read one immutable version of the state. They return copies, so callers cannot
// modify it.

func findService(s []Service, name string) (int, bool) {
	return sort.Find(len(s), func(i int) int { return cmp.Compare(name, s[i].Name) }) // copies no service
}

func findNode(s []Node, id string) (int, bool) {
	return slices.BinarySearchFunc(s, id, func(n Node, id string) int { return cmp.Compare(n.ID, id) })
}

func findContainer(s []Container, service string, number int) (int, bool) {
	return sort.Find(len(s), func(i int) int {
		return cmp.Or(cmp.Compare(service, s[i].Service), cmp.Compare(number, s[i].Number))
	})
}

// Service returns the service of that name.
func (s *State) Service(name string) (Service, bool) {
	i, ok := findService(s.Services, name)
	if !ok {
		return Service{}, false
	}
	return s.Services[i], true
}

// Node returns the node with that ID.
func (s *State) Node(id string) (Node, bool) {
	i, ok := findNode(s.Nodes, id)
	if !ok {
		return Node{}, false
	}
	return s.Nodes[i], true
}

// Container returns the row of that service and number.
func (s *State) Container(service string, number int) (Container, bool) {
	i, ok := findContainer(s.Containers, service, number)
	if !ok {
		return Container{}, false
	}
	return s.Containers[i], true
}

// Rows returns the rows of a service, by number.
func (s *State) Rows(service string) []Container {
	return append([]Container(nil), s.rows(service)...)
}

// rows is like Rows, but returns the state's own slice, which must not be modified.
func (s *State) rows(service string) []Container {
	from, _ := findContainer(s.Containers, service, 0)
	n := sort.Search(len(s.Containers)-from, func(i int) bool { return s.Containers[from+i].Service != service })
	return s.Containers[from : from+n]
}

// RowsOn returns the rows that a node owns, by service and number.
func (s *State) RowsOn(node string) []Container {
	return filter(s.Containers, func(c Container) bool { return c.Node == node })
}

// Rotation returns the rows of a service that may get requests once they are ready, in the order of
// their numbers. See also ReadyRows.
func (s *State) Rotation(service string) []Container {
	return filter(s.rows(service), s.InRotation)
}

// InRotation reports whether a row may get requests: Status says so, it should be running, and its node
// has not left. A dead daemon does not take rows out of rotation, because containers outlive it and
// Status shows whether they respond. See also Degraded.
func (s *State) InRotation(c Container) bool {
	n, ok := s.Node(c.Node)
	return ok && c.Status && c.Desired == Running && n.Status != NodeLeft
}

// Degraded reports whether a row is in rotation on a dead node. Its container responds, but reaches
// other services only through orchd, so proxies prefer the other rows.
func (s *State) Degraded(c Container) bool {
	n, _ := s.Node(c.Node)
	return n.Status == NodeDead && c.Status && c.Desired == Running
}

// TurnRow returns the row whose turn it is, or false if none is in rotation. Turn t goes to the (t
// mod n)-th row in rotation; degraded rows count only if there are no others.
func (s *State) TurnRow(service string) (Container, bool) {
	sv, ok := s.Service(service)
	rows := s.ReadyRows(sv)
	if !ok || len(rows) == 0 {
		return Container{}, false
	}
	if preferred := filter(rows, func(c Container) bool { return !s.Degraded(c) }); len(preferred) > 0 {
		rows = preferred
	}
	return rows[sv.Turn%uint64(len(rows))], true
}

// Phase summarizes a row's desired and observed phases. It is Draining from when the leader wants
// the row stopped until it has stopped, and otherwise the observed phase.
func (c Container) Phase() Phase {
	if c.Desired != Running && c.Observed != Stopped {
		return Draining
	}
	return c.Observed
}

// Newest returns the service's latest revision, which is the one that it should run.
func (sv Service) Newest() Revision {
	if len(sv.Revisions) == 0 {
		return Revision{}
	}
	return sv.Revisions[len(sv.Revisions)-1]
}

// LastGood returns the latest successfully rolled out revision before the newest one. The revision of a
// rollback with data counts as one, and hides those before it.
func (sv Service) LastGood() (Revision, bool) {
	for i := len(sv.Revisions) - 2; i >= 0 && !sv.Newest().DataRestored; i-- {
		if r := sv.Revisions[i]; r.Outcome == Good || r.DataRestored {
			return r, true
		}
	}
	return Revision{}, false
}

// BuildWasGood reports whether a build has ever been rolled out completely. Later failures of its
// rows are not blamed on the build.
func (sv Service) BuildWasGood(build uint64) bool {
	return slices.ContainsFunc(sv.Revisions, func(r Revision) bool { return r.Build == build && r.Outcome == Good })
}

// RollbackTarget returns the default target of a manual rollback: the latest good revision that
// differs from the current one, since the last rollback with data.
func (sv Service) RollbackTarget() (Revision, bool) {
	for i := len(sv.Revisions) - 2; i >= 0 && !sv.Revisions[i+1].DataRestored; i-- {
		r := sv.Revisions[i]
		differs := r.Build != sv.Newest().Build || !appspec.SameSpec(r.Spec, sv.Spec)
		if r.Outcome == Good && differs && !differsOnlyInEnvSet(r, sv.Newest()) {
			return r, true
		}
	}
	return Revision{}, false
}

// RevisionOf returns the revision that a row runs: the newest one of its build.
func (sv Service) RevisionOf(row Container) Revision {
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Build == row.Build {
			return r
		}
	}
	return Revision{Spec: sv.Spec}
}

// SpecOf returns the spec that a row runs, with the checks that are in force there.
func (sv Service) SpecOf(row Container) appspec.Spec { return sv.RevisionOf(row).specInForce(row) }

// RequiredVolume returns a volume without whose data the spec's containers must not start, whether
// on another node after a failure or as a stand-in. If a service's only container started empty,
// its writes could not be merged with the old data.
func (s *State) RequiredVolume(spec appspec.Spec) (volume string, waits bool) {
	if volume, single := s.SingleWriter(spec); single {
		return volume, true
	}
	for _, x := range spec.Volumes {
		switch s.ScopeOf(x) {
		case appspec.ScopeReplica:
			return x.Name, true
		case "":
			waitsByDefault := x.IfLost == "" && spec.Scale.Max == 1 && s.AtLevel() >= 4
			if x.IfLost == appspec.IfLostWait || x.Restores() || waitsByDefault {
				return x.Name, true
			}
		}
	}
	return "", false
}

// Majority reports whether able voters, out of all, form a quorum.
func Majority(able, all int) bool { return able*2 > all }

// Leaving reports whether a node should have no containers, because it is drained, leaving or rebooting.
func (n Node) Leaving() bool { return n.Drained() || n.Rebooting }

// Drained reports whether a node should have no volumes either, because it is drained or leaving.
func (n Node) Drained() bool { return n.LeaveRequested() || n.DrainDeadline != 0 }

// LeaveRequested reports whether a node is leaving the cluster, even if it is currently dead.
func (n Node) LeaveRequested() bool { return n.Status == NodeDraining || n.DiedLeaving }

// WithClusterFields returns n, a node's report about itself, with the fields that the cluster
// manages copied from old.
func (n Node) WithClusterFields(old Node) Node {
	n.Status = old.Status
	n.Reason = old.Reason
	n.Since = old.Since
	n.Joined = old.Joined
	n.Index = old.Index
	n.DrainDeadline = old.DrainDeadline
	n.DiedLeaving = old.DiedLeaving
	n.Labels = old.Labels
	n.Rebooting = old.Rebooting
	n.SharesVolumes = old.SharesVolumes
	n.VolumesUnknown = old.VolumesUnknown
	n.AbandonData = old.AbandonData
	n.MemoryMiB = old.MemoryMiB // see ReportMemory
	n.Impaired = old.Impaired
	n.SilentSince = old.SilentSince
	return n
}

// AddressConflicts returns the other nodes that have an address of n and are neither dead nor left.
func (s *State) AddressConflicts(n Node) []Node {
	return filter(s.Nodes, func(o Node) bool {
		return o.ID != n.ID && (o.RaftAddr == n.RaftAddr || o.APIAddr == n.APIAddr) && !o.Status.gone()
	})
}

// Row identifies this version of c, for a command that is based on it.
func (c Container) Row() Row {
	return Row{Service: c.Service, Number: c.Number, Generation: c.Generation, Seen: c.Index}
}

// Requests returns the number of requests counted within window (ms) up to now (ms), in whole
// seconds.
func (sv Service) Requests(now, window int64) uint64 {
	var n uint64
	from := now/1000 - window/1000
	for _, b := range sv.Buckets {
		if b.Second > from && b.Second <= now/1000 {
			n += b.Count
		}
	}
	return n
}

// Lease returns the last range of turns that node took for service.
func (s *State) Lease(service, node string) (Lease, bool) {
	for _, l := range s.Leases {
		if l.Service == service && l.Node == node {
			return l, true
		}
	}
	return Lease{}, false
}

func filter[T any](in []T, keep func(T) bool) []T {
	var out []T
	for _, x := range in {
		if keep(x) {
			out = append(out, x)
		}
	}
	return out
}

// nodesOf lists the nodes that have a container of a service, not counting stand-ins.
func (s *State) nodesOf(service string) (nodes []string) {
	for _, row := range s.rows(service) {
		if !row.StandIn && !slices.Contains(nodes, row.Node) {
			nodes = append(nodes, row.Node)
		}
	}
	return nodes
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
