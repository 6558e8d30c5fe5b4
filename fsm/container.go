package fsm

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"orch/fsm/appspec"
)

// Container is a row of the table. Its key is Service and Number.
type Container struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	Node       string `json:"node"`
	Port       int    `json:"port"`
	// Status is true while the container is in rotation: it passes its health check, or serves because no
	// other does. See Health for its state.
	Status bool `json:"status"`
	// Desired is running, draining or stopped. The leader sets it.
	Desired Phase `json:"desired"`
	// Observed is pending, starting, running or stopped. The container's node sets it.
	Observed Phase `json:"observed"`
	// LocalAddr is the container's host:port on its node's bridge, or empty if only the published
	// port is reachable.
	LocalAddr string `json:"local_addr,omitempty"`
	// Build is the build of this generation; see Revision.
	Build uint64 `json:"build"`
	// Began is the time (ms) at which the row got its current build or node. Proven is true if it
	// has been healthy since then.
	Began  int64 `json:"began"`
	Proven bool  `json:"proven,omitempty"`
	// NextNode is where the row restarts after it has drained and stopped. If it is empty, the row
	// is removed.
	NextNode string `json:"next_node,omitempty"`
	// Paused is true on a row whose container stops for the move of a volume or the reboot of its
	// node. The row stays, and starts again afterwards.
	Paused bool `json:"paused,omitempty" level:"11"`
	// PausedEarly is true if PauseWorker has paused the row, ahead of the other users of its volume.
	PausedEarly bool `json:"paused_early,omitempty" level:"22"`
	// StandIn is true for a temporary row that serves while others are replaced. It is removed
	// first.
	StandIn bool      `json:"stand_in,omitempty"`
	Image   string    `json:"image"`
	ImageID string    `json:"image_id,omitempty"` // the image to run, if the node has it
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	// PortTaken is true if the node found the port in use by another process.
	PortTaken bool `json:"port_taken,omitempty"`
	// Failures counts the relaunches since it was last healthy for StableFor.
	Failures int `json:"failures,omitempty"`
	// RetryAt is the earliest time (ms) of the next relaunch, or 0.
	RetryAt int64 `json:"retry_at,omitempty"`
	// Since is the time (ms) of the last Status change, or of the start of the generation or its
	// container.
	Since int64 `json:"since"`
	// Silent is the time (ms) since which its container has been running but unresponsive; 0 while
	// it responds.
	Silent int64 `json:"silent,omitempty" level:"3"`
	// DrainDeadline is the latest time (ms) at which draining ends.
	DrainDeadline int64 `json:"drain_deadline,omitempty"`
	// Created is the index that placed the row, and Index the last one that modified it.
	Created uint64 `json:"created"`
	Index   uint64 `json:"index"`

	// NextPort is the port on which the row restarts on NextNode, or 0 if it keeps its port.
	NextPort int `json:"next_port,omitempty" level:"13"`

	// Ready is true while this generation passes the service's readiness check; see Service.IsReady.
	Ready bool `json:"ready,omitempty" level:"14"`
	// UnreadyReason says why the readiness check failed. It is empty until the first result.
	UnreadyReason string `json:"unready_reason,omitempty" level:"14"`
	// Checked is true while this generation passes the service's rollout.check.
	Checked bool `json:"checked,omitempty" level:"14"`
	// CheckedUntil is the time (ms) at which Checked was last cleared.
	CheckedUntil int64 `json:"checked_until,omitempty" level:"14"`

	// OnDefaultNetwork is true if this generation began before its project was isolated or adopted.
	OnDefaultNetwork bool `json:"on_default_network,omitempty" level:"18"`
	// WasHealthy is true once this generation has passed its health check.
	WasHealthy bool `json:"was_healthy,omitempty" level:"18"`
	// Restarts is reset when the row is replaced as planned, as in a rolling update.
	Restarts Restarts `json:"restarts,omitzero" level:"18"`
	// Retries counts the restarts that on-failure:N limits. It is reset with Restarts.
	Retries int `json:"retries,omitempty" level:"23"`

	// PassedChecksOf is the last revision whose changed health check the row has passed; see CheckTrial.
	// TrialFailure is how this generation first failed a check that is on trial.
	PassedChecksOf uint64 `json:"passed_checks_of,omitempty" level:"19"`
	TrialFailure   string `json:"trial_failure,omitempty" level:"19"`

	// FailingOn is the node that has reported that this generation fails its requests; see ReportFailing.
	FailingOn string `json:"failing_on,omitempty" level:"21"`
	// UnhealthySince is the time (ms) since which this generation fails its health check although it answers,
	// or 0. Status then only means that it is in rotation; see MarkUnhealthy.
	UnhealthySince int64 `json:"unhealthy_since,omitempty" level:"21"`
	// Recovering is true from RestartUnhealthy until the next generation passes its health check or ends.
	// Any other restart of an unhealthy row sets it too, and it outlasts a pause.
	Recovering bool `json:"recovering,omitempty" level:"21"`

	// StopSkipped is true if its service has gone on without waiting for it to stop; see SkipStop.
	StopSkipped bool `json:"stop_skipped,omitempty" level:"22"`

	// ImageData is a VOLUME of the image that no volume stores, and to which the row has written on its node.
	ImageData string `json:"image_data,omitempty" level:"23"`
	// CertificateChanged is true if this generation must restart to load a certificate; see ReportCertificateChange.
	CertificateChanged bool `json:"certificate_changed,omitempty" level:"23"`
}

// Phase is a container's lifecycle phase. Within a generation, phases only move forward; a relaunch
// starts a new generation.
type Phase string

// The phases, in order.
const (
	Pending  Phase = "pending"
	Starting Phase = "starting"
	Running  Phase = "running"
	Draining Phase = "draining"
	Stopped  Phase = "stopped"
)

// rank returns the position of a phase, or -1 if it is unknown.
func (p Phase) rank() int {
	switch p {
	case Pending:
		return 0
	case Starting:
		return 1
	case Running:
		return 2
	case Draining:
		return 3
	case Stopped:
		return 4
	}
	return -1
}

// Restarts counts the relaunches of a row after a crash or a failed health check.
type Restarts struct {
	Count  int    `json:"count"`
	At     int64  `json:"at"`               // of the latest, ms
	Reason string `json:"reason,omitempty"` // of the latest
	// Series counts the latest restarts that each came within CrashLoopGap of the one before.
	Series int `json:"series,omitempty"`
	// Clean is true if the latest followed a clean exit, which ends a series.
	Clean bool `json:"clean,omitempty" level:"21"`
}

// CrashLoopGap (ms) is the longest time between two restarts of one crash loop.
const CrashLoopGap = 5 * 60_000

func findContainer(s []Container, service string, number int) (int, bool) {
	return sort.Find(len(s), func(i int) int {
		return cmp.Or(cmp.Compare(service, s[i].Service), cmp.Compare(number, s[i].Number))
	})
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

// Phase summarizes a row's desired and observed phases. It is Draining from when the leader wants
// the row stopped until it has stopped, and otherwise the observed phase.
func (c Container) Phase() Phase {
	if c.Desired != Running && c.Observed != Stopped {
		return Draining
	}
	return c.Observed
}

// Row identifies this version of c, for a command that is based on it.
func (c Container) Row() Row {
	return Row{Service: c.Service, Number: c.Number, Generation: c.Generation, Seen: c.Index}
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

// maxExpectedFailures is how often a new container may fail before that counts as a crash loop. An
// application often exits once or twice while its database is starting.
const maxExpectedFailures = 2

// ExpectsContainer reports whether a service has no container that serves, but one is on its way as
// planned: after a stop-first replacement, a pause for one of its volumes, a start or a wake-up. It
// is false before the service has first served, in a crash loop, and while its node is down.
func (s *State) ExpectsContainer(sv Service) bool {
	if sv.Removing || sv.Stopped || sv.Spec.RunOnce {
		return sv.Asleep && !sv.Removing
	}

	expected, placed := false, false
	for _, row := range s.rows(sv.Name) {
		if s.InRotation(row) && sv.IsReady(row) {
			return false
		}
		// The others are unready for a reason that a new container would share, such as a lost database.
		if s.InRotation(row) && !s.ExpectsRow(sv, row) && !sv.Spec.HasScope(appspec.ScopeReplica) {
			return false
		}

		expected = expected || s.ExpectsRow(sv, row)
		placed = placed || row.Desired == Running || row.NextNode != "" || row.Paused
	}

	if sv.HasDownContainer() {
		return expected
	}
	if s.isWaking(sv) {
		return true
	}
	if placed || sv.Completed() || !sv.wasGoodAt(s.Stamp) {
		return expected
	}
	if len(sv.LastNodes) == 0 {
		return s.IsPreview(sv.Spec.Project) || s.rolloutAwaitsVolumes(sv)
	}

	return slices.ContainsFunc(sv.LastNodes, s.nodeUp)
}

// rolloutAwaitsVolumes reports whether a service without rows is about to get one where its volumes are.
// A stop-first update removes the row if, once it has stopped, the newest revision has a volume that is
// frozen or on another node.
func (s *State) rolloutAwaitsVolumes(sv Service) bool {
	records := s.VolumesOf(sv.Spec, 0)
	isLost := func(r VolumeRecord) bool { return r.Missing || (!s.nodeUp(r.Node) && !s.Claimable(r)) }
	return sv.Newest().Outcome == Rolling && len(records) > 0 && !slices.ContainsFunc(records, isLost)
}

// ExpectsRow is ExpectsContainer for one row, whether or not the others serve.
func (s *State) ExpectsRow(sv Service, row Container) bool {
	if sv.Removing || sv.Stopped || !s.nodeUp(row.Node) {
		return false
	}
	if n, _ := s.Node(row.Node); row.Paused && n.Rebooting {
		return false
	}
	if row.Desired != Running {
		return (row.Paused || row.NextNode != "") && (row.Proven || sv.wasGoodAt(s.Stamp))
	}

	isRecovering := row.Recovering && !row.isMarkedUnhealthy() && row.Observed != Stopped
	if isRecovering && s.Stamp-row.Since < time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds() {
		return true
	}

	restarted := row.Proven && row.Generation > 1
	replaced := restarted || sv.wasGoodAt(row.Began)
	if !replaced || sv.IsReady(row) {
		return false
	}

	// A new build that fails is rolled back, so a container is on its way in either case.
	if newest := sv.Newest(); !row.Proven && newest.Outcome == Rolling && (row.Build != newest.Build || !sv.BuildWasGood(row.Build)) {
		return true
	}

	switch {
	case s.Stamp-row.Began >= time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds():
		return false
	case !row.Proven:
		return row.Failures <= maxExpectedFailures
	case row.Failures > 0 && (row.Restarts.Count == 0 || row.Restarts.At >= row.Began): // it has crashed since
		return false
	case row.Status: // it has yet to pass its readiness check, unless it has done so before
		return !slices.ContainsFunc(s.Events, func(e Event) bool {
			return e.At >= row.Began && e.Kind == "unready" && e.Service == row.Service && e.Number == row.Number
		})
	}

	return !row.WasHealthy && row.Silent == 0 && row.Observed != Stopped // it has resumed after a pause
}

// wasGoodAt reports whether a revision had been rolled out by the given time (ms).
func (sv Service) wasGoodAt(at int64) bool {
	return slices.ContainsFunc(sv.Revisions, func(r Revision) bool { return r.Outcome == Good && r.Ended <= at })
}
