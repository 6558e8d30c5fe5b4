package control

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestComposeServiceScalesBeyondItsFileWhileBeforeRuns(t *testing.T) {
	c := newBeforeCluster(t, func(s *appspec.Spec) { s.Scale.Max = 1 })
	c.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: c.s.Applied})
	update := func(image string) {
		c.spec.Image = image
		c.apply(fsm.PutService{Spec: c.spec, Marks: appspec.SpecMarks{Compose: true}})
		c.run(time.Minute)
	}
	update("shop:2")
	c.endTask(fsm.EndTask{Good: true})

	update("shop:3")
	c.apply(fsm.ManualScale{Service: "shop", Count: 3})
	c.run(time.Minute)
	c.wantRows(3, "shop:2")

	c.endTask(fsm.EndTask{Good: true})
	c.wantRows(3, "shop:3")

	c.apply(fsm.ManualScale{Service: "shop"})
	c.run(5 * time.Minute)
	c.wantRows(1, "shop:3")
}
