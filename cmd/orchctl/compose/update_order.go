package compose

import (
	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm"
)

// startFirst is the rollout.order with which x-orch undoes convertUpdateOrder. A spec leaves the key
// out instead.
const startFirst = "start-first"

// convertUpdateOrder makes a well-known stateful image stop before its replacement starts. Otherwise
// its clients would be split between two containers with different data. A service that already runs
// such an image keeps its order.
func (cr *converter) convertUpdateOrder(s types.ServiceConfig, d specDraft) {
	running, _ := cr.runningSpec(s.Name)
	if cr.upgraded() && statefulImages.has(s.Image) && (running.Rollout.Order == fsm.StopFirst || !statefulImages.has(running.Image)) {
		d.set(cr.lines.lineOf("services", s.Name, "image"), fsm.StopFirst, "rollout", "order")
	}
}

// removeStartFirst removes rollout.order if x-orch has set it to startFirst.
func (d specDraft) removeStartFirst() {
	if rollout := mappingValue(d.root, "rollout"); rollout != nil {
		if order := mappingValue(rollout, "order"); order != nil && order.Value == startFirst {
			removeMappingKey(rollout, "order")
		}
	}
}
