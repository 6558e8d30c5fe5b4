package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/ops/notify"
	"orch/fsm"
	"orch/fsm/appspec"
)

// scaledWeb returns a state in which three containers of web serve.
func scaledWeb(scale appspec.Scale) *fsm.State {
	web := fsm.Service{Name: "web", Spec: appspec.Spec{Scale: scale}, Decision: fsm.Decision{Desired: 3}}
	v := &fsm.State{
		Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}}, Services: []fsm.Service{web},
	}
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
	byHand := scaledWeb(appspec.Scale{Min: 1, Max: 3})
	byHand.Services[0].Manual = 3
	stopsFirst := scaledWeb(appspec.Scale{Min: 3, Max: 3})
	stopsFirst.Services[0].Spec.Rollout.Order = appspec.StopFirst
	starting := scaledWeb(appspec.Scale{Min: 1, Max: 3})
	starting.Containers[2].Status = false

	for cause, x := range map[string]struct {
		state  *fsm.State
		advice string
	}{
		"scale.max of 3":   {scaledWeb(appspec.Scale{Min: 2, Max: 3, InFlight: 4}), "write 'max: 6' in"},
		"fixed at 3":       {scaledWeb(appspec.Scale{Min: 3, Max: 3}), "'max: 6' and 'workers: W'"},
		"asks for no more": {scaledWeb(appspec.Scale{Min: 2, Max: 9, CPU: 50}), "write 'workers: W'"},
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
		v := scaledWeb(appspec.Scale{Min: 2, Max: 3, Workers: 4})
		for second := 100 - x.seconds; second < 100; second++ {
			v.Services[0].Buckets = append(v.Services[0].Buckets, fsm.Bucket{Second: second, Busy: x.requests * 1000})
		}

		if notes := overloadNotes(v, nil, 100_000); len(notes) != x.want {
			t.Errorf("%d requests for %ds: notes = %v, want %d", x.requests, x.seconds, notes, x.want)
		}
	}
}

// givingUp returns the measurements of clients that give up on all three containers of web.
func givingUp() map[string]api.Measurements {
	each := stats.ContainerOutcomes{Abandoned: 20}
	return map[string]api.Measurements{"n1": measuredOutcomes(outcomesByNumber{1: each, 2: each, 3: each})}
}

func TestWaitingRequestsNameBothCausesAndTheLimitToWrite(t *testing.T) {
	withWorkers := appspec.Scale{Min: 2, Max: 3, Workers: 4}
	limited := scaledWeb(withWorkers)
	limited.Services[0].Spec.MaxInFlight = 5
	upgrading := scaledWeb(withWorkers)
	upgrading.Level = fsm.ExplicitSettingsLevel - 1

	for name, x := range map[string]struct {
		state *fsm.State
		want  string
	}{
		"workers": {scaledWeb(withWorkers), "for too many requests, write 'max_in_flight: 8'"},
		"no workers": {scaledWeb(appspec.Scale{Min: 2, Max: 3}),
			"where N is twice the requests that a container serves"},
		"limited":   {limited, "have the wrong max_in_flight (5)"},
		"upgrading": {upgrading, "run 'orchctl upgrade --finish', then write 'max_in_flight: 8'"},
	} {
		problems := slices.Concat(measuredProblems(x.state, givingUp(), alertTime.UnixMilli()),
			overloadProblems(x.state, queueingFor(time.Minute), 0))
		if len(problems) != 2 {
			t.Fatalf("%s: problems = %+v, want a failing and an overloaded service", name, problems)
		}

		for _, p := range problems {
			text := p.Summary + "; " + p.Advice
			for _, want := range []string{"slow dependency", "get too many", "scale.max of 3", "'max: 6'", x.want} {
				if !strings.Contains(text, want) {
					t.Errorf("%s: %s = %q, want %q in it", name, p.Key, text, want)
				}
			}
			if x.state == limited && strings.Contains(text, "write 'max_in_flight") {
				t.Errorf("%s: %s = %q, want no advice to add the key", name, p.Key, text)
			}
		}
	}
}

func TestWaitingRequestsNameTheCommandThatShowsTheirSenders(t *testing.T) {
	for _, isPublic := range []bool{true, false} {
		v := scaledWeb(appspec.Scale{Min: 2, Max: 3})
		v.Services[0].Spec.Private = !isPublic

		problems := slices.Concat(measuredProblems(v, givingUp(), alertTime.UnixMilli()),
			overloadProblems(v, queueingFor(time.Minute), 0))
		if len(problems) != 2 {
			t.Fatalf("problems = %+v, want a failing and an overloaded service", problems)
		}

		for _, p := range problems {
			if strings.Contains(p.Advice, "'orchctl clients web'") != isPublic {
				t.Errorf("public: %t: advice = %q, want the command only for a public service", isPublic, p.Advice)
			}
		}
	}
}

// Browsers wait longer than a spec's timeout, so they see an overload as 504.
func TestTimeoutsGetTheAdviceForAnOverload(t *testing.T) {
	each := stats.ContainerOutcomes{Failed: 20}
	m := measuredOutcomes(outcomesByNumber{1: each, 2: each, 3: each})
	outcomes := m.Outcomes["web"]
	outcomes.TimedOut = 40
	m.Outcomes["web"] = outcomes

	v := scaledWeb(appspec.Scale{Min: 2, Max: 3, Workers: 4})
	problems := measuredProblems(v, map[string]api.Measurements{"n1": m}, alertTime.UnixMilli())

	if len(problems) != 1 || !strings.Contains(problems[0].Advice, "write 'max_in_flight: 8'") {
		t.Errorf("problems = %+v, want one that advises max_in_flight", problems)
	}
}

func TestLimitIsNotAdvisedWhereItCannotHelp(t *testing.T) {
	scale := appspec.Scale{Min: 2, Max: 3, Workers: 4}
	tcp := scaledWeb(scale)
	tcp.Services[0].Spec.Protocol = appspec.TCP
	down := scaledWeb(scale)
	down.Containers = nil
	alertFor := func(containers outcomesByNumber) []notify.Problem {
		nodes := map[string]api.Measurements{"n1": measuredOutcomes(containers)}
		return measuredProblems(scaledWeb(scale), nodes, alertTime.UnixMilli())
	}

	for name, problems := range map[string][]notify.Problem{
		"TCP":                 overloadProblems(tcp, queueingFor(time.Minute), 0),
		"no container":        measuredProblems(down, givingUp(), alertTime.UnixMilli()),
		"one container hangs": alertFor(outcomesByNumber{3: {Abandoned: 30}}),
		"mostly errors":       alertFor(outcomesByNumber{1: {Failed: 20}, 2: {Failed: 20, Abandoned: 5}}),
	} {
		if len(problems) != 1 || strings.Contains(problems[0].Advice, "max_in_flight") {
			t.Errorf("%s: problems = %+v, want one without max_in_flight", name, problems)
		}
	}
}
