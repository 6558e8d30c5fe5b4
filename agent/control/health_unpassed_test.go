package control

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// optionalCheck is what the conversion makes of a healthcheck that nothing awaits.
func optionalCheck(interval, ignoreAfter, startTimeout time.Duration) appspec.Health {
	return appspec.Health{
		Command: []string{"check"}, Failures: 3, Timeout: appspec.Duration(30 * time.Second),
		Interval: appspec.Duration(interval), IgnoreAfter: appspec.Duration(ignoreAfter),
		StartTimeout: appspec.Duration(startTimeout),
	}
}

func failsWith(code int) func(fsm.Container) (ExecResult, error) {
	return func(fsm.Container) (ExecResult, error) { return ExecResult{Code: code, Output: "no queue"}, nil }
}

func passesCheck(fsm.Container) (ExecResult, error) { return ExecResult{}, nil }

// servingWith is true while both rows serve in their first container, with the given UnpassedCheck.
func servingWith(code fsm.CauseCode) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		differs := func(row fsm.Container) bool { return row.UnpassedCheck() != code || row.Restarts.Count > 0 }
		return allPass(2)(v) && !slices.ContainsFunc(v.Rows("acts"), differs)
	}
}

// whileNeverOverdue wraps a condition, and fails if a container is reported or restarted meanwhile.
func whileNeverOverdue(c *fakeCluster, done func(*fsm.State) bool) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		for _, row := range v.Rows("acts") {
			if row.UnpassedCheck() == fsm.CauseCheckNeverPassed || row.Restarts.Count > 0 {
				c.t.Fatalf("a container that is only slow was reported or restarted\n%s", c.dump())
			}
		}
		return done(v)
	}
}

// The check passes after it is ignored, but within its start_period.
func TestNewSlowCheckIsNeitherReportedNorRolledBack(t *testing.T) {
	withTwoNodesAndLeader(t, func(c *fakeCluster) {
		deployWithCheck(c, "unchecked", appspec.Health{Type: appspec.HealthNone}, passesCheck)
		c.waitUntil(time.Minute, "the version without a check", revisionIs(1, fsm.Good))

		deployWithCheck(c, "slow", optionalCheck(3*time.Minute, 5*time.Minute, 10*time.Minute), failsWith(1))
		c.holdsFor(6*time.Minute, "it may be starting", whileNeverOverdue(c, revisionIs(2, fsm.Rolling)))
		isPending := func(row fsm.Container) bool { return row.UnpassedCheck() == fsm.CauseCheckPending }
		if !slices.ContainsFunc(c.View().Rows("acts"), isPending) {
			t.Fatalf("no container serves with a pending check\n%s", c.dump())
		}

		setHealthCommand(c, passesCheck)
		c.waitUntil(time.Minute, "the update is good", whileNeverOverdue(c, revisionIs(2, fsm.Good)))
		c.waitUntil(time.Minute, "all have passed", whileNeverOverdue(c, servingWith("")))
	})
}

func TestCheckThatNeverPassedIsRecordedUntilItPasses(t *testing.T) {
	for name, code := range map[string]int{"it fails": 1, "its program is missing": exitNotFound} {
		t.Run(name, func(t *testing.T) {
			withTwoNodesAndLeader(t, func(c *fakeCluster) {
				deployWithCheck(c, "acts:1", optionalCheck(2*time.Second, time.Minute, 10*time.Minute), failsWith(code))
				c.holdsFor(55*time.Second, "it may be starting", whileNeverOverdue(c, func(*fsm.State) bool { return true }))
				c.waitUntil(time.Minute, "it is recorded", servingWith(fsm.CauseCheckNeverPassed))
				c.waitUntil(time.Minute, "it counts for the rollout", revisionIs(1, fsm.Good))

				if reason := mustRow(t, c, 2).Reason; !strings.HasSuffix(reason, ": no queue") {
					t.Errorf("reason = %q, want the check's output", reason)
				}
				if slices.ContainsFunc(c.View().Events, func(e fsm.Event) bool { return e.Kind == "healthy" }) {
					t.Errorf("an event calls a container healthy\n%s", c.dump())
				}

				setHealthCommand(c, passesCheck)
				c.waitUntil(10*time.Second, "the record is cleared", servingWith(""))
			})
		})
	}
}

func TestUpgradeRecordsABrokenCheckAndRestartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeClusterAt(t, fsm.ExplicitSettingsLevel, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		deployWithCheck(c, "acts:1", optionalCheck(2*time.Second, time.Minute, 10*time.Minute), failsWith(1))
		c.waitUntil(2*time.Minute, "it serves anyway", revisionIs(1, fsm.Good))
		c.holdsFor(2*time.Minute, "nothing is recorded that an older leader would keep", servingWith(""))

		stop()
		c.mustPropose(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: c.View().Applied})
		_, stop = c.startLeader("a")
		c.waitUntil(10*time.Second, "it is recorded", servingWith(fsm.CauseCheckNeverPassed))

		// Without the record, a new leader would take the rows for some that have passed before the new limit.
		deployWithCheck(c, "acts:1", optionalCheck(2*time.Second, 2*time.Minute, 10*time.Minute), failsWith(1))
		c.waitUntil(time.Minute, "a longer limit is in force", revisionIs(2, fsm.Good))
		c.waitUntil(10*time.Second, "it is checked again", servingWith(fsm.CauseCheckNeverPassed))
		stop()
		_, stop = c.startLeader("a")
		defer stop()
		c.holdsFor(time.Minute, "no container fails its check", servingWith(fsm.CauseCheckNeverPassed))
	})
}

func TestStartTimeoutDoesNotRestartForACheckThatWillBeIgnored(t *testing.T) {
	for _, startTimeout := range []time.Duration{15 * time.Second, time.Minute} {
		withTwoNodesAndLeader(t, func(c *fakeCluster) {
			deployWithCheck(c, "acts:1", optionalCheck(2*time.Second, time.Minute, startTimeout), failsWith(1))
			c.waitUntil(2*time.Minute, "the first containers serve", servingWith(fsm.CauseCheckNeverPassed))
			c.waitUntil(time.Minute, "the revision is good", revisionIs(1, fsm.Good))
		})
	}
}

func TestUpdateWithoutAWayBackIsNotRestartedForEver(t *testing.T) {
	withTwoNodesAndLeader(t, func(c *fakeCluster) {
		h := optionalCheck(2*time.Second, 10*time.Second, time.Minute)
		deployWithCheck(c, "passes", h, passesCheck)
		c.waitUntil(5*time.Second, "an earlier build has passed", allPass(2))
		c.mustPropose(fsm.EndRollout{Service: "acts", Revision: 1, Outcome: fsm.Failed})
		c.mustPropose(fsm.StopService{Service: "acts", Stopped: true})
		c.waitUntil(time.Minute, "it has stopped", func(v *fsm.State) bool { return len(v.Rows("acts")) == 0 })

		deployWithCheck(c, "broken", h, failsWith(1))
		c.mustPropose(fsm.StopService{Service: "acts"})
		c.waitUntil(3*time.Minute, "the update fails", revisionIs(2, fsm.Failed))
		c.waitUntil(3*time.Minute, "it serves", allPass(2))
		c.holdsFor(90*time.Second, "no container is restarted", c.sameGenerations(c.generations()))
		if code := mustRow(t, c, 1).UnpassedCheck(); code != fsm.CauseCheckNeverPassed {
			t.Errorf("unpassed check = %q, want %q", code, fsm.CauseCheckNeverPassed)
		}
	})
}

// The command that applies the fix reads the rows as soon as the revision is good.
func TestCheckIsNotOverdueOnceItsTimeoutIsFixed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeClusterAt(t, fsm.SafeDefaultsLevel, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()

		needsAMinute := func(row fsm.Container) (ExecResult, error) {
			timeout := c.View().Services[0].SpecOf(row).Health.Timeout
			return ExecResult{TimedOut: time.Duration(timeout) < time.Minute}, nil
		}
		h := optionalCheck(3*time.Minute, time.Minute, 10*time.Minute)
		deployWithCheck(c, "acts:1", h, needsAMinute)
		c.waitUntil(2*time.Minute, "it counts for the rollout", revisionIs(1, fsm.Good))
		c.waitUntil(time.Minute, "it is recorded", servingWith(fsm.CauseCheckNeverPassed))

		h.Timeout = appspec.Duration(time.Minute)
		deployWithCheck(c, "acts:1", h, needsAMinute)
		c.waitUntil(time.Minute, "the new timeout is in force", revisionIs(2, fsm.Good))
		c.waitUntil(10*time.Second, "the record is cleared", whileNeverOverdue(c, servingWith("")))
	})
}

func TestCheckStaysOverdueAfterAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeClusterAt(t, fsm.SafeDefaultsLevel, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		deployWithCheck(c, "acts:1", optionalCheck(2*time.Second, 5*time.Minute, 10*time.Minute), failsWith(1))
		c.waitUntil(11*time.Minute, "it is recorded", servingWith(fsm.CauseCheckNeverPassed))

		stop()
		_, stop = c.startLeader("a")
		defer stop()
		c.holdsFor(10*time.Second, "it gets no more time", servingWith(fsm.CauseCheckNeverPassed))
	})
}
