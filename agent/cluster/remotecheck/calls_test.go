package remotecheck

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

func TestCalledPortsAreReportedRarely(t *testing.T) {
	var scan []int
	for port := range 100 {
		scan = append(scan, 1000+port)
	}

	for name, x := range map[string]struct {
		level       int
		ports       []int
		callsFor    time.Duration
		noLeaderFor time.Duration
		// want is the number of reports in 25 minutes, by port. If it is nil, wantTotal is the number of ports.
		want      map[int]int
		wantTotal int
	}{
		"in constant use":   {level: 23, ports: []int{0, 9137}, callsFor: time.Hour, want: map[int]int{8000: 3, 9137: 3}},
		"without a leader":  {level: 23, ports: []int{9137}, callsFor: time.Second, noLeaderFor: time.Minute, want: map[int]int{9137: 1}},
		"a port scan":       {level: 23, ports: scan, callsFor: time.Second, wantTotal: 16},
		"unstable ports":    {level: 23, ports: []int{9229, 45000}, callsFor: time.Hour, want: map[int]int{}},
		"during an upgrade": {level: 22, ports: []int{9137}, callsFor: time.Hour, want: map[int]int{}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			v := &fsm.State{Level: x.level, Services: []fsm.Service{{Name: "a", Spec: appspec.Spec{ContainerPort: 8000}}}}
			now := func() int64 { return time.Now().UnixMilli() }

			got := map[int]int{}
			reporter := CallReporter{
				Self: "n1", Logger: slog.New(slog.DiscardHandler), Now: now, View: func() *fsm.State { return v },
				CalledPorts: func() (calls []proxy.ServicePort) {
					if time.Since(began) > x.callsFor {
						return nil
					}
					for _, port := range x.ports {
						calls = append(calls, proxy.ServicePort{Service: "a", Port: port})
					}
					return append(calls, proxy.ServicePort{Service: "removed"})
				},
				Propose: func(_ context.Context, c fsm.Command) (_ any, err error) {
					if time.Since(began) < x.noLeaderFor {
						return nil, errors.New("no leader")
					}
					got[c.(fsm.ReportCall).Port]++
					v, _, err = fsm.Apply(v, v.Applied+1, 1, now(), c)
					return nil, err
				},
			}

			ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
			defer cancel()
			if err := reporter.Run(ctx); err != nil {
				t.Fatal(err)
			}
			if x.want != nil && !maps.Equal(got, x.want) {
				t.Errorf("%s: reports = %v, want %v", name, got, x.want)
			}
			if stored := len(v.Services[0].CalledPorts); x.want == nil && (stored != x.wantTotal || len(got) != stored) {
				t.Errorf("%s: %d ports are reported and %d stored, want %d", name, len(got), stored, x.wantTotal)
			}
		})
	}
}
