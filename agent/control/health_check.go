package control

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"orch/fsm"
)

// errProbeUnavailable is no verdict: the container could not be asked, which is no fault of its own.
var errProbeUnavailable = errors.New("it could not be asked")

// Ended is how a command in a container came to its end.
type Ended struct {
	Code   int
	Output string // the end of it
	Late   bool   // it was killed, for its time was over
}

// checkHealth asks a row once whether it is healthy, in the way that its build says: nil is, an
// *Unhealthy is not, and any other error says nothing of it.
func (c *Control) checkHealth(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service) error {
	s := sv.SpecOf(row)
	n, _ := v.Node(row.Node)
	switch how := s.HealthType(); {
	case how != fsm.AskCommand && how != fsm.AskNothing:
	case isDown(n.Status): // and can not say whether it runs; its port may
		s.Health.Type = fsm.AskTCP
	case how == fsm.AskNothing:
		return nil
	case row.Node == c.cfg.Node:
		return c.runHealthCommand(ctx, row, s.Health.Command, c.probeTimeout(sv.Spec))
	default:
		return c.probeFromOwner(ctx, row, sv)
	}
	return c.prober.probe(ctx, c.cfg.DialAddr(v, row), s, c.probeTimeout(sv.Spec))
}

// runHealthCommand runs the health command of a row of this node.
func (c *Control) runHealthCommand(ctx context.Context, row fsm.Container, command []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	end, err := c.cfg.Exec(ctx, row, command)
	why := ""
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	case end.Late:
		why = "health.command has not ended within " + timeout.String()
	case end.Code != 0:
		why = fmt.Sprintf("health.command ended with %d", end.Code)
	default:
		return nil
	}
	if output := strings.Join(strings.Fields(end.Output), " "); output != "" {
		why += ": " + fsm.Brief(output, fsm.MaxReason/2)
	}
	return &Unhealthy{Reason: why, Silent: end.Late, responded: !end.Late}
}

// probeFromOwner has the node of a row ask it.
func (c *Control) probeFromOwner(ctx context.Context, row fsm.Container, sv fsm.Service) error {
	margin := opinionMargin
	if sv.SpecOf(row).HealthType() == fsm.AskCommand {
		margin = commandMargin
	}
	ctx, cancel := context.WithTimeout(ctx, c.probeTimeout(sv.Spec)+margin)
	defer cancel()
	err := c.peers.ProbeFrom(ctx, row.Node, row)
	var unhealthy *Unhealthy
	if errors.As(err, &unhealthy) {
		return &Unhealthy{Reason: unhealthy.Reason, Silent: unhealthy.Silent, responded: !unhealthy.Silent}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	}
	return nil
}

// Probe asks a row of this node whether it is healthy, for the leader: nil is, an *Unhealthy is
// not, and any other error says nothing of it.
func (c *Control) Probe(ctx context.Context, row fsm.Container) error {
	v := c.views.View()
	sv, ok := v.Service(row.Service)
	if !ok {
		return fsm.ErrNoSuchService
	}
	return ignoreMissingDefaultPath(c.checkHealth(ctx, v, row, sv))
}

// ignoreMissingDefaultPath makes a container healthy that only lacks a path which nobody has promised.
func ignoreMissingDefaultPath(err error) error {
	if unhealthy := (*Unhealthy)(nil); errors.As(err, &unhealthy) && unhealthy.defaultPathMissing {
		return nil
	}
	return err
}
