package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A health check covers one port at most, and many services have none. So the new container of an update or a move
// must also listen on each port that has had callers, if a container that serves them listens there.

// maxPortWaitInMove lets both a stand-in and the moved container wait within the default deadline of a drain.
const maxPortWaitInMove = 4 * time.Minute

// calledPortsToAwait returns the ports that a row must be compared on before it counts as healthy.
func calledPortsToAwait(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) (ports []int) {
	if len(sv.CalledPorts) == 0 || row.Status || row.WasHealthy {
		return nil
	}

	good, ok := sv.LastGood()
	s := sv.SpecOf(row)
	mayKeepPortsClosed := s.RunOnce || s.Ready != nil || s.HasScope(appspec.ScopeReplica)
	if !ok || mayKeepPortsClosed || v.ServiceStopsFirst(sv) || !takesOverCallers(v, sv, row, now) {
		return nil
	}

	for _, called := range sv.RecentlyCalledPorts(now) {
		isChecked := called.Port == s.ContainerPort && checkedReach(s) > 0
		if !isChecked && s.IsStablePort(called.Port) && !hasChangedPort(good.Spec, s, called.Port) {
			ports = append(ports, called.Port)
		}
	}
	return ports
}

// takesOverCallers reports whether a row starts in an update, or in a move that has time left. A move cannot be rolled
// back, so it goes on without the port in the end.
func takesOverCallers(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) bool {
	if !sv.BuildWasGood(row.Build) {
		return sv.RevisionOf(row).From == 0
	}

	isRollback := sv.Newest().From != 0 && sv.Newest().Outcome == fsm.Rolling
	hasStandIn := slices.ContainsFunc(v.Rows(sv.Name), func(other fsm.Container) bool { return other.StandIn })
	limit := min(sv.Spec.CalledPortWait(), maxPortWaitInMove)
	return hasStandIn && !isRollback && now-row.Since < limit.Milliseconds()
}

// hasChangedPort reports whether an update shows that a port may no longer be meant.
func hasChangedPort(old, updated appspec.Spec, port int) bool {
	if updated.DeclaresPort(port) {
		return false
	}
	if old.DeclaresPort(port) || old.ContainerPort != updated.ContainerPort {
		return true
	}
	return mentionsPort(old, port) && !mentionsPort(updated, port)
}

// mentionsPort reports whether the number of a port is in the command or in a variable that is no secret.
func mentionsPort(s appspec.Spec, port int) bool {
	text := strings.Join(slices.Concat(s.Entrypoint, s.Command, slices.Collect(maps.Values(s.Env))), " ")
	numbers := strings.FieldsFunc(text, func(c rune) bool { return c < '0' || c > '9' })
	return slices.Contains(numbers, strconv.Itoa(port))
}

// findAwaitedPort returns a called port on which a new container, whose health check had the given result, has yet
// to listen, or 0. A node that does not respond prolongs the wait, and one that cannot see sockets ends it.
func (h *healthChecker) findAwaitedPort(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service,
	result error) int {
	ports := calledPortsToAwait(v, sv, row, h.cfg.Now())
	if len(ports) == 0 {
		return 0
	}
	if ignoreMissingDefaultPath(result) != nil && !health.HasOptionalCommand(sv.SpecOf(row)) {
		return 0 // its check keeps it waiting anyway
	}

	for _, port := range ports {
		if state := h.portState(ctx, row, port); state == portOpen || state == portHidden {
			continue
		}

		mayListen := func(other fsm.Container) bool {
			if n, _ := v.Node(other.Node); isDown(n.Status) {
				return true // its container still serves
			}
			state := h.portState(ctx, other, port)
			return state == portOpen || state == portUnknown
		}
		if slices.ContainsFunc(v.Rotation(sv.Name), mayListen) {
			return port
		}
	}
	return 0
}

// PortObserver looks at a port of a container on this node. known is false if the node can never see its sockets.
type PortObserver func(ctx context.Context, row fsm.Container, port int) (listens, known bool, err error)

// portState is what a node knows of a port of its container.
type portState int

const (
	portUnknown portState = iota // the node has not responded
	portOpen
	portClosed
	portHidden // the node cannot see the container's sockets
)

// portCheckPrefix is followed by the port in a Check that passes if a socket listens there.
const portCheckPrefix = "port:"

func (c *Control) portState(ctx context.Context, row fsm.Container, port int) portState {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout+c.cfg.PeerDelay)
	defer cancel()

	var err error
	if row.Node == c.cfg.Node {
		err = c.checkPort(ctx, row, port)
	} else {
		err = c.cfg.CheckFrom(ctx, row, Check(portCheckPrefix+strconv.Itoa(port)))
	}

	unhealthy, failed := errors.AsType[*probe.Unhealthy](err)
	switch {
	case err == nil:
		return portOpen
	case !failed:
		return portUnknown
	case unhealthy.Refused:
		return portClosed
	}
	return portHidden
}

// port returns the port that a check is for, if it has portCheckPrefix.
func (k Check) port() (port int, ok bool) {
	text, ok := strings.CutPrefix(string(k), portCheckPrefix)
	port, err := strconv.Atoi(text)
	return port, ok && err == nil
}

// checkPort looks at a container on this node, without a connection that its program would see.
func (c *Control) checkPort(ctx context.Context, row fsm.Container, port int) error {
	if c.cfg.ListensOnPort == nil {
		return &probe.Unhealthy{Reason: "the engine shows no sockets"}
	}

	listens, known, err := c.cfg.ListensOnPort(ctx, row, port)
	if err != nil {
		return fmt.Errorf("%w: %w", errProbeUnavailable, err)
	}
	if !listens {
		return &probe.Unhealthy{Reason: fmt.Sprintf("no socket is seen to listen on port %d", port), Refused: known}
	}
	return nil
}

// awaitedPortFailure returns why a row that has waited too long for a called port fails its update.
func awaitedPortFailure(row fsm.Container, within time.Duration) string {
	return fmt.Sprintf("%s/%d on %s after %s: %s; raise rollout.healthy_within, or drop the port with "+
		"rollout.order: stop-first", row.Service, row.Number, row.Node, appspec.FormatDuration(within), row.Reason)
}
