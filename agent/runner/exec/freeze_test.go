package exec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
)

// pausableEngine has one container. Like Docker, it starts no command there while that is paused.
type pausableEngine struct {
	Engine
	runner.Watchdog
	name   string
	paused atomic.Bool
}

func (e *pausableEngine) VolumeUsers(context.Context, map[string]string, []string) ([]runner.VolumeUser, error) {
	return []runner.VolumeUser{{ID: "id", Name: e.name, Paused: e.paused.Load()}}, nil
}

func (e *pausableEngine) Pause(context.Context, string) error  { e.paused.Store(true); return nil }
func (e *pausableEngine) Resume(context.Context, string) error { e.paused.Store(false); return nil }

func (e *pausableEngine) WatchFreeze(context.Context, map[string]string, []string, []string, time.Time) (func(bool), error) {
	return func(bool) {}, nil
}

// Attach runs a command that takes a second and never ends if it is paused at that time.
func (e *pausableEngine) Attach(ctx context.Context, _ string, s engine.Session) (int, error) {
	if e.paused.Load() {
		return 0, errors.New("container is paused")
	}
	s.ReportStart()
	if time.Sleep(time.Second); e.paused.Load() {
		<-ctx.Done()
	}
	return 0, nil
}

func (e *pausableEngine) Exec(ctx context.Context, id string, command []string) (result engine.ExecResult, err error) {
	if _, err = e.Attach(ctx, id, engine.Session{}); command[0] == "false" {
		result.Code = 1
	}
	result.TimedOut = ctx.Err() != nil
	return result, err
}

// newPausableService returns the service of a node that runs row, and pauses it during the given span of time.
func newPausableService(t *testing.T, from, until time.Duration) (s *Service, row fsm.Container) {
	store := fixture.NewStore(t)
	identity := datadir.NewIdentityStore(nil, store.Poke)
	row, _ = store.View().Container("acts", 1)
	eng := &pausableEngine{name: runner.Name(identity.ClusterID(), row)}
	w := runner.New(runner.Config{ClusterID: identity.ClusterID, Pauser: eng, Watchdog: eng}, nil, nil, nil)
	s = &Service{Self: row.Node, Identity: identity, Views: &cluster.Views{Store: store}, Engine: eng, Runner: w}
	began := time.Now()
	t.Cleanup(func() { time.Sleep(until) })
	time.AfterFunc(from, func() {
		if _, err := w.FreezeVolumes(context.Background(), []string{"data"}, began.Add(until)); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return s, row
}

func TestExecWaitsForAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newPausableService(t, 0, 20*time.Second)
		if code, err := s.Exec(t.Context(), api.ExecRequest{Service: "acts", Number: 1, Command: []string{"true"}}, api.ExecStreams{}); code != 0 || err != nil {
			t.Errorf("exec = %d, %v; want it to run after the freeze", code, err)
		}
	})
}

func TestExecReportsAFreezeUntilTheCommandStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, row := newPausableService(t, 0, 20*time.Second)
		began := time.Now()
		var got []string
		streams := api.ExecStreams{OnWait: func(text string) {
			got = append(got, fmt.Sprintf("%s: %s", time.Since(began), text))
		}}

		_, err := s.Exec(t.Context(), api.ExecRequest{Service: "acts", Number: 1, Command: []string{"true"}}, streams)
		want := []string{"0s: acts/1 is paused while its volumes are copied",
			"20s: " + row.Node + " is starting the command", "20s: "}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("reports = %q, %v; want %q", got, err, want)
		}
	})
}

func TestFreezeFailsNoHealthCommand(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name, command string
		from, until   time.Duration
		want          string
	}{
		{"a short freeze delays it", "true", 0, 2 * s, "passed"},
		{"a freeze outlasts its timeout", "true", 0, 20 * s, "unknown"},
		{"a freeze leaves it too little time", "true", 0, 9 * s / 2, "unknown"},
		{"a freeze begins while it runs", "true", s / 2, 20 * s, "unknown"},
		{"it fails before a freeze", "false", 10 * s, 20 * s, "failed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				service, row := newPausableService(t, c.from, c.until)
				ctx, cancel := context.WithTimeout(t.Context(), 5*s)
				defer cancel()
				result, err := service.runUnlessFrozen(ctx, row, []string{c.command})
				got := "passed"
				if err != nil {
					got = "unknown"
				} else if result.Code != 0 || result.TimedOut {
					got = "failed"
				}
				if got != c.want {
					t.Errorf("result = %+v, %v; want %s", result, err, c.want)
				}
			})
		})
	}
}
