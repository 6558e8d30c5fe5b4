package control

import (
	"context"
	"fmt"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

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
