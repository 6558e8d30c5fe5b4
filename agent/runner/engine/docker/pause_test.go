package docker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"orch/scripts/testkit/testutil"
)

func TestPauseWhileACommandStarts(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	c := b.MustRun(t, s)
	// A command that is never started must not keep the container from being paused.
	mustAll(t, d.connect(t.Context()))
	_, err := d.api().ContainerExecCreate(t.Context(), c.ID, container.ExecOptions{Cmd: []string{"true"}, AttachStdout: true})
	mustAll(t, err)
	for range 3 {
		var commands sync.WaitGroup
		var ended atomic.Int32
		ctx, cancel := context.WithCancel(t.Context())
		commands.Go(func() {
			defer ended.Add(1)
			d.Exec(ctx, s.Name, []string{"true"})
		})
		testutil.WaitFor(t, "the engine has the command", func() bool {
			inspected, err := d.api().ContainerInspect(t.Context(), c.ID)
			return err == nil && len(inspected.ExecIDs) > 1 || ended.Load() > 0
		})
		if err := errors.Join(d.Pause(t.Context(), c.ID), d.Resume(t.Context(), c.ID)); err != nil {
			cancel()
			t.Fatal(err)
		}
		commands.Wait()
		cancel()
	}
}

func TestPauseAvoidsTheEnginesHealthCheck(t *testing.T) {
	ended := time.Now()
	for _, c := range []struct {
		interval, since time.Duration
		want            bool
	}{
		{0, time.Second, false}, {0, 30 * time.Second, true}, {0, 31 * time.Second, false},
		{time.Second, 500 * time.Millisecond, false}, {time.Second, 900 * time.Millisecond, true},
		{100 * time.Millisecond, 10 * time.Millisecond, false},
	} {
		inspected := container.InspectResponse{
			ContainerJSONBase: &container.ContainerJSONBase{State: &container.State{Health: &container.Health{Log: []*container.HealthcheckResult{{End: ended}}}}},
			Config:            &container.Config{Healthcheck: &container.HealthConfig{Interval: c.interval}},
		}
		if got := isHealthCheckDue(inspected, ended.Add(c.since)); got != c.want {
			t.Errorf("interval %s, %s after the last check: due = %t, want %t", c.interval, c.since, got, c.want)
		}
	}
}
