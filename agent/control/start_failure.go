package control

import (
	"fmt"
	"strings"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// This file explains why a new container has not passed its health check.

// A start deadline of minutes would hide a failing check for that long, so the failure becomes the
// row's reason after slowStartAfter.
const slowStartAfter = 30 * time.Second

// showStartFailure records why a starting row fails its check, once that is worth showing.
func (rp *repairPlanner) showStartFailure(row fsm.Container, sv fsm.Service, o health.History) {
	shown := row.Cause().Code
	if code := lastingStartFailure(o); code != "" && rp.v.AtLevel() >= fsm.DeploymentLevel { // which stores codes
		if code != shown {
			rp.takeOutOfRotation(row, code, startFailureReason(row, sv.SpecOf(row), o))
		}
		return
	}

	isSlow := health.StartTimeout(sv, row) > crashLoopLimit && rp.now-row.Since >= slowStartAfter.Milliseconds()
	isExplained := shown == fsm.CauseSlowStart || shown == fsm.CauseHostRejected || shown == fsm.CauseHTTPSRedirect
	if (isSlow && !isExplained) || shown == fsm.CauseLoopback {
		rp.takeOutOfRotation(row, fsm.CauseSlowStart, "not healthy yet: "+startFailureReason(row, sv.SpecOf(row), o))
	}
}

// lastingStartFailure returns the code of a failure that waiting is unlikely to fix, or "".
func lastingStartFailure(o health.History) fsm.CauseCode {
	switch {
	case o.OnLoopback:
		return fsm.CauseLoopback
	case o.Code == fsm.CauseHostRejected, o.Code == fsm.CauseHTTPSRedirect:
		return o.Code
	}
	return ""
}

// startFailureReason describes the health check, its result, and the spec key that may be wrong.
func startFailureReason(row fsm.Container, s appspec.Spec, o health.History) string {
	switch {
	case o.OnLoopback:
		return loopbackReason(s)
	case o.Code == health.CauseUnreachable:
		return fsm.WithExposedPort(o.Reason+"; does it listen there, on 0.0.0.0?", row)
	case o.Code == fsm.CauseHTTPSRedirect:
		return o.Reason + ", a redirect to HTTPS; exempt health.path from that redirect, because checks use plain HTTP"
	case o.Code == health.CauseRateLimited:
		return o.Reason + "; exempt health.path from the application's rate limit"
	}

	check := "TCP connection"
	switch s.HealthType() {
	case appspec.HealthCommand, appspec.HealthImage:
		return o.Reason
	case appspec.HealthGRPC:
		check = "gRPC health check"
	case appspec.HealthHTTP:
		check = "GET " + probe.WithoutQuery(s.Health.Path)
		if o.Code == fsm.CauseHostRejected {
			return o.Reason + "; set health.host to a name that the application accepts"
		}
		if o.Responded() {
			return o.Reason + "; is health.path correct?"
		}
	}

	if o.Responded() {
		return o.Reason
	}
	if s.HealthPort() != s.ContainerPort {
		return fmt.Sprintf("%s: %s; does it listen on health.port %d?", check, o.Reason, s.HealthPort())
	}

	reason := fmt.Sprintf("%s: %s; does it listen on container_port %d?", check, o.Reason, s.ContainerPort)
	if s.Protocol == appspec.HTTP2 {
		reason = strings.TrimSuffix(reason, "?") + ", and serve HTTP/2 there without TLS?"
	}

	return fsm.WithExposedPort(reason, row)
}

// startTimeoutReason is the reason for restarting a container that has never been healthy.
func startTimeoutReason(row fsm.Container, sv fsm.Service, o health.History) string {
	reason := "not healthy within " + appspec.FormatDuration(health.StartTimeout(sv, row)) + " of starting"
	if lastingStartFailure(o) == "" && o.Code != health.CauseRateLimited {
		reason += " (raise health.start_timeout if it needs longer)"
	}
	return reason + ": " + startFailureReason(row, sv.SpecOf(row), o)
}
