package nodehealth

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// The leadership comes back to n1 after each transfer, as when every leader blames itself.
func TestLeaderStepsDownOnceAndRetriesAFailedTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := threeNodes()
		v.Level = fsm.NewestLevel
		own := api.Report{Measurements: measured("", "n1 large-packets n2", "n1 large-packets n3")["n1"]}

		var attempts atomic.Int64
		var followsUntil time.Time
		go Marker{
			Self: "n1", View: func() *fsm.State { return v }, Logger: slog.New(slog.DiscardHandler),
			Now:      func() int64 { return time.Now().UnixMilli() },
			IsLeader: func() bool { return time.Now().After(followsUntil) },
			Reports:  func(context.Context, *fsm.State) map[string]api.Report { return map[string]api.Report{"n1": own} },
			Propose:  func(context.Context, fsm.Command) (any, error) { return nil, nil },
			StepDown: func(context.Context) {
				if isFirst := attempts.Add(1) == 1; !isFirst {
					followsUntil = time.Now().Add(15 * time.Second)
				}
			},
		}.Run(t.Context())

		for _, step := range []struct {
			wait time.Duration
			want int64
		}{{9 * time.Minute, 2}, {2 * time.Minute, 3}} {
			time.Sleep(step.wait)
			if got := attempts.Load(); got != step.want {
				t.Errorf("after another %v: %d attempts, want %d", step.wait, got, step.want)
			}
		}
	})
}
