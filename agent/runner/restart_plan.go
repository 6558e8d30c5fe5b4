package runner

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// A container of a Compose service starts again for the next generation of its row, as under Docker. The leader does
// not know: the node renames the container, and its record says which generation it now runs for.

const (
	// minFailedStarts is how many starts must fail before a container is replaced. That is enough if orch has killed
	// it, because the kill is then the likely cause, as of a stale PID file.
	minFailedStarts = 2
	// failedStartsLimit is how long the starts of any other container may fail. It may be waiting for its database.
	failedStartsLimit = 5 * time.Minute
	// uncheckedStartTime is how long a container must run for its start to succeed, if no health check shows that.
	uncheckedStartTime = time.Minute
)

// restartable is a container that its row may start again, and that is therefore stopped instead of removed.
type restartable struct {
	Container
	record containerRecord
}

// identityOf returns what a row's container depends on, and cannot change after its creation.
func (r *Runner) identityOf(v *fsm.State, row fsm.Container, hostIP string) string {
	sv, _ := v.Service(row.Service)
	isIsolated := v.IsIsolated(sv.Spec.Project) && !row.OnDefaultNetwork
	identity := fmt.Sprintf("service %d, build %d, address %s:%d, proxy %s, services %s, isolated %t",
		sv.Added, row.Build, hostIP, row.Port, r.cfg.Proxy, r.cfg.ServiceBlock, isIsolated)

	for _, volume := range v.RowVolumes(row) {
		identity += fmt.Sprintf(", volume %s %d", volume.Key, volume.Epoch)
	}
	return identity
}

// restartsSameContainer reports whether this node starts the containers of a service again.
func (r *Runner) restartsSameContainer(v *fsm.State, service string) bool {
	sv, _ := v.Service(service)
	return r.cfg.Restarter != nil && v.RestartsSameContainer(sv)
}

// findRestartable returns the container of a row that may start again, or nil.
func (r *Runner) findRestartable(k rowKey, snap passSnapshot) *restartable {
	if len(snap.present[k]) == 0 || !r.restartsSameContainer(snap.view, k.service) {
		return nil
	}

	next, runsAgain := nextRunOf(snap.view, k, snap.row(k), r.cfg.Node)
	if !runsAgain {
		return nil
	}

	newest := snap.present[k][0]
	for _, c := range snap.present[k] {
		if isNewer(versionOf(c), versionOf(newest)) {
			newest = c
		}
	}
	if newest.State == stateRemoving || newest.State == stateDead {
		return nil
	}

	record, _ := r.records.get(newest.ID)
	if record.Identity != r.identityOf(snap.view, next, r.cfg.HostIP) {
		return nil
	}
	return &restartable{newest, record}
}

// nextRunOf returns the row for which a replica is expected to run on a node, now or after its stop. row is nil if
// the node has none.
func nextRunOf(v *fsm.State, k rowKey, row *fsm.Container, node string) (next fsm.Container, runsAgain bool) {
	sv, _ := v.Service(k.service)
	if row != nil {
		restartsHere := (row.Recovering || row.CertificateChanged) && row.NextNode == node
		return *row, row.Desired != fsm.Stopped || v.IsBeingStopped(sv) || row.Paused || restartsHere
	}

	for _, c := range v.StoppedContainers(sv) {
		if c.Number == k.number && c.Node == node {
			return fsm.Container{Service: k.service, Number: c.Number, Port: c.Port, Build: c.Build}, true
		}
	}
	return fsm.Container{}, false
}

// sparing returns the action for a row that has a restartable container. Such a container stays among those to kill
// or stop until the end of its run has been handled.
func (a rowAction) sparing(in planInput) rowAction {
	same := in.restartable
	if same == nil || a.verb == verbNone {
		return a
	}

	isSame := func(c Container) bool { return c.ID == same.ID }
	wasSwept := slices.ContainsFunc(a.sweep, isSame)
	a.restartable = same
	a.sweep = slices.DeleteFunc(a.sweep, isSame)

	if !isAlive(same.Container) && same.record.Run.Ended {
		a.kill = slices.DeleteFunc(a.kill, isSame)
	} else if wasSwept {
		a.kill = append(a.kill, same.Container)
	}
	return a.dropIfIdle(in)
}

// afterRun returns the record with its latest run counted, for a start in the given boot.
func (record containerRecord) afterRun(boot string) containerRecord {
	run := record.Run
	if run.Boot != boot { // whatever it depends on is starting too
		record.Killed = false
	}

	if run.Succeeded || run.EndedWell || run.Boot != boot {
		record.FailedStarts = 0
		record.FailingSince = time.Time{}
		return record
	}

	if record.FailedStarts == 0 {
		record.FailingSince = run.Started
	}
	record.FailedStarts++
	return record
}

// replacementReason returns why a container must not start again, or "". record is a result of afterRun.
func (record containerRecord) replacementReason(boot string, now time.Time) string {
	if !record.Synced && record.Run.Boot != boot {
		return "the machine went down before it was written to disk"
	}
	if record.FailedStarts < minFailedStarts {
		return ""
	}

	if record.Killed {
		return fmt.Sprintf("%d starts failed after it was killed", record.FailedStarts)
	}
	if now.Sub(record.FailingSince) >= failedStartsLimit {
		return "its starts failed for " + appspec.FormatDuration(failedStartsLimit)
	}
	return ""
}

// hasStartedWell reports whether a run, which is for the row's current generation, has got past its start.
func hasStartedWell(run containerRun, c Container, row fsm.Container, spec appspec.Spec, now time.Time) bool {
	if hasHealthCheck(spec) && !run.Leaderless && row.UnpassedCheck() == "" {
		return row.WasHealthy
	}

	return row.WasHealthy && !hasExited(c) && now.Sub(run.Started) >= uncheckedStartTime
}

// hasHealthCheck is false for a spec that leaves the check to its image, which may have none.
func hasHealthCheck(spec appspec.Spec) bool {
	mayHaveNoCheck := spec.HealthType() == appspec.HealthImage && spec.Health.Fallback == ""
	return spec.HealthType() != appspec.HealthNone && !mayHaveNoCheck
}
