package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// errProbeUnavailable means that a health check could not be run, which says nothing about the
// container.
var errProbeUnavailable = errors.New("cannot run health check")

// ErrNoHealthCommand is what Config.Exec returns if it is given no command, which stands for the
// image's HEALTHCHECK, and the image has none.
var ErrNoHealthCommand = errors.New("no health command")

// The exit codes of a shell or container runtime that cannot execute or find a program.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// ExecResult is the result of a command that ran in a container.
type ExecResult struct {
	Code     int
	Output   string // the tail of its output
	TimedOut bool   // it timed out and was killed
}

// checkHealth runs the health check of a row's build once. It returns nil if the row is healthy and
// a *probe.Unhealthy if it is not. Any other error means that the result is unknown.
func (c *Control) checkHealth(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service) error {
	s := sv.SpecOf(row)
	n, _ := v.Node(row.Node)
	switch healthType := s.HealthType(); {
	case !checksOnOwner(s) && healthType != appspec.HealthNone:
	case isDown(n.Status) && row.Node != c.cfg.Node: // the node cannot report on the container, so try its port
		s.Health.Type, s.Health.Port = appspec.HealthTCP, 0
	case healthType == appspec.HealthNone:
		return nil
	case row.Node == c.cfg.Node && !s.ChecksByCommand():
	case row.Node == c.cfg.Node:
		return c.checkByCommand(ctx, v, row, sv)
	default:
		return c.probeFromOwner(ctx, row, sv)
	}

	return c.probeHealthPort(ctx, v, row, sv, s)
}

// checkByCommand runs the health command of a row on this node, or health.fallback if there is none to run.
func (c *Control) checkByCommand(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service) error {
	s := sv.SpecOf(row)
	commandErr := c.runHealthCommand(ctx, row, s)
	if !errors.Is(commandErr, ErrNoHealthCommand) && !isMissingProgram(commandErr) {
		return commandErr
	}

	if err := c.runFallback(ctx, v, row, sv, s); err != nil {
		return err
	}
	if isMissingProgram(commandErr) && v.AtLevel() >= fsm.SafeDefaultsLevel { // an older leader would see a failure
		return commandErr
	}
	return nil
}

func (c *Control) runFallback(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service,
	s appspec.Spec) error {
	s.Health.Type = cmp.Or(s.Health.Fallback, appspec.HealthNone)
	if s.Health.Type == appspec.HealthNone {
		return nil
	}

	err := c.probeHealthPort(ctx, v, row, sv, s)
	if unhealthy, ok := errors.AsType[*probe.Unhealthy](err); ok {
		unhealthy.Code, unhealthy.Reason = fsm.CauseFallback, "health.fallback: "+unhealthy.Reason
	}
	return err
}

func isMissingProgram(err error) bool { return probe.ResultOf(err).Code == health.CauseMissingProgram }

// ignoreMissingProgram is for callers that only need to know whether a container may serve.
func ignoreMissingProgram(err error) error {
	if isMissingProgram(err) {
		return nil
	}
	return err
}

// checksOnOwner reports whether only a container's own node can run its health check.
func checksOnOwner(s appspec.Spec) bool {
	return s.ChecksByCommand() || s.HealthPort() != s.ContainerPort
}

// runHealthCommand runs the health command of a row on this node. own is the spec of its build. It
// returns ErrNoHealthCommand, or a failure with health.CauseMissingProgram, if health.fallback applies.
func (c *Control) runHealthCommand(ctx context.Context, row fsm.Container, own appspec.Spec) error {
	timeout, name := c.probeTimeout(own), "health.command"
	if own.HealthType() == appspec.HealthImage {
		name = "the image's HEALTHCHECK"
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := c.cfg.Exec(ctx, row, own.Health.Command)
	switch {
	case errors.Is(err, ErrNoHealthCommand):
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	}

	err = result.failure(name, timeout)
	cannotRun := !result.TimedOut && (result.Code == exitNotExecutable || result.Code == exitNotFound)
	if unhealthy, ok := errors.AsType[*probe.Unhealthy](err); ok && cannotRun && own.Health.IgnoreAfter != 0 {
		unhealthy.Code = health.CauseMissingProgram
	}
	return unlessCanceled(ctx, err)
}

// unlessCanceled returns the result of a check that ran under ctx. A check that was canceled, for
// example because its orchd is stopping, says nothing about the container.
func unlessCanceled(ctx context.Context, result error) error {
	if result != nil && errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("%w: %w", errProbeUnavailable, ctx.Err())
	}
	return result
}

// failure returns a *probe.Unhealthy if the command, which messages call name, has failed.
func (result ExecResult) failure(name string, timeout time.Duration) error {
	reason := ""
	switch {
	case result.TimedOut:
		reason = name + " timed out after " + timeout.String()
	case result.Code != 0:
		reason = fmt.Sprintf("%s exited with code %d", name, result.Code)
	default:
		return nil
	}
	if output := lastLines(result.Output); output != "" {
		reason += ": " + output
	}

	return &probe.Unhealthy{Reason: reason, Code: health.CauseOfExit(result.Code, result.Output),
		Silent: result.TimedOut, Responded: !result.TimedOut}
}

// lastLines joins as many whole lines from the end of a command's output as fit into a reason.
func lastLines(output string) (tail string) {
	for _, line := range slices.Backward(strings.Split(output, "\n")) {
		longer := strings.Join(strings.Fields(line+" "+tail), " ")
		if tail != "" && len(longer) > fsm.MaxReason*3/4 {
			break
		}
		tail = longer
	}
	return fsm.ShortenReason(tail, 0)
}

// probeFromOwner asks a row's node to run its health check.
func (c *Control) probeFromOwner(ctx context.Context, row fsm.Container, sv fsm.Service) error {
	margin := opinionMargin
	if sv.SpecOf(row).ChecksByCommand() {
		margin = commandMargin
	}
	ctx, cancel := context.WithTimeout(ctx, c.probeTimeout(sv.SpecOf(row))+margin)
	defer cancel()
	err := c.peers.ProbeFrom(ctx, row.Node, row)
	if unhealthy, ok := errors.AsType[*probe.Unhealthy](err); ok {
		return &probe.Unhealthy{Reason: unhealthy.Reason, Code: unhealthy.Code, Silent: unhealthy.Silent,
			Refused: unhealthy.Refused, Responded: !unhealthy.Silent && !unhealthy.Refused}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	}
	return nil
}

// Probe runs the health check of a row on this node on behalf of the leader. It returns nil if the
// row is healthy and a *probe.Unhealthy if it is not. Any other error means that the result is unknown.
func (c *Control) Probe(ctx context.Context, row fsm.Container) error {
	v := c.views.View()
	sv, ok := v.Service(row.Service)
	if !ok {
		return fsm.ErrNoSuchService
	}
	return ignoreMissingDefaultPath(c.checkHealth(ctx, v, row, sv))
}

// ignoreMissingDefaultPath treats a 404 for the default health path as healthy.
func ignoreMissingDefaultPath(err error) error {
	if unhealthy := (*probe.Unhealthy)(nil); errors.As(err, &unhealthy) && unhealthy.DefaultPathMissing {
		return nil
	}
	return err
}

// Many servers log a connection that closes before its handshake, and MariaDB blocks the address after a
// hundred. So a TCP check that the user has not asked for connects only until it has passed.

// listeningCheck passes if a container's node sees a socket that listens on its declared port.
const listeningCheck Check = "listening"

// probeHealthPort runs the network health check s of a row. If a guessed check finds no socket, for whatever
// reason, a connection decides.
func (c *Control) probeHealthPort(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service,
	s appspec.Spec) error {
	isGuess := s.HealthType() == appspec.HealthTCP && marksOf(sv.RevisionOf(row)).GuessedCheck
	hasPassed := row.Status || row.WasHealthy
	if isGuess && hasPassed && c.isSeenListening(ctx, v, row, s) {
		return nil
	}
	return c.probePort(ctx, v, row, s, c.probeTimeout(s))
}

// isSeenListening is false for a row whose node is down, does not respond, or does not know listeningCheck.
func (c *Control) isSeenListening(ctx context.Context, v *fsm.State, row fsm.Container, s appspec.Spec) bool {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout+c.cfg.PeerDelay)
	defer cancel()

	if row.Node == c.cfg.Node {
		return c.checkListening(ctx, row, s) == nil
	}

	n, _ := v.Node(row.Node)
	if isDown(n.Status) || c.cfg.CheckFrom == nil {
		return false
	}
	return c.cfg.CheckFrom(ctx, row, listeningCheck) == nil
}

// checkListening runs listeningCheck for a row on this node.
func (c *Control) checkListening(ctx context.Context, row fsm.Container, s appspec.Spec) error {
	if c.cfg.ListensOnNetwork != nil && c.cfg.ListensOnNetwork(ctx, row, s.ContainerPort) {
		return nil
	}
	return &probe.Unhealthy{Reason: fmt.Sprintf("no socket is seen to listen on port %d", s.ContainerPort)}
}
