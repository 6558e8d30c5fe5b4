package health

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// fails gives the row a number of failures that the leader has not recorded yet.
func fails(verdict Verdict, times int) change {
	return func(s *scene) {
		s.history.Verdict, s.history.Failures = verdict, times
		s.history.StreakSince = ago(time.Duration(times) * time.Second)
	}
}

// failingFor records the row as RowFailingCheck, in rotation.
func failingFor(d time.Duration) change {
	return func(s *scene) {
		fails(Failed, 9)(s)
		s.row.UnhealthySince = ago(d)
	}
}

func outFor(d time.Duration) change {
	return func(s *scene) { s.row.Status, s.row.Since = false, ago(d) }
}

func silentFor(d time.Duration) change {
	return func(s *scene) {
		fails(Timeout, 9)(s)
		s.row.Silent = ago(d)
	}
}

func passingFor(d time.Duration) change {
	return func(s *scene) { s.history.Verdict, s.history.StreakSince = Pass, ago(d) }
}

func doubt(d Doubt) change { return func(s *scene) { s.history.Doubt = d } }

func otherFails(s *scene) {
	s.other.UnhealthySince = ago(time.Second)
	s.ofOther = History{Verdict: Failed, WasHealthy: true, Failures: 1}
}

func noStandIn(s *scene) { s.noStandIn = true }

// database adds a service to the project that has been up for a time, or is down if that is 0.
func database(upFor time.Duration) change {
	return func(s *scene) {
		v := s.view
		v.Services = append(v.Services, fsm.Service{Name: "xdb", Spec: appspec.Spec{Name: "xdb", Project: "shop"}})
		v.Containers = append(v.Containers, fsm.Container{Service: "xdb", Number: 1, Node: "a",
			Desired: fsm.Running, Observed: fsm.Running, Status: upFor > 0, Since: ago(upFor)})
		s.row, s.other = &v.Containers[0], &v.Containers[1]
	}
}

func TestDecide(t *testing.T) {
	const s, m, in, out = time.Second, time.Minute, inRotation, outOfRotation
	const check, silent, closed, down = fsm.RowFailingCheck, fsm.RowUnresponsive, fsm.RowPortClosed, fsm.RowDown

	restarted := func(sc *scene) { sc.service().UnhealthyRestartAt = ago(m) }
	serves := func(sc *scene) { sc.history.Serving = ServesSomething }
	portClosed := func(sc *scene) { sc.row.Code = fsm.CauseClosedPort }
	leaving := func(sc *scene) { sc.leaving = true }
	backoff := func(sc *scene) { sc.row.RetryAt = sc.row.Since + 2000 }
	otherStarts := func(sc *scene) { sc.other.Status, sc.other.WasHealthy = false, false }
	otherFailsLonger := func(sc *scene) { sc.other.UnhealthySince = ago(time.Hour) }
	otherUnchecked := func(sc *scene) { sc.ofOther = History{} }

	for name, tt := range map[string]struct {
		scene      []change
		state      fsm.RowHealth
		inRotation bool
		step       Step
	}{
		"healthy":         {nil, fsm.RowHealthy, in, Wait},
		"not checked yet": {with(fails(Unknown, 0)), "", out, Wait},
		"first pass":      {with(startedAgo(s)), fsm.RowHealthy, in, SetState},
		"starting":        {with(startedAgo(14*s), fails(Refused, 9)), fsm.RowStarting, out, Wait},
		"start timed out": {with(startedAgo(15*s), fails(Refused, 9)), down, out, Restart},

		"fails alone":            {with(fails(Failed, 1)), check, out, SetState},
		"fails alone for 4 s":    {with(failingFor(4*s), outFor(4*s)), check, out, Wait},
		"fails alone for 5 s":    {with(failingFor(5*s), outFor(5*s)), check, out, Restart},
		"the other is unchecked": {with(fails(Failed, 1), otherUnchecked), check, in, SetState},
		"passes for 2 s":         {with(failingFor(m), passingFor(2*s)), "", out, Wait},
		"passes for 3 s":         {with(failingFor(m), passingFor(3*s)), fsm.RowHealthy, in, SetState},

		"all fail":                   {with(fails(Failed, 1), otherFails), check, in, SetState},
		"the other fails too now":    {with(failingFor(4*s), outFor(4*s), otherFails), check, in, SetState},
		"all fail for 4 min":         {with(failingFor(4*m), otherFails), check, in, Wait},
		"all fail for 5 min":         {with(failingFor(5*m), otherFails), check, in, Restart},
		"it is the other's turn":     {with(failingFor(5*m), otherFails, otherFailsLonger), check, in, Wait},
		"the last that answers":      {with(failingFor(9*m), otherStarts), check, in, Wait},
		"no stand-in, 29 s":          {with(failingFor(29*s), otherFails, noStandIn), check, in, Wait},
		"no stand-in, 30 s":          {with(failingFor(30*s), otherFails, noStandIn), check, in, Restart},
		"a restart has not helped":   {with(failingFor(5*m), otherFails, noStandIn, restarted), check, in, Wait},
		"the database is down":       {with(failingFor(4*m), otherFails, noStandIn, database(0)), check, in, Wait},
		"the database is just back":  {with(failingFor(2*m), otherFails, noStandIn, database(29*s)), check, in, Wait},
		"the database is long back":  {with(failingFor(2*m), otherFails, noStandIn, database(30*s)), check, in, Restart},
		"the database keeps leaving": {with(failingFor(5*m), otherFails, noStandIn, database(s)), check, in, Restart},
		"joins a shared failure":     {with(startedAgo(6*s), fails(Failed, 5), serves, otherFails), check, in, SetState},

		"two timeouts":            {with(fails(Timeout, 2)), "", out, Wait},
		"three timeouts":          {with(fails(Timeout, 3)), silent, out, SetState},
		"the only one times out":  {with(fails(Timeout, 3), otherStarts), silent, in, SetState},
		"silent for 59 s":         {with(silentFor(59*s), outFor(59*s)), silent, out, Wait},
		"silent for 60 s":         {with(silentFor(m), outFor(m)), silent, out, Restart},
		"times out, but answers":  {with(fails(Timeout, 3), serves), check, out, SetState},
		"so, but not for so long": {with(failingFor(59*s), outFor(59*s), fails(Timeout, 9), serves), check, out, Wait},

		"port closes":           {with(fails(ClosedPort, 1)), closed, out, SetState},
		"port closed for 4 min": {with(fails(ClosedPort, 9), outFor(4*m), portClosed), closed, out, Wait},
		"port closed for 5 min": {with(fails(ClosedPort, 9), outFor(5*m), portClosed), closed, out, Restart},

		"crash":                {with(fails(Crash, 1)), down, out, Restart},
		"refused":              {with(fails(Refused, 1)), down, out, Restart},
		"a new version fails":  {with(fails(Failed, 1), notRolledOut), down, out, Restart},
		"the failure is held":  {with(fails(Refused, 1), doubt(Doubt{Held: true})), "", out, Wait},
		"its node disagrees":   {with(fails(Refused, 1), doubt(Doubt{NeedsOpinion: true, Owner: OwnerDisagrees})), "", out, Wait},
		"its node agrees":      {with(fails(Refused, 1), doubt(Doubt{NeedsOpinion: true, Owner: OwnerAgrees})), down, out, Restart},
		"its node is silent":   {with(fails(Refused, 1), doubt(Doubt{NeedsOpinion: true, Owner: OwnerUnreachable})), down, out, SetState},
		"its node drains":      {with(fails(Refused, 9), outFor(time.Hour), leaving), down, out, Wait},
		"in backoff":           {with(fails(Failed, 1), outFor(s), backoff), down, out, Restart},
		"recovered in backoff": {with(fails(Failed, 1), otherFails, backoff), check, in, SetState},
	} {
		sc := sceneWith(tt.scene)
		rule, step := NewPolicy(sc.view, sc, now).Decide(*sc.service(), *sc.row)
		if rule.State != tt.state || rule.InRotation != tt.inRotation || step != tt.step {
			t.Errorf("%s: state %q, in rotation %t, step %d; want %q, %t, %d",
				name, rule.State, rule.InRotation, step, tt.state, tt.inRotation, tt.step)
		}
	}
}

func TestEveryStateEndsWithARuleThatAlwaysApplies(t *testing.T) {
	for _, state := range []fsm.RowHealth{fsm.RowStarting, fsm.RowHealthy, fsm.RowFailingRequests, fsm.RowFailingCheck,
		fsm.RowUnresponsive, fsm.RowPortClosed, fsm.RowDown, fsm.RowBackingOff} {
		var last Rule
		for _, rule := range table {
			if rule.State == state {
				last = rule
			}
		}
		if last.State != state || last.when != always {
			t.Errorf("the last rule of %q is %+v", state, last)
		}
	}
}
