package control

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"orch/agent/runner"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// modelPin is a created container that keeps an image in use.
type modelPin struct{ service, image string }

// pinImages is the runner's reconcilePins.
func (n *modelNode) pinImages() {
	for _, row := range n.view.RowsOn(n.id) {
		for _, r := range runner.PinsToCreate(n.view, row) {
			if n.images.engine[r.Spec.Image] {
				n.images.pins[modelPin{row.Service, r.Spec.Image}] = true
			}
		}
	}

	maps.DeleteFunc(n.images.pins, func(pin modelPin, _ bool) bool {
		hasImage := func(r fsm.Revision) bool { return r.Spec.Image == pin.image }
		return !slices.ContainsFunc(runner.PinsToKeep(n.view, pin.service), hasImage)
	})
}

func (n *modelNode) isPinned(image string) bool {
	for pin := range n.images.pins {
		if pin.image == image {
			return true
		}
	}
	return false
}

func TestModelKeepsADatabaseThroughAPruneAtAnyMoment(t *testing.T) {
	testutil.WithoutRace(t)

	stats := newModelStats()
	stats.forkEvery = 0
	for _, change := range []string{"deploy db built", "restart db", "drain n1 5m"} {
		for delay := 200; delay <= 5000; delay += 200 {
			h := history{"deploy db built", "wait 20s", change}
			h = append(h, fmt.Sprintf("wait %dms", delay), "prune", "wait 20s", "prune")

			m, broken := h.run(stats)
			if broken.promise != "" {
				t.Errorf("%q breaks %q: %s", h, broken.promise, broken.detail)
			} else if countHealthy(m.s.Rows("shop-db")) != 1 {
				t.Errorf("%q leaves no healthy database:\n%s", h, m.describe(20))
			}
		}
	}
}
