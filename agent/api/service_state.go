package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ServiceStatus is a service as `status` shows it.
type ServiceStatus struct {
	Name string `json:"name"`
	// Hosts are the host names that it serves; absent if it serves any host.
	Hosts []string `json:"hosts,omitempty"`
	// Private is set if the service is reachable only by service discovery or on its public port.
	Private          bool   `json:"inside,omitempty"`
	Desired          int    `json:"desired"`
	Healthy          int    `json:"healthy"`
	Min              int    `json:"min"`
	Max              int    `json:"max"`
	Turn             uint64 `json:"turn"`
	RequestsInWindow uint64 `json:"requests_in_window"`
	ScaleReason      string `json:"scale_reason"`
	// Scaling explains Desired in one sentence. It is absent for a fixed count.
	Scaling string `json:"scaling,omitempty"`
	// Degraded counts responsive containers on dead nodes. They are not included in Healthy.
	Degraded int `json:"degraded,omitempty"`
	// UnpassedCheck is set while containers serve that have not passed their health check.
	UnpassedCheck *UnpassedCheck `json:"unpassed_check,omitempty"`
	// Completed is set if its containers have exited with code 0. Desired does not count them.
	Completed bool `json:"completed,omitempty"`
	// Rollout is the latest rollout, if it is in progress or has failed.
	Rollout *Rollout `json:"rollout,omitempty"`

	// Ports are the TCP ports on which every node accepts connections for it.
	Ports []appspec.PublishedPort `json:"ports,omitempty"`

	Project string `json:"project"`
	State   State  `json:"state"`
	Cause   string `json:"cause"` // what is wrong, or what an updating service waits for
	Image   string `json:"image"`
	// Ready counts the healthy containers that also pass the readiness check, if there is one.
	Ready   int       `json:"ready"`
	Created time.Time `json:"created,omitzero"`
	// Routes are the path prefixes that it serves.
	Routes []string `json:"routes,omitempty"`
	// ContainerPort is the port on which other services reach it; absent if it may not listen at all.
	ContainerPort int `json:"container_port,omitempty"`
	// Preview is set if its project is a preview, whose problems are not the cluster's.
	Preview bool `json:"preview,omitempty"`
	// Worker is set if it has never listened, and so never has more containers than replicas.
	Worker bool `json:"worker,omitempty"`
	// Blocked says which dependency it waits for, if the user has to act.
	Blocked string `json:"blocked,omitempty"`
	// Stuck says why its newest revision cannot run unless a user acts or a node returns.
	Stuck string `json:"stuck,omitempty"`
	// Planned is set while it lacks containers because of a change that has neither failed nor is overdue.
	Planned PlannedChange `json:"planned,omitempty"`
	// Failing and Slow are set while its requests are. Neither affects State or Status.Impaired.
	Failing *RequestAlert `json:"failing,omitempty"`
	Slow    *RequestAlert `json:"slow,omitempty"`
}

// Rollout is the status of the most recently requested revision.
type Rollout struct {
	Revision uint64      `json:"revision"`
	Outcome  fsm.Outcome `json:"outcome"` // rolling or failed
	Reason   string      `json:"reason"`
	Runs     uint64      `json:"runs"` // the service's current revision
}

// PlannedChange says why a service lacks healthy containers although nothing is wrong.
type PlannedChange string

// The values of ServiceStatus.Planned.
const (
	PlannedRollback PlannedChange = "rollback" // its project is being rolled back with its data
	PlannedUpdate   PlannedChange = "update"   // a container has stopped before its replacement is healthy
	PlannedVolume   PlannedChange = "volume"   // one of its volumes is being moved, copied or restored
	PlannedStart    PlannedChange = "start"    // a container is starting, also after a pause for a volume
	PlannedRun      PlannedChange = "run"      // it runs once, and so is never healthy
)

// RequestAlert says that a service is failing or slow.
type RequestAlert struct {
	// Count of the Requests of the last two minutes failed, were given up, or took longer than alert.p95.
	Count    uint64 `json:"count"`
	Requests uint64 `json:"requests"`
	// Since is when it began.
	Since time.Time `json:"since"`
	// Reason has the share, and Advice the deployment before it and the next command. If clients give up, they
	// also have the possible causes and what to write. Neither has a path.
	Reason string `json:"reason"`
	Advice string `json:"advice"`
}

// State summarizes a service or a container in one word.
type State string

// The states of both services and containers.
const (
	StateHealthy   State = "healthy"
	StateCrashing  State = "crashing"  // restarted after a crash or a failed health check, and not stable yet
	StateUnhealthy State = "unhealthy" // fails a check or requests; for a service, also a container on a dead node
	StateUnplaced  State = "unplaced"  // no node can take a container
	StateStopped   State = "stopped"
	StateCompleted State = "completed"
	StateFailed    State = "failed" // a container or a before command has failed, and is not retried
)

// The states that only services have.
const (
	StateUpdating State = "updating" // starting, scaling or rolling out, and nothing has failed
	StateRemoving State = "removing"
	StateSleeping State = "sleeping" // its preview sleeps
)

// The states that only containers have.
const (
	StatePending  State = "pending"
	StateStarting State = "starting"
	StateRunning  State = "running" // it runs once, and so has no health check
	StateStopping State = "stopping"
	StateDegraded State = "degraded" // it responds, but its node is dead
	StateUnknown  State = "unknown"  // its node is dead
)

// Services converts a state to the services shown by `status`. now is a timestamp in ms.
func Services(v *fsm.State, now int64) []ServiceStatus {
	out := make([]ServiceStatus, 0, len(v.Services))
	for _, s := range v.Services {
		window := time.Duration(s.Spec.Scale.Window).Milliseconds()
		rotation := slices.DeleteFunc(v.Rotation(s.Name), isNotHealthy)
		ready := slices.DeleteFunc(v.ReadyRows(s), isNotHealthy)
		serving := len(rotation)
		healthy := len(slices.DeleteFunc(rotation, v.Degraded))
		out = append(out, ServiceStatus{
			Name: s.Name, Hosts: s.Spec.Hosts, Private: !s.Spec.Public(), Desired: s.Decision.Desired, Healthy: healthy, Degraded: serving - healthy, Min: s.Spec.Scale.Min, Max: s.Spec.Scale.Max,
			Turn: s.Turn, RequestsInWindow: s.Requests(now, window), ScaleReason: s.Decision.Reason, Rollout: rolloutOf(s),
			Ports: v.PublishedPorts(s), Project: s.Spec.Project, Preview: v.IsPreview(s.Spec.Project), Image: s.Spec.Image, Created: TimeOf(s.Added),
			Ready: len(slices.DeleteFunc(ready, v.Degraded)), Routes: s.Spec.Routes, ContainerPort: knownPort(s.Spec),
			Worker: s.IsWorker(), UnpassedCheck: unpassedCheckOf(v, s),
		}.withLifecycle(v, s).withState(v, s, now))
	}
	return out
}

// rolloutOf returns the rollout of the newest revision. If that is an automatic rollback, it
// returns the failed rollout instead.
func rolloutOf(s fsm.Service) *Rollout {
	n := len(s.Revisions)
	if n == 0 || s.Stopped {
		return nil
	}
	r, runs := s.Revisions[n-1], s.Revisions[n-1].Number
	if n > 1 && r.From != 0 && s.Revisions[n-2].Outcome == fsm.Failed {
		r = s.Revisions[n-2]
	}
	if r.Outcome != fsm.Rolling && r.Outcome != fsm.Failed {
		return nil
	}
	return &Rollout{r.Number, r.Outcome, DisplayRowReason(r.Reason), runs}
}

// withState adds the state and its cause. Only the scheduler knows whether it is StateUnplaced.
func (s ServiceStatus) withState(v *fsm.State, sv fsm.Service, now int64) ServiceStatus {
	s.State, s.Cause = serviceState(v, sv, s, now)
	return s
}

func serviceState(v *fsm.State, sv fsm.Service, s ServiceStatus, now int64) (_ State, cause string) {
	switch f, failed := sv.FailedRun(); {
	case sv.Removing:
		return StateRemoving, ""
	case sv.Asleep:
		return StateSleeping, ""
	case sv.Stopped:
		return StateStopped, ""
	case failed:
		return StateFailed, DisplayRowReason(f.Reason)
	case s.Completed:
		return StateCompleted, ""
	}

	rows, newest := v.Rows(sv.Name), sv.Newest()
	find := func(states ...State) int {
		return slices.IndexFunc(rows, func(c fsm.Container) bool { return slices.Contains(states, ContainerState(v, sv, c, now)) })
	}

	causeOf := func(i int) string {
		r := rowOf(v, rows[i], now)
		return fmt.Sprintf("%s/%d: %s", sv.Name, r.Number, cmp.Or(r.Reason, string(r.State)))
	}

	if i := find(StateCrashing); i >= 0 {
		return StateCrashing, causeOf(i)
	}
	if i := find(StateUnhealthy, StateDegraded, StateUnknown); i >= 0 && (s.Healthy < s.Desired || rows[i].Silent != 0) {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, stopsAsUnhealthy); i >= 0 && s.Healthy < s.Desired {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, fsm.Container.IsFailing); i >= 0 {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, func(c fsm.Container) bool { return c.UnreadyReason != "" }); i >= 0 && s.Ready == 0 && s.Healthy > 0 {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, hasNeverPassed); i >= 0 {
		return StateUnhealthy, causeOf(i)
	}

	switch wait, blocked := v.DependencyWait(sv); {
	case blocked, wait != "" && newest.Outcome != fsm.Failed:
		return StateUpdating, wait
	case newest.Outcome == fsm.Failed && len(rows) == 0:
		return StateFailed, DisplayRowReason(newest.Reason)
	case newest.Outcome == fsm.Failed && s.Healthy < s.Desired:
		return StateUnhealthy, DisplayRowReason(newest.Reason)
	case s.UnpassedCheck != nil:
		return StateUpdating, s.UnpassedCheck.Describe(sv.Name)
	case newest.Outcome == fsm.Rolling || s.Healthy < s.Desired || len(rows) == 0:
		return StateUpdating, ""
	}

	return StateHealthy, ""
}

// knownPort returns 0 if the spec only has the default port, and neither a check nor a route uses it.
func knownPort(s appspec.Spec) int {
	unused := !s.Public() && (s.HealthType() == appspec.HealthNone || s.ChecksByCommand())
	if unused && s.ContainerPort == defaultContainerPort {
		return 0
	}
	return s.ContainerPort
}

var defaultContainerPort = appspec.Spec{}.WithDefaults().ContainerPort

// TimeOf converts a timestamp (ms) of the state, in which 0 means never.
func TimeOf(stamp int64) time.Time {
	if stamp == 0 {
		return time.Time{}
	}
	return time.UnixMilli(stamp).UTC()
}

func isNotHealthy(c fsm.Container) bool { return !c.IsHealthy() }

// withLifecycle adjusts the status of a service that has finished containers or waits for a
// dependency.
func (s ServiceStatus) withLifecycle(v *fsm.State, sv fsm.Service) ServiceStatus {
	s.Desired, s.Completed = max(0, s.Desired-len(sv.FinishedContainers())), sv.Completed() && s.Healthy == 0
	if sv.Asleep {
		s.Desired = 0
	}
	if wait, blocked := v.DependencyWait(sv); blocked {
		s.Blocked = wait
	}
	s.ScaleReason = cmp.Or(LifecycleReason(v, sv), s.ScaleReason)
	return s
}

// LifecycleReason explains the number of containers of a service that runs once, has completed or
// waits for a dependency. It returns "" for all others.
func LifecycleReason(v *fsm.State, sv fsm.Service) string {
	wait, _ := v.DependencyWait(sv)
	switch f, failed := sv.FailedRun(); {
	case sv.Asleep:
		return sleepingReason
	case sv.Removing || sv.Stopped:
		return ""
	case failed:
		return "failed: " + DisplayRowReason(f.Reason)
	case sv.Completed() && len(v.Rotation(sv.Name)) == 0:
		return "completed"
	case wait == "" && sv.Spec.RunOnce:
		return "runs once"
	}
	return wait
}

// ServiceDownImpairment is the Impairment.What of a service that should run and has no healthy container.
const ServiceDownImpairment = "service down"

// DescribeFailure says where and how a container has failed that is not retried.
func DescribeFailure(service string, f fsm.FinishedContainer) string {
	return fmt.Sprintf("%s/%d failed on %s: %s", service, f.Number, f.Node, DisplayRowReason(f.Reason))
}

// LifecycleImpairments reports the services that stay as they are until the user acts: those whose
// run has failed, and those that wait for a dependency in vain.
func LifecycleImpairments(v *fsm.State) (out []Impairment) {
	for _, sv := range v.Services {
		if f, failed := sv.FailedRun(); failed && !sv.Removing && !sv.Stopped {
			out = append(out, Impairment{What: "service", Subject: sv.Name, Since: time.UnixMilli(f.At),
				Reason:  DescribeFailure(sv.Name, f),
				Meaning: "it is not retried; " + rerunAdvice(sv.Name)})
		}
		if wait, blocked := v.DependencyWait(sv); blocked {
			out = append(out, Impairment{What: "dependency", Subject: sv.Name, Reason: sv.Name + " is " + wait,
				Meaning: fmt.Sprintf("revision %d starts as soon as the condition is met; containers of earlier revisions keep running",
					sv.Newest().Number)})
		}
	}
	return out
}

// ReadinessImpairments reports the services that have healthy containers but no ready one.
func ReadinessImpairments(v *fsm.State) (out []Impairment) {
	for _, sv := range v.Services {
		healthy := v.Rotation(sv.Name)
		i := slices.IndexFunc(healthy, func(c fsm.Container) bool { return c.UnreadyReason != "" })
		if i < 0 || slices.ContainsFunc(healthy, sv.IsReady) {
			continue
		}
		out = append(out, Impairment{What: "service", Subject: sv.Name + "/ready",
			Reason:  fmt.Sprintf("no container of %s is ready; %[1]s/%d: %s", sv.Name, healthy[i].Number, healthy[i].UnreadyReason),
			Meaning: fmt.Sprintf("it gets no traffic until one passes its readiness check; see 'orchctl logs %s'", sv.Name)})
	}
	return out
}
