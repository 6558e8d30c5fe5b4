package remotecheck

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestListeningIsReportedOnlyWhenItChanges(t *testing.T) {
	const never = 1000 * time.Hour
	both := []fsm.Listening{fsm.ListeningNever, fsm.ListeningSeen}

	for name, x := range map[string]struct {
		level     int
		isPublic  bool
		isHidden  bool
		opensPort time.Duration
		want      []fsm.Listening
	}{
		"a worker":          {level: 22, opensPort: never, want: both[:1]},
		"a server":          {level: 22, want: both[1:]},
		"after two minutes": {level: 22, opensPort: 2 * time.Minute, want: both},
		"after an hour":     {level: 22, opensPort: time.Hour, want: both},
		"unseen sockets":    {level: 22, isHidden: true, opensPort: never},
		"with a route":      {level: 22, isPublic: true},
		"during an upgrade": {level: 21},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			spec := appspec.Spec{Name: "a", Private: !x.isPublic, Health: appspec.Health{Type: appspec.HealthNone}}
			v := &fsm.State{Level: x.level, Services: []fsm.Service{{Name: "a", Spec: spec}}, Containers: []fsm.Container{
				{Service: "a", Number: 1, Node: "n1", Observed: fsm.Running},
				{Service: "a", Number: 2, Node: "n2", Observed: fsm.Running},
			}}

			var got []fsm.Listening
			reporter := ListeningReporter{
				Self: "n1", Logger: slog.New(slog.DiscardHandler),
				View: func() *fsm.State {
					v.Stamp = time.Since(began).Milliseconds()
					return v
				},
				Listens: func(context.Context, fsm.Container) (bool, bool) {
					return time.Since(began) >= x.opensPort, !x.isHidden
				},
				Propose: func(_ context.Context, c fsm.Command) (_ any, err error) {
					got = append(got, c.(fsm.ReportListening).Listening)
					v, _, err = fsm.Apply(v, v.Applied+1, 1, v.Stamp, c)
					return nil, err
				},
			}

			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
			defer cancel()
			if err := reporter.Run(ctx); err != nil || !slices.Equal(got, x.want) {
				t.Errorf("%s: reports = %q, %v, want %q", name, got, err, x.want)
			}
		})
	}
}
