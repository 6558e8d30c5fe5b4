package status

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// scaledWeb returns a state in which three containers of web serve.
func scaledWeb(scale fsm.Scale) *fsm.State {
	web := fsm.Service{Name: "web", Spec: fsm.Spec{Scale: scale}, Decision: fsm.Decision{Desired: 3}}
	v := &fsm.State{Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}}, Services: []fsm.Service{web}}
	for number := 1; number <= 3; number++ {
		v.Containers = append(v.Containers, fsm.Container{
			Service: "web", Number: number, Node: "n1", Status: true, Desired: fsm.Running, Observed: fsm.Running,
		})
	}
	return v
}

func queueingFor(d time.Duration) map[string]api.Measurements {
	return map[string]api.Measurements{"n1": {}, "n2": {Queueing: map[string]time.Duration{"web": d}}}
}

func TestOverloadNamesItsCauseAndTheLineToWrite(t *testing.T) {
	byHand := scaledWeb(fsm.Scale{Min: 1, Max: 3})
	byHand.Services[0].Manual = 3
	stopsFirst := scaledWeb(fsm.Scale{Min: 3, Max: 3})
	stopsFirst.Services[0].Spec.Rollout.Order = fsm.StopFirst
	starting := scaledWeb(fsm.Scale{Min: 1, Max: 3})
	starting.Containers[2].Status = false

	for cause, x := range map[string]struct {
		state  *fsm.State
		advice string
	}{
		"scale.max of 3":   {scaledWeb(fsm.Scale{Min: 2, Max: 3, InFlight: 4}), "write 'max: 6' in"},
		"fixed at 3":       {scaledWeb(fsm.Scale{Min: 3, Max: 3}), "'max: 6' and 'workers: N'"},
		"asks for no more": {scaledWeb(fsm.Scale{Min: 2, Max: 9, CPU: 50}), "write 'workers: N'"},
		"is fixed":         {stopsFirst, "more workers"},
		"by hand":          {byHand, "orchctl scale web auto"},
		"only 2 of its 3":  {starting, "orchctl ps web"},
	} {
		if notes := overloadNotes(x.state, queueingFor(10*time.Second), 0); len(notes) > 0 {
			t.Errorf("notes on a short peak = %v, want none", notes)
		}

		got := overloadProblems(x.state, queueingFor(time.Minute), 0)
		if len(got) != 1 || !strings.Contains(got[0].Summary, cause) || !strings.Contains(got[0].Advice, x.advice) {
			t.Errorf("problems = %+v, want one with %q and %q", got, cause, x.advice)
		}
	}
}

func TestMoreRequestsThanWorkersIsAnOverloadIfItLasts(t *testing.T) {
	for _, x := range []struct {
		requests uint64
		seconds  int64
		want     int
	}{{13, 30, 1}, {12, 30, 0}, {500, 10, 0}} {
		v := scaledWeb(fsm.Scale{Min: 2, Max: 3, Workers: 4})
		for second := 100 - x.seconds; second < 100; second++ {
			v.Services[0].Buckets = append(v.Services[0].Buckets, fsm.Bucket{Second: second, Busy: x.requests * 1000})
		}

		if notes := overloadNotes(v, nil, 100_000); len(notes) != x.want {
			t.Errorf("%d requests for %ds: notes = %v, want %d", x.requests, x.seconds, notes, x.want)
		}
	}
}
