package runner_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"orch/agent/lib/backoff"
	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// startPinnedUpdate runs acts/1, and asks it to stop for a new image. Creating a pin takes pinTime.
func startPinnedUpdate(h *testNode, order string, pinTime time.Duration) {
	h.edit = func(c *runner.Config) {
		c.Image = func(_ context.Context, r fsm.Revision) (string, string, error) { return r.ImageKey(), "", nil }
		c.PinImage = func(ctx context.Context, name, _ string, labels map[string]string) error {
			if !backoff.Sleep(ctx, pinTime) {
				return ctx.Err()
			}
			h.engine.addExternal(runner.Container{Name: name, Labels: labels, State: "created"})
			return nil
		}
	}

	h.engine.images["acts:2"], h.engine.images["acts:3"] = true, true
	h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
	deployImage(h, "acts:2", order)
	h.place(1, "n1", 8000)
	h.start()
	h.advance(time.Minute)
	h.wantRow(1, fsm.Running, "")
	endRollout(h)
	wantPins(h, 0)

	deployImage(h, "acts:3", order)
	stopForRenewal(h)
}

func deployImage(h *testNode, image, order string) {
	spec := appspec.Spec{Name: "acts", Image: image, Rollout: appspec.Rollout{Order: order}}
	h.apply(fsm.PutService{Spec: spec.WithDefaults(), Fingerprint: image})
	h.apply(fsm.HaveImage{Node: "n1", Key: image, Has: true})
}

func stopForRenewal(h *testNode) {
	h.apply(fsm.Renew{Row: h.row(1).Row(), Node: "n1", Build: h.View().Services[0].Newest().Build})
	h.apply(fsm.Stop{Row: h.row(1).Row()})
}

func endRollout(h *testNode) {
	h.apply(fsm.EndRollout{Service: "acts", Revision: h.View().Services[0].Newest().Number, Outcome: fsm.Good})
	h.advance(time.Second)
}

func wantPins(h *testNode, want int) {
	h.t.Helper()
	if names := strings.Join(h.engine.names(), " "); strings.Count(names, "-pin=created") != want {
		h.t.Fatalf("containers are %s, want %d pins", names, want)
	}
}

func TestImagesArePinnedThroughStopFirstUpdate(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		startPinnedUpdate(h, appspec.StopFirst, 2*time.Second)
		old := h.containerName(1)

		h.advance(time.Second)
		h.wantContainers(old + "=running")

		h.advance(5 * time.Second)
		h.wantRow(1, fsm.Running, "")
		wantPins(h, 2)

		endRollout(h)
		h.wantContainers(h.containerName(1) + "=running")

		deployImage(h, "acts:4", appspec.StopFirst)
		h.advance(5 * time.Second)
		wantPins(h, 2)
	})
}

func TestNextDaemonKeepsAndRemovesPins(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		startPinnedUpdate(h, appspec.StopFirst, time.Second)
		h.advance(time.Minute)

		h.stop()
		h.start()
		h.advance(time.Minute)
		wantPins(h, 2)

		endRollout(h)
		wantPins(h, 0)
	})
}

func TestUpdateGoesOnWithoutPins(t *testing.T) {
	for order, pinTime := range map[string]time.Duration{appspec.StopFirst: time.Hour, "": time.Second} {
		withTestNode(t, func(h *testNode) {
			startPinnedUpdate(h, order, pinTime)
			h.advance(20 * time.Second)

			h.wantContainers(h.containerName(1) + "=running")
			if image := h.row(1).Image; image != "acts:3" {
				h.t.Errorf("order %q: image = %s, want acts:3", order, image)
			}
		})
	}
}
