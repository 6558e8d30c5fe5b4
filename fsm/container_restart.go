package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// A container whose spec LimitsRestarts stays down once it has failed too often. Like one that has completed, it
// loses its row and becomes a FinishedContainer. Unlike that, it runs again with the user's next apply or start.

// DownContainers returns the containers of a build that stay down.
func (sv Service) DownContainers(build uint64) []FinishedContainer {
	return filter(sv.Finished, func(f FinishedContainer) bool { return f.StaysDown && f.Build == build })
}

// HasDownContainer reports whether a container of the newest build stays down.
func (sv Service) HasDownContainer() bool {
	return len(sv.Finished) > 0 && len(sv.DownContainers(sv.Newest().Build)) > 0
}

// AwaitsRerun reports whether applying the service's spec again would start a container, as under Compose.
func (sv Service) AwaitsRerun() bool { return !sv.Stopped && sv.HasDownContainer() }

// hasFinishedRun reports whether a container has finished as those of a task do. One that stays down may be a server's.
func (sv Service) hasFinishedRun() bool {
	return slices.ContainsFunc(sv.Finished, func(f FinishedContainer) bool { return !f.StaysDown })
}

// forgetDownContainers lets the leader place those containers again.
func (sv *Service) forgetDownContainers(build uint64) {
	if len(sv.DownContainers(build)) > 0 {
		sv.Finished = filter(sv.Finished, func(f FinishedContainer) bool { return !f.StaysDown || f.Build != build })
	}
}

// startDownContainers is the effect of a start on the containers that stay down.
func (d *draft) startDownContainers(s *Service) {
	if !s.HasDownContainer() {
		return
	}

	s.forgetDownContainers(s.Newest().Build)
	s.Index = d.index
	if !s.Stopped { // otherwise the start has an event of its own
		d.addEvent("service-started", s.Name, 0, "", "")
	}
}

// countFailedExit counts an exit against the retries of a row, and removes the row if none is left. It reports whether
// it did.
func (d *draft) countFailedExit(r *Container, o Observe) bool {
	sv, _ := d.Service(r.Service)
	spec := sv.SpecOf(*r)
	hasFailed := o.Failed || o.Completed // finishRow has found that it is a server, which must not exit
	if !hasFailed || !spec.LimitsRestarts() || r.Desired != Running {
		return false
	}
	if d.coversForPeers(sv, *r) {
		return false
	}

	if retries, _ := spec.Retries(); r.Retries < retries {
		r.Retries++
		return false
	}

	d.markUsed(d.RowVolumes(*r), r.Node)
	d.addRowEvent("died", r, o.Code, o.Reason)
	d.recordDown(*r, spec)
	d.rememberStoppedContainer(*r)
	d.removeRow(*r)
	return true
}

// coversForPeers reports whether a row is a stand-in that the user has not asked for, and that tries no new build.
// It is restarted, because otherwise the drain or move that needs it could not go on.
func (s *State) coversForPeers(sv Service, row Container) bool {
	rows := s.rows(sv.Name)
	replacesBuild := slices.ContainsFunc(rows, func(c Container) bool { return c.Build != row.Build })
	if !row.StandIn || (replacesBuild && !sv.BuildWasGood(row.Build)) {
		return false
	}

	replicas := len(filter(rows, func(c Container) bool { return !c.StandIn }))
	return replicas > 0 && replicas+len(sv.FinishedContainers()) >= sv.Decision.Desired
}

// recordDown adds a row to its service's finished containers. It keeps those of the last good build, so that a
// rollback does not run them again.
func (d *draft) recordDown(r Container, spec appspec.Spec) {
	s, _ := d.editService(r.Service) // every row has a service
	good, _ := s.LastGood()
	kept := filter(s.Finished, func(f FinishedContainer) bool {
		if f.Build == r.Build {
			return f.Number != r.Number
		}
		return f.Build == s.Newest().Build || f.Build == good.Build
	})
	s.Finished = append(kept, FinishedContainer{Build: r.Build, Number: r.Number, Generation: r.Generation,
		Created: r.Created, Node: r.Node, Failed: true, StaysDown: true, Reason: r.Reason, At: d.Stamp})

	// Nothing else records where the data of a volume without a scope are.
	isUnscoped := func(v appspec.Volume) bool { return d.ScopeOf(v) == "" }
	if len(d.rows(s.Name)) > 1 || !slices.ContainsFunc(spec.Volumes, isUnscoped) {
		return
	}

	s.LastNodes = nil
	for _, f := range s.DownContainers(r.Build) {
		if !slices.Contains(s.LastNodes, f.Node) {
			s.LastNodes = append(s.LastNodes, f.Node)
		}
	}
}
