package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Check names a probe other than the health check, by its key in the spec.
type Check string

const (
	readinessCheck Check = "ready"
	rolloutCheck   Check = "rollout.check"
)

// These checks take health.timeout, within limits. A timeout says little about readiness, so the
// lower limits are generous.
const (
	minCheckTimeout        = 2 * time.Second
	minCommandCheckTimeout = 5 * time.Second
	maxCheckTimeout        = 30 * time.Second
)

// of returns the check's probe in a spec, or nil.
func (k Check) of(s appspec.Spec) *appspec.Probe {
	switch k {
	case readinessCheck, newReadinessCheck:
		return s.Ready
	case rolloutCheck:
		return s.Rollout.Check
	}
	return nil
}

func checkTimeout(s appspec.Spec, p *appspec.Probe) time.Duration {
	least := minCheckTimeout
	if len(p.Command) > 0 {
		least = minCommandCheckTimeout
	}
	return min(max(time.Duration(s.Health.Timeout), least), maxCheckTimeout)
}

// RunCheck runs a check of a row on this node on behalf of the leader. It returns nil if the check
// passes and a *probe.Unhealthy if it fails. Any other error means that the result is unknown.
func (c *Control) RunCheck(ctx context.Context, row fsm.Container, check Check) error {
	v := c.views.View()
	sv, ok := v.Service(row.Service)
	if !ok {
		return fsm.ErrNoSuchService
	}
	if check == loopbackCheck {
		return c.checkLoopback(ctx, row, sv.SpecOf(row))
	}
	if check == listeningCheck {
		return c.checkListening(ctx, row, sv.SpecOf(row))
	}
	if check == ConnectCheck {
		return c.prober.OpenPort(ctx, c.cfg.DialAddr(v, row))
	}
	if isNew := check == newHealthCheck || check == newReadinessCheck; isNew && sv.RevisionOf(row).Trial == nil {
		return fmt.Errorf("%w: service %s has no %q on this node yet", errProbeUnavailable, row.Service, check)
	}
	return c.runRowCheck(ctx, v, rowCheck{sv, row, check})
}

// rowCheck is one check of one row.
type rowCheck struct {
	service fsm.Service
	row     fsm.Container
	check   Check
}

func (c *Control) runRowCheck(ctx context.Context, v *fsm.State, r rowCheck) error {
	revision := r.service.RevisionOf(r.row)
	spec := revision.Spec
	switch {
	case r.check == newHealthCheck:
		return c.runHealthTrial(ctx, v, r.row, r.service)
	case r.check == rolloutCheck:
		spec = r.service.SpecOf(r.row)
	case r.check == readinessCheck && revision.AwaitsReadyTrial(): // even if the row has the new health check
		spec.Ready, spec.Health = revision.Trial.Ready, revision.Trial.Health
	}
	return c.runCheck(ctx, v, r.row, spec, r.check)
}

// runCheck runs a check of a row once. s is the spec of the row's build. Commands, and ports other
// than the published one, are left to the row's node.
func (c *Control) runCheck(ctx context.Context, v *fsm.State, row fsm.Container, s appspec.Spec, check Check) error {
	p := check.of(s)
	if p == nil {
		return fmt.Errorf("%w: service %s has no %q on this node yet", errProbeUnavailable, row.Service, check)
	}

	timeout, port := checkTimeout(s, p), cmp.Or(p.Port, s.HealthPort())
	if row.Node != c.cfg.Node && (len(p.Command) > 0 || port != s.ContainerPort) {
		ctx, cancel := context.WithTimeout(ctx, timeout+commandMargin)
		defer cancel()
		return c.cfg.CheckFrom(ctx, row, check)
	}

	if len(p.Command) > 0 {
		return c.runCheckCommand(ctx, row, check, p.Command, timeout)
	}

	s.Health = appspec.Health{Type: appspec.HealthHTTP, Path: p.Path, Host: s.Health.Host, Port: port}
	if p.Path == "" {
		s.Health.Type = appspec.HealthTCP
	}

	return c.probePort(ctx, v, row, s, timeout)
}

func (c *Control) runCheckCommand(ctx context.Context, row fsm.Container, check Check, command []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := c.cfg.Exec(ctx, row, command)
	if err != nil {
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	}
	return unlessCanceled(ctx, result.failure(string(check)+".command", timeout))
}

// probePort runs the network health check of s. Only the declared port is published, so for any
// other port the row must be on this node.
func (c *Control) probePort(ctx context.Context, v *fsm.State, row fsm.Container, s appspec.Spec, timeout time.Duration) error {
	if s.HealthPort() == s.ContainerPort {
		return c.probeAddr(ctx, v, row, c.cfg.DialAddr(v, row), s, timeout)
	}
	host, _, err := net.SplitHostPort(row.LocalAddr)
	if err != nil {
		return &probe.Unhealthy{Reason: fmt.Sprintf("its node cannot reach port %d, as with rootless Docker: "+
			"check container_port or use a command", s.HealthPort())}
	}
	s.Health.Type, s.Protocol = s.HealthType(), "" // protocol describes only the declared port
	return c.probeAddr(ctx, v, row, net.JoinHostPort(host, strconv.Itoa(s.HealthPort())), s, timeout)
}

// probeAddr probes a row at addr, and hides the secrets of its service in the result.
func (c *Control) probeAddr(ctx context.Context, v *fsm.State, row fsm.Container, addr string, s appspec.Spec, timeout time.Duration) error {
	err := c.prober.Check(ctx, addr, s, timeout)
	if unhealthy, ok := errors.AsType[*probe.Unhealthy](err); ok && unhealthy.QuotesResponse {
		sv, _ := v.Service(row.Service)
		unhealthy.Reason = strings.Join(strings.Fields(sv.RedactSecrets(unhealthy.Reason, c.cfg.Unseal)), " ")
	}
	return unlessCanceled(ctx, err)
}

// isCheckFailure reports whether a check ran and failed, and whether that was a timeout.
func isCheckFailure(err error) (failed, timedOut bool) {
	var unhealthy *probe.Unhealthy
	failed = errors.As(err, &unhealthy)
	return failed, failed && unhealthy.Silent
}
