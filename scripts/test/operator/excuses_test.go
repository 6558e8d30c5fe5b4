package main

import (
	"errors"
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/scripts/test/operator/report"
)

func TestPowerCutExcusesOnlyWhatItExplains(t *testing.T) {
	a := action{operator: &operator{ctx: t.Context()}}
	noProcess := a.runsVersion(&command{}, "1", false)
	for name, c := range map[string]struct {
		disproof error
		booted   int
		excused  bool
	}{
		"no process":              {noProcess, 95, true},
		"no process, much later":  {noProcess, 10, false},
		"no migration":            {a.runsVersion(&command{}, "1", true), 95, false},
		"no process, and no rows": {errors.Join(noProcess, errors.New("rows have not returned")), 95, false},
		"a dead node":             {checkStatusAfter("drain", fsm.NodeDead), 95, true},
		"a lost drain":            {checkStatusAfter("drain", fsm.NodeAlive), 95, false},
		"a lost undrain":          {checkStatusAfter("undrain", fsm.NodeDraining), 95, false},
	} {
		claim := &command{start: at(100), checked: at(110), undoneBy: updates, disproof: c.disproof}
		_, _, violations := checkClaims([]*command{claim, {op: "power-cut", end: at(c.booted)}})
		if (len(violations) == 0) != c.excused {
			t.Errorf("%s: violations = %q, want excused = %t", name, violations, c.excused)
		}
	}
}

func TestUnreadableBackupNeedsAnExplanation(t *testing.T) {
	for name, c := range map[string]struct {
		output  string
		other   command
		excused bool
	}{
		"no fault":              {"no response", command{op: "restore", end: at(105)}, false},
		"a partition":           {"no response", command{op: "partition", end: at(105)}, true},
		"a power cut":           {"no response", command{op: "power-cut", end: at(105)}, true},
		"an earlier partition":  {"no response", command{op: "partition", end: at(10)}, false},
		"an interrupted reboot": {"no response", command{op: "reboot", end: at(10), code: 1}, true},
		"an empty volume":       {report.NoRowsFile, command{op: "power-cut", end: at(105)}, false},
	} {
		open := &command{op: "backup-open", start: at(100)}
		open.disproveOpened(errors.New(c.output))
		if _, _, violations := checkClaims([]*command{open, &c.other}); (len(violations) == 0) != c.excused {
			t.Errorf("%s: violations = %q, want excused = %t", name, violations, c.excused)
		}
	}
}

// afterRewind returns an action for the project red, whose volume has lost the seconds 10 to 20.
func afterRewind(c *command) action {
	o := &operator{commands: []*command{c}, rewinds: map[string][]restore{"red": {{copied: at(10), ended: at(20)}}}}
	return action{operator: o, step: step{project: "red"}}
}

func TestVolumeIsAcceptedOnlyOnce(t *testing.T) {
	for name, c := range map[string]struct {
		accept command
		want   bool
	}{
		"it has succeeded":  {command{object: "red-db", end: at(30)}, false},
		"it has failed":     {command{object: "red-db", end: at(30), code: 1}, true},
		"it still runs":     {command{object: "red-db"}, true},
		"another project's": {command{object: "blue-db", end: at(30)}, true},
	} {
		c.accept.op = "accept"
		if got := afterRewind(&c.accept).awaitsAccept(); got != c.want {
			t.Errorf("%s: awaitsAccept = %t, want %t", name, got, c.want)
		}
	}
}

func TestBackupMayLackOnlyRowsThatItsProjectDropped(t *testing.T) {
	old, current := report.Process{ID: "old"}, report.Process{ID: "current", Started: at(30)}
	for name, c := range map[string]struct {
		other command
		want  []int64
	}{
		"only the rewind":           {command{}, []int64{1, 3}},
		"a restore":                 {command{op: "restore", object: "red-db"}, []int64{3}},
		"a rollback":                {command{op: "rollback-data", object: "red"}, []int64{3}},
		"a later restore":           {command{op: "restore", object: "red-db", start: at(41)}, []int64{1, 3}},
		"another project's restore": {command{op: "restore", object: "blue-db"}, []int64{1, 3}},
	} {
		a := afterRewind(&c.other)
		a.processes = map[string]process{"old": {seen: at(19)}, "current": {seen: at(50)}}
		a.rows = map[string][]row{"red": {{1, at(5), old}, {2, at(15), old}, {3, at(35), current}}}
		got := a.rowsBefore(at(40))
		if !slices.EqualFunc(got, c.want, func(r row, number int64) bool { return r.number == number }) {
			t.Errorf("%s: rowsBefore = %v, want the rows %v", name, got, c.want)
		}
	}
}

func TestOnlyPastCrashesExtendTheTimeToSettle(t *testing.T) {
	stable := recentCrashes{{}}
	restarted := recentCrashes{{Process: report.Process{Started: time.Now().Add(time.Hour)}}}
	other := errors.New("a move is pending")
	tryTwice := func(f func() error) error {
		if f() == nil {
			return nil
		}
		return f()
	}
	for name, c := range map[string]struct {
		results []error
		settles bool
	}{
		"past crashes":               {[]error{other, stable, stable, nil}, true},
		"a backup at the deadline":   {[]error{stable, other, nil}, true},
		"another problem":            {[]error{other, other, nil}, false},
		"a restart":                  {[]error{stable, restarted, nil}, false},
		"a restart in the extension": {[]error{stable, stable, restarted, nil}, false},
		"crashes that never expire":  {[]error{stable, stable, stable, stable, nil}, false},
	} {
		calls := 0
		err := pollUntilSettled(tryTwice, func() error {
			calls++
			return c.results[calls-1]
		})
		if (err == nil) != c.settles {
			t.Errorf("%s: pollUntilSettled = %v, want settled = %t", name, err, c.settles)
		}
	}
}
