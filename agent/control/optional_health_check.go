package control

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
)

// Under Docker, a failing health check has no effect, so many are broken without anybody noticing.
// With health.ignore_after, a command that has never passed does not keep a service from running.

// passingBuilds records, for each service, the oldest build whose health command this term has
// seen pass. That build and later ones must pass it, so that a broken update is rolled back.
type passingBuilds map[serviceKey]uint64

// hasOptionalHealthCommand reports whether health.ignore_after applies to the health check of a spec.
func hasOptionalHealthCommand(s fsm.Spec) bool {
	return s.Health.IgnoreAfter != 0 && s.ChecksByCommand()
}

// ignoreBrokenCheck returns the result of a health check, or nil if its failure is ignored.
func (h *healthChecker) ignoreBrokenCheck(w *rowWatch, sv fsm.Service, err error) error {
	after := time.Duration(sv.SpecOf(w.row).Health.IgnoreAfter)
	if after == 0 || w.nodeDown || !sv.SpecOf(w.row).ChecksByCommand() {
		return err
	}

	k := serviceKey{sv.Name, sv.Added}
	oldest, known := h.passing[k]
	mustPass := known && w.row.Build >= oldest
	if err == nil {
		w.ignored = ""
		if !mustPass {
			h.passing[k] = w.row.Build
		}
		return nil
	}

	if w.ignored != "" { // once ignored, a check stays ignored until it passes
		w.ignored = err.Error()
		return nil
	}
	if mustPass || passedUnderEarlierLeader(h.views.View(), sv, w.row) {
		return err
	}
	if !w.row.Status && h.cfg.Now()-w.row.Since < after.Milliseconds() { // Since restarts with Status
		return err
	}

	w.ignored = err.Error()
	return nil
}

// passedUnderEarlierLeader reports whether the state shows that the optional command of a row works: only a check
// that is in force marks rows as unhealthy, or makes one healthy before health.ignore_after.
func passedUnderEarlierLeader(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	healthyAfter := time.Duration(row.Since-max(row.Began, row.Restarts.At)) * time.Millisecond
	passedEarly := row.Status && healthyAfter < time.Duration(sv.SpecOf(row).Health.IgnoreAfter)
	return hasUnhealthyRow(v, sv) || (passedEarly && healsGently(v, sv, row))
}

// recordIgnoredChecks commits an event, once per term, for each container whose check is ignored.
func (h *healthChecker) recordIgnoredChecks(ctx context.Context) (err error) {
	for k, w := range h.watches {
		if w.ignored == "" || w.ignoredRecorded {
			continue
		}
		note := fsm.Note{
			ID: fmt.Sprintf("ignored-%s-%d-%d", k.service, k.number, k.generation), What: "health-check-ignored",
			Service: k.service, Number: k.number, Node: w.row.Node,
			Reason: fsm.ShortenReason("the check has never passed, so the container serves without it: "+w.ignored, 0),
		}
		if w.ignoredRecorded, err = h.propose(ctx, Action{note, note.Reason}); err != nil {
			return err
		}
	}
	return nil
}
