package engine

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
)

func TestPauseWhileCommandsStart(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.spec(t)
	withShell(t, &s)
	c := b.run(t, s)
	// A command that is never started must not keep the container from being paused.
	mustAll(t, d.connect(t.Context()))
	_, err := d.api().ContainerExecCreate(t.Context(), c.ID, container.ExecOptions{Cmd: []string{"true"}, AttachStdout: true})
	mustAll(t, err)
	for delay := time.Duration(0); delay < 100*time.Millisecond && !t.Failed(); delay += 20 * time.Millisecond {
		var commands sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 2 {
			commands.Go(func() { d.Exec(ctx, s.Name, []string{"true"}) }) // it is refused if the pause comes first
		}
		time.Sleep(delay)
		if err := d.Pause(t.Context(), c.ID); err != nil {
			t.Errorf("%s after the commands: %v", delay, err)
			cancel()
		}
		mustAll(t, d.Resume(t.Context(), c.ID))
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
