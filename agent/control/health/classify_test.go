package health

import (
	"errors"
	"slices"
	"testing"
	"time"

	"orch/fsm/appspec"
)

const defaultPath = "/api/v1/_health"

func status(code int, path string) Check {
	if code == 200 {
		return Check{Result: Result{Outcome: Succeeded}}
	}
	return Check{Result: Result{Outcome: BadResponse, Code: CauseOfStatus(code, path, ""),
		LacksDefaultPath: code == 404 && path == defaultPath}}
}

func exit(code int, output string) Check {
	return Check{Result: Result{Outcome: BadResponse, Code: CauseOfExit(code, output)}}
}

// record classifies checks that end a second apart, the last one now.
func (s *scene) record(checks ...Check) (verdicts []Verdict) {
	var builds PassedBuilds
	for i, c := range checks {
		c.View, c.Service, c.Row = s.view, *s.service(), *s.row
		c.Ended = ago(time.Duration(len(checks)-1-i) * time.Second)
		c.Began = c.Ended
		verdicts = append(verdicts, s.history.Record(c, &builds))
	}
	return verdicts
}

func TestClassification(t *testing.T) {
	var (
		pass        = status(200, "")
		timeout     = Check{Result: Result{Outcome: TimedOut}}
		refused     = Check{Result: Result{Outcome: NoConnection}}
		guessed     = Check{Result: refused.Result, IsGuessed: true}
		busy        = Check{Result: timeout.Result, LastServed: now - 1}
		busyCurl    = Check{Result: exit(1, "curl: (28) timed out").Result, LastServed: now - 1}
		busyStuck   = Check{Result: timeout.Result, LastServed: now - 1, IsStuck: true}
		servedEarly = Check{Result: timeout.Result, LastServed: ago(5 * time.Second)}
		unreachable = Check{Result: pass.Result, Unreachable: errors.New("refused")}
		ofAnother   = Check{Result: pass.Result, AddressMayBeReused: true}
	)
	isNew := startedAgo(time.Second)
	byConnection := withSpec(func(s *appspec.Spec) { s.Health.Type = appspec.HealthTCP })
	optional := withSpec(func(s *appspec.Spec) {
		s.Health.Command, s.Health.IgnoreAfter = []string{"curl"}, appspec.Duration(time.Minute)
	})
	ownPort := withSpec(func(s *appspec.Spec) { s.Health.Port = 9000 })
	unresponsive := func(s *scene) { s.row.Silent = ago(time.Second) }

	for name, tt := range map[string]struct {
		scene  []change
		checks []Check
		want   []Verdict
	}{
		"plain results": {nil, []Check{pass, status(503, "/up"), exit(1, ""), timeout, refused, {}},
			[]Verdict{Pass, Failed, Failed, Timeout, Refused, Unknown}},

		"acts crashes":         {nil, []Check{pass, status(500, defaultPath)}, []Verdict{Pass, Crash}},
		"500 on another path":  {nil, []Check{status(500, "/up")}, []Verdict{Failed}},
		"500 after a 404":      {nil, []Check{status(404, defaultPath), status(500, defaultPath)}, []Verdict{Pass, Failed}},
		"404 after a 200":      {nil, []Check{pass, status(404, defaultPath)}, []Verdict{Pass, Failed}},
		"404 on another path":  {nil, []Check{status(404, "/up")}, []Verdict{Failed}},
		"200 of its successor": {nil, []Check{ofAnother, status(404, defaultPath)}, []Verdict{Pass, Pass}},
		"404 on health.port, which another node has hidden": {with(ownPort), []Check{pass, status(404, defaultPath)},
			[]Verdict{Pass, Pass}},

		"429":                   {nil, []Check{status(429, "/up")}, []Verdict{Unknown}},
		"429 while starting":    {with(isNew), []Check{status(429, "/up")}, []Verdict{Excused}},
		"429 of a new version":  {with(isNew, notRolledOut), []Check{status(429, "/up")}, []Verdict{Failed}},
		"429 when unresponsive": {with(unresponsive), []Check{status(429, "/up")}, []Verdict{Excused}},

		"overloaded":               {nil, []Check{busy, busy}, []Verdict{Timeout, Excused}},
		"overloaded, by curl":      {nil, []Check{busyCurl, busyCurl}, []Verdict{Failed, Excused}},
		"served before it hung":    {nil, []Check{servedEarly, servedEarly}, []Verdict{Timeout, Timeout}},
		"only its check is stuck":  {nil, []Check{busy, busyStuck}, []Verdict{Timeout, Timeout}},
		"a new version overloaded": {with(notRolledOut), []Check{busy, busy}, []Verdict{Timeout, Timeout}},

		"optional command, early": {with(optional, isNew), []Check{exit(1, "")}, []Verdict{Failed}},
		"optional command, late": {with(optional, startedAgo(2*time.Minute)), []Check{exit(1, ""), timeout, pass, exit(1, "")},
			[]Verdict{Excused, Excused, Pass, Failed}},

		"guessed check":                 {with(byConnection), []Check{guessed}, []Verdict{ClosedPort}},
		"guessed check, while starting": {with(byConnection, isNew), []Check{guessed}, []Verdict{Refused}},
		"stated connection check":       {with(byConnection), []Check{refused}, []Verdict{Refused}},

		"unreachable": {with(isNew), []Check{unreachable}, []Verdict{Refused}},
		"dead node":   {with(deadNode), []Check{pass, refused}, []Verdict{Excused, Refused}},
	} {
		if got := sceneWith(tt.scene).record(tt.checks...); !slices.Equal(got, tt.want) {
			t.Errorf("%s: verdicts = %q, want %q", name, got, tt.want)
		}
	}
}

func TestHistoryCountsFailuresInARow(t *testing.T) {
	bad, timeout := status(503, "/up"), Check{Result: Result{Outcome: TimedOut}}

	for name, tt := range map[string]struct {
		scene  []change
		checks []Check
		want   int
	}{
		"of any kind":               {nil, []Check{bad, timeout, bad}, 3},
		"since the last pass":       {nil, []Check{bad, status(200, ""), bad}, 1},
		"past a check that was not": {nil, []Check{bad, {}, bad}, 2},
		"afresh towards a kill":     {with(failingFor(time.Minute)), []Check{bad, bad, timeout}, 1},
	} {
		s := sceneWith(tt.scene)
		s.record(tt.checks...)
		if s.history.Failures != tt.want {
			t.Errorf("%s: failures = %d, want %d", name, s.history.Failures, tt.want)
		}
	}
}
