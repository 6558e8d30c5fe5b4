package control

import (
	"context"
	"fmt"

	"orch/fsm"
)

// recordIgnoredChecks commits an event, once per term, for each container whose check is ignored.
func (h *healthChecker) recordIgnoredChecks(ctx context.Context) (err error) {
	for k, w := range h.watches {
		if !w.history.IsIgnored || w.ignoredRecorded {
			continue
		}
		note := fsm.Note{
			ID: fmt.Sprintf("ignored-%s-%d-%d", k.service, k.number, k.generation), What: "health-check-ignored",
			Service: k.service, Number: k.number, Node: w.row.Node,
			Reason: fsm.ShortenReason("the check has never passed, so the container serves without it: "+w.lastFailure, 0),
		}
		if w.ignoredRecorded, err = h.propose(ctx, Action{note, note.Reason}); err != nil {
			return err
		}
	}
	return nil
}
