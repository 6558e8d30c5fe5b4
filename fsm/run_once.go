package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// FinishedContainer is a container that has exited and is not restarted. It has no row, so it holds
// no port, and neither a drain nor a volume move has to deal with it.
type FinishedContainer struct {
	Build      uint64 `json:"build"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	Created    uint64 `json:"created"` // of its row
	Node       string `json:"node"`    // has its output; empty if a rollback has skipped the run
	Failed     bool   `json:"failed,omitempty"`
	Reason     string `json:"reason,omitempty"`
	At         int64  `json:"at"` // timestamp, ms
}

// FinishedContainers returns the containers of the newest build that are not restarted.
func (sv Service) FinishedContainers() []FinishedContainer {
	if len(sv.Finished) == 0 || !sv.Spec.MayComplete() {
		return nil
	}
	build := sv.Newest().Build
	return filter(sv.Finished, func(f FinishedContainer) bool { return f.Build == build })
}

// FailedRun returns a container of the newest build that has failed and is not retried.
func (sv Service) FailedRun() (FinishedContainer, bool) {
	for _, f := range sv.FinishedContainers() {
		if f.Failed {
			return f, true
		}
	}
	return FinishedContainer{}, false
}

// Completed reports whether all containers of the newest build have exited successfully.
func (sv Service) Completed() bool {
	_, failed := sv.FailedRun()
	return !failed && len(sv.FinishedContainers()) >= max(1, sv.Spec.Scale.Min, sv.Decision.Desired)
}

// RowsWithFinished returns the rows of a service, followed by the former rows of its finished
// containers.
func (s *State) RowsWithFinished(service string) []Container {
	rows := s.Rows(service)
	sv, _ := s.Service(service)
	for _, f := range filter(sv.FinishedContainers(), func(f FinishedContainer) bool { return f.Node != "" }) {
		rows = append(rows, Container{Service: service, Number: f.Number, Generation: f.Generation, Created: f.Created,
			Build: f.Build, Node: f.Node, Desired: Stopped, Observed: Stopped})
	}
	return rows
}

// FailedToStart reports whether the row's node could not start its current container.
func (c Container) FailedToStart() bool {
	return c.PortTaken || c.Cause().Code == CauseCannotRun
}

// finishRow removes a row whose container has just exited, if it must not be restarted. It reports
// whether it did.
func (d *draft) finishRow(r Container, o Observe) bool {
	sv, _ := d.Service(r.Service)
	spec := sv.SpecOf(r)
	retries, limited := spec.Retries()
	switch {
	case o.Completed && spec.MayComplete() && (spec.RunOnce || !d.isServer(sv, r)):
		d.markUsed(d.RowVolumes(r), r.Node) // it may have exited before it was reported as running
		d.recordFinished(r, finishCompleted)
		d.addRowEvent("completed", &r, o.Code, o.Reason)
	case !spec.RunOnce:
		return false
	case r.Build != sv.Newest().Build: // a superseded migration must not run again
		d.addRowEvent("stopped", &r, o.Code, o.Reason)
	case r.Desired == Running && !r.FailedToStart() && limited && r.Failures >= retries:
		d.markUsed(d.RowVolumes(r), r.Node)
		d.recordFinished(r, finishFailed)
		d.addRowEvent("died", &r, o.Code, o.Reason)
	default:
		return false
	}

	d.removeRow(r)
	return true
}

// serverAfter is how long (ms) a container with a port must have been healthy to count as a server.
const serverAfter = 10 * 60 * 1000

// isServer reports whether a row is restarted although it has exited with code 0 by itself. A server
// does that on a signal that its node cannot see, such as systemd's at a shutdown. An update of a
// server that exits has failed, and must not replace it.
func (s *State) isServer(sv Service, row Container) bool {
	if slices.ContainsFunc(s.rows(sv.Name), func(other Container) bool {
		return other.Status && s.Stamp-other.Since >= serverAfter && sv.SpecOf(other).ExpectsConnections()
	}) {
		return true
	}
	turnedUnhealthy := row.Proven && !row.Status
	ranLong := s.Stamp-row.Began >= serverAfter
	if s.AtLevel() >= ProjectLevel && turnedUnhealthy && ranLong && sv.SpecOf(row).ExpectsConnections() {
		return true // it has closed its port some time before it exited
	}
	if row.Build != sv.Newest().Build || len(sv.Finished) > 0 || sv.BuildWasGood(row.Build) {
		return false
	}
	last, ok := sv.LastGood()
	return ok && (last.Spec.ExpectsConnections() || last.Spec.HealthType() == appspec.HealthCommand)
}

// finishResult is how a container has finished.
type finishResult int

const (
	finishCompleted finishResult = iota
	finishFailed
)

// recordFinished adds a row to its service's finished containers. It keeps only those of the row's
// build and of the newest one.
func (d *draft) recordFinished(r Container, result finishResult) {
	s, _ := d.editService(r.Service) // every row has a service
	s.Finished = append(filter(s.Finished, func(f FinishedContainer) bool {
		if f.Build == r.Build {
			return f.Number != r.Number
		}
		return f.Build == s.Newest().Build
	}), FinishedContainer{Build: r.Build, Number: r.Number, Generation: r.Generation, Created: r.Created, Node: r.Node,
		Failed: result == finishFailed, Reason: r.Reason, At: d.Stamp})
}
