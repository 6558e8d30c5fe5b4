package runner

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// labelVolumes lists the volumes of a container, which may outlive its service.
const labelVolumes = "orch.volumes"

const (
	// unlabeledOrphanGrace is for an orphan that an earlier release has started, and whose service is gone.
	unlabeledOrphanGrace = 2 * time.Second
	// orphanReadyWait is how long Ready waits for an orphan to stop. Its grace period may be minutes.
	orphanReadyWait = 2 * time.Second
)

// killReporter is an Engine whose Stop can also tell whether the grace period ran out.
type killReporter interface {
	StopOrKill(ctx context.Context, id string, grace time.Duration) (killed bool, err error)
}

// graceOf returns the grace period of a container. row is nil for an orphan.
func graceOf(sv fsm.Service, row *fsm.Container, c Container) time.Duration {
	if row != nil {
		return sv.GraceOf(*row)
	}

	labeled, _ := time.ParseDuration(c.Labels[labelGrace])
	return max(labeled, time.Duration(sv.Spec.Grace), unlabeledOrphanGrace)
}

// stopGracefully stops a container, and records it if that took a kill.
func (r *Runner) stopGracefully(ctx context.Context, k rowKey, state *rowState, row *fsm.Container, c Container,
	a rowAction) (err error) {
	v := r.views.View()
	sv, _ := v.Service(k.service)
	grace := graceOf(sv, row, c)

	var killed bool
	if a.spares(c) {
		killed, err = r.stopRestartable(ctx, row, c, grace)
	} else {
		killed, err = r.stopOrKeep(ctx, c, grace)
	}
	if err != nil || !killed {
		return err
	}

	reason := killReason(sv, grace)
	r.log.Warn("container killed", "service", k.service, "number", k.number, "container", c.Name, "reason", reason)

	if v.AtLevel() < fsm.ExplicitSettingsLevel {
		return nil
	}
	if row != nil && row.Desired == fsm.Stopped {
		state.exitReason, state.exitReasonCode = reason, fsm.CauseKilled
		return nil
	}

	// No report on a row will say so. If the note fails, only the log has it.
	_ = r.proposeNote(ctx, fsm.Note{What: "stopped", Service: k.service, Number: k.number, Node: r.cfg.Node,
		Reason: reason, Code: fsm.CauseKilled})
	return nil
}

// killReason names the key as the service's file spells it.
func killReason(sv fsm.Service, grace time.Duration) string {
	key := "grace"
	if sv.Newest().Marks.Compose {
		key = "stop_grace_period"
	}
	return fmt.Sprintf("killed, because it did not exit within %s of its stop signal: raise %s, or handle the signal",
		appspec.FormatDuration(grace), key)
}

// stop gives a container its stop signal and grace period, and removes it.
func (r *Runner) stop(ctx context.Context, c Container, grace time.Duration) (killed bool, err error) {
	done, err := r.gate.beginStop(ctx, c.ID)
	if err != nil {
		return false, err
	}
	defer done()

	ctx, cancel := context.WithTimeout(ctx, grace+killTimeout)
	defer cancel()

	if reporter, ok := r.engine.(killReporter); ok {
		killed, err = reporter.StopOrKill(ctx, c.ID, grace)
	} else {
		err = r.engine.Stop(ctx, c.ID, grace)
	}

	r.failingStops.record(ctx, c, err)
	if err != nil {
		return false, fmt.Errorf("stop container %s: %w", c.Name, err)
	}
	return killed, nil
}

// volumeNames returns the value of labelVolumes.
func volumeNames(s appspec.Spec) string {
	var names []string
	for _, v := range s.Volumes {
		names = append(names, v.Name)
	}
	return strings.Join(names, " ")
}

// mayShareVolume reports whether an orphan could still write to a volume of a spec. The others must not hold it up for
// their grace period.
func mayShareVolume(orphan Container, s appspec.Spec) bool {
	names, labeled := orphan.Labels[labelVolumes]
	isMounted := func(v appspec.Volume) bool { return slices.Contains(strings.Fields(names), v.Name) }
	return !labeled || slices.ContainsFunc(s.Volumes, isMounted)
}
