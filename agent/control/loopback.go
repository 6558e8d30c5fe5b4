package control

import (
	"context"
	"fmt"
	"time"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Many servers listen on 127.0.0.1 by default, where nothing outside their container can reach them.

// loopbackCheck fails if a container listens only on its loopback address.
const loopbackCheck Check = "loopback"

const (
	// loopbackProbeAfter spares the containers that start quickly.
	loopbackProbeAfter = 3 * time.Second
	// loopbackLimit is the age at which such a container fails an update. Until then it may be a temporary
	// server, as databases run to set themselves up.
	loopbackLimit = time.Minute
)

func loopbackReason(s appspec.Spec) string {
	return fmt.Sprintf("it listens on port %d only at localhost (127.0.0.1), where no request arrives; "+
		"make it listen on 0.0.0.0", s.ContainerPort)
}

func (c *Control) checkLoopback(ctx context.Context, row fsm.Container, s appspec.Spec) error {
	if row.Node != c.cfg.Node {
		return c.cfg.CheckFrom(ctx, row, loopbackCheck)
	}
	if c.cfg.ListensOnLoopback == nil || !c.cfg.ListensOnLoopback(ctx, row, s.ContainerPort) {
		return nil
	}
	return &probe.Unhealthy{Reason: loopbackReason(s), Code: fsm.CauseLoopback}
}

// startLoopbackProbe asks the node of a starting container that does not answer where it listens.
func (h *healthChecker) startLoopbackProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	row := w.row
	neverResponded := !w.history.WasHealthy && !w.history.Responded()
	isDue := neverResponded && h.cfg.Now()-row.Since >= loopbackProbeAfter.Milliseconds()
	if !isDue || h.cfg.ListensOnLoopback == nil || v.AtLevel() < fsm.ResilienceLevel {
		w.loopback = sideProbe[bool]{}
		return
	}

	w.loopback.startIfDue(&h.tasks, now, sideProbeInterval, func() bool {
		ctx, cancel := context.WithTimeout(ctx, sideProbeInterval)
		defer cancel()

		sv, _ := v.Service(row.Service)
		failed, _ := isCheckFailure(h.checkLoopback(ctx, row, sv.SpecOf(row)))
		return failed
	})
}

// staysOnLoopback reports whether waiting for a new web container to become reachable is in vain.
func staysOnLoopback(sv fsm.Service, row fsm.Container, now int64) bool {
	isOld := now-row.Since >= loopbackLimit.Milliseconds()
	return row.Code == fsm.CauseLoopback && isOld && sv.SpecOf(row).Protocol != appspec.TCP
}
