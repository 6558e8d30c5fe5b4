package notify

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

var fullDisk = Problem{Key: "disk@n3", Node: "n3", Summary: "1 GiB is free"}

func updateFailure(service string) fsm.Note {
	return fsm.Note{What: "roll-out-failed", Service: service}
}

func respondWith(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

func neverRespond(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func TestProblemIsReportedOnceWhileLeadersAndTextsChange(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.observeFor(55*time.Second, fullDisk)
		c.observeFor(time.Minute)
		c.observeFor(55*time.Second, fullDisk)
		c.expect("ops")
		c.elect("n2")
		c.observeFor(10*time.Second, Problem{Key: fullDisk.Key, Summary: "nothing is free"})
		c.expect("ops", "problem disk@n3")
		c.elect("n3")
		before := c.store.View().Applied
		if c.observeFor(time.Hour, fullDisk); c.store.View().Applied != before {
			c.Error("an unchanged problem was written to the log")
		}
		c.observeFor(20 * time.Second)
		c.expect("ops", "resolved disk@n3")
		c.advance(forgetAfter)
		if n := c.store.View().Notifications; len(n.Alerts)+len(n.Queue) > 0 {
			c.Errorf("notifications = %+v, want no alert and no notice", n)
		}
	})
}

func TestUnknownOrExpectedProblemNeitherBeginsNorEnds(t *testing.T) {
	for _, seen := range []Observation{{Unreachable: []string{"n3"}}, {Problems: []Problem{{Key: fullDisk.Key, Expected: true}}}} {
		withCluster(t, func(c *testCluster) {
			c.observeFor(30*time.Second, fullDisk)
			c.locked(func() { c.seen = seen })
			c.advance(time.Hour)
			c.expect("ops")
			c.observeFor(2*time.Minute, fullDisk)
			c.locked(func() { c.seen = seen })
			c.advance(time.Hour)
			c.expect("ops", "problem disk@n3")
		})
	}
}

func TestFlappingDoesNotFlood(t *testing.T) {
	for period, want := range map[time.Duration]int{10 * time.Second: 2, 2 * time.Minute: 4, 10 * time.Minute: 6} {
		withCluster(t, func(c *testCluster) {
			for range 20 {
				c.observeFor(period, fullDisk)
				c.observeFor(period)
			}
			c.advance(time.Hour)
			if got := c.take("ops"); len(got) != want || !strings.Contains(got[want-1].body, `"type":"resolved"`) {
				c.Errorf("every %s: messages = %q, want %d that end with an all-clear", period, got, want)
			}
		})
	}
}

func TestFailuresAreReportedAtOnce(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.commit(updateFailure("shop"))
		c.commit(fsm.Note{What: "rolled-back", Service: "manual", By: "alice"})
		c.commit(fsm.Note{What: "rolled-back", Service: "blog", By: "orchd"})
		c.commit(fsm.Note{What: "backup-failed", Reason: "volume db: restic: locked"})
		c.commit(fsm.Note{What: "standby-failed", Reason: "db: no space"})
		c.commit(fsm.Note{What: "standby-failed", Reason: "files: volume files began to move during the copy"})
		c.commit(fsm.Note{What: "verify-failed", Reason: "db: exit code 1"})
		c.elect("n2")
		c.advance(10 * time.Second)
		c.expect("ops", "failure update:shop", "failure update:blog",
			"problem backup:db/backup", "problem backup:db/copy", "problem backup:db/verification")
	})
}

func TestJobThatFailsEveryOtherMinuteDoesNotFlood(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		for range 60 {
			c.commit(fsm.Note{What: "job-failed", Service: "shop", Reason: "mail: exit code 1"})
			c.observeFor(time.Minute, Problem{Key: "job:shop/mail"})
			c.observeFor(time.Minute)
		}
		c.expect("ops", "problem job:shop/mail", "resolved job:shop/mail", "problem job:shop/mail")
	})
}

func TestNewLeaderRepeatsOnlyTheUnrecordedMessage(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.handle("ops", func(http.ResponseWriter, *http.Request) { c.elect("n2") })
		c.commit(updateFailure("a"))
		c.commit(updateFailure("b"))
		c.advance(time.Hour)
		if got := c.expect("ops", "failure update:a", "failure update:a", "failure update:b"); got[0] != got[1] || got[1].id == got[2].id {
			c.Errorf("requests = %q, want one ID and body for each notice", got)
		}
	})
}

func TestDeadTargetBlocksNoOtherAndCatchesUp(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.addTarget("dead", fsm.NotifyJSON)
		c.handle("dead", neverRespond)
		c.commit(updateFailure("a"))
		c.commit(updateFailure("b"))
		c.advance(passInterval)
		c.expect("ops", "failure update:a", "failure update:b")
		c.advance(time.Hour)
		if attempts, f := len(c.take("dead")), c.target("dead").Failure; attempts > 15 || f.Reason != "it did not respond within 10s" {
			c.Errorf("%d attempts and failure %+v, want a backoff and a timeout", attempts, f)
		}
		c.handle("dead", nil)
		c.advance(2 * maxRetryDelay)
		c.expect("dead", "failure update:a", "failure update:b")
		if f := c.target("dead").Failure; f.Count != 0 {
			c.Errorf("failure after a delivery = %+v, want none", f)
		}
	})
}

func TestRetryAfterHoldsForTheNextLeader(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.handle("ops", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "120")
			w.WriteHeader(http.StatusTooManyRequests)
		})
		c.commit(updateFailure("a"))
		c.advance(passInterval)
		c.elect("n2")
		c.advance(110 * time.Second)
		c.expect("ops", "failure update:a")
		c.advance(20 * time.Second)
		c.expect("ops", "failure update:a")
	})
}

func TestUndeliverableNoticeIsDroppedAndCounted(t *testing.T) {
	for code, within := range map[int]time.Duration{http.StatusBadRequest: time.Minute, http.StatusBadGateway: giveUpAfter + time.Hour} {
		withCluster(t, func(c *testCluster) {
			c.handle("ops", respondWith(code))
			c.commit(updateFailure("a"))
			c.advance(within)
			if got := c.target("ops"); got.Dropped != 1 || got.DeliveredAt != 0 || len(c.store.View().Notifications.Queue) > 0 {
				c.Errorf("after %d: target = %+v, want one dropped notice", code, got)
			}
		})
	}
}

func TestManyProblemsAreBatchedAndNoneIsLost(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.addTarget("chat", fsm.NotifyDiscord)
		var problems []Problem
		for i := range 100 {
			problems = append(problems, Problem{Key: fmt.Sprint(i), Summary: "service shop: 0 of 3 containers are healthy"})
		}
		c.observeFor(5*time.Minute, problems...)
		chat := c.take("chat")
		if notices := strings.Count(fmt.Sprint(chat), "PROBLEM"); notices != 100 || len(chat) > 5 || len(c.take("ops")) != 100 {
			c.Errorf("%d notices in %d chat messages, want 100 in a few, and 100 as JSON", notices, len(chat))
		}
	})
}

// commit fails the test if a command is too long or is refused.
func TestExcessiveProblemsStayWithinTheLimits(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		var problems []Problem
		long := strings.Repeat("<", maxAdvice+1)
		for i := range fsm.MaxAlerts + 10 {
			problems = append(problems, Problem{Key: fmt.Sprint(long, i), Summary: long, Advice: long})
		}
		c.observeFor(6*time.Minute, problems...)
		if got := len(c.take("ops")); got != fsm.MaxAlerts {
			c.Errorf("%d messages, want %d", got, fsm.MaxAlerts)
		}
		c.commit(fsm.Note{What: "job-failed", Service: "shop", Reason: "mail: exit code 1"})
		c.advance(passInterval)
		c.expect("ops", "failure job:shop/mail")
	})
}

func TestHeartbeatNeedsALeader(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.addTarget("pulse", fsm.NotifyHeartbeat)
		c.observeFor(10*time.Minute, fullDisk)
		c.elect("")
		c.advance(10 * time.Minute)
		if got := len(c.take("pulse")); got != 10 {
			c.Errorf("%d heartbeats, want 10", got)
		}
	})
}

func TestNothingIsObservedWithoutTargets(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.commit(fsm.RemoveNotifyTarget{Name: "ops"})
		c.locked(func() { c.observations = 0 })
		c.commit(updateFailure("earlier"))
		if c.advance(time.Hour); c.observations > 0 {
			c.Errorf("%d observations, want none", c.observations)
		}
		c.addTarget("ops", fsm.NotifyJSON)
		c.advance(time.Minute)
		c.expect("ops")
	})
}

func TestOneNodeReportsNoLeader(t *testing.T) {
	for name, meanwhile := range map[string]func(*testCluster){
		"nothing else":      func(*testCluster) {},
		"the reporter dies": func(c *testCluster) { c.stop["n2"]() },
		"a lower ID starts": func(c *testCluster) { c.start("n1") },
		"all restart":       func(c *testCluster) { c.stop["n2"](); c.stop["n3"](); c.start("n2", "n3") },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(c *testCluster) {
				c.stop["n1"]()
				c.elect("")
				c.advance(55 * time.Second)
				c.expect("ops")
				c.advance(15 * time.Second)
				c.expect("ops", "problem no-leader")
				meanwhile(c)
				c.advance(10 * time.Minute)
				c.elect("n3")
				c.advance(time.Minute)
				c.expect("ops", "resolved no-leader")
			})
		})
	}
}

func TestNextNodeReportsNoLeaderIfTheFirstCannot(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.locked(func() { c.leader, c.offline = "", "n1" })
		c.advance(10 * time.Minute)
		c.expect("ops", "problem no-leader")
	})
}

func TestFlappingQuorumDoesNotFlood(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		for range 20 {
			c.elect("")
			c.advance(2 * time.Minute)
			c.elect("n1")
			c.advance(time.Minute)
		}
		c.advance(10 * time.Minute)
		c.expect("ops", "problem no-leader", "resolved no-leader", "problem no-leader", "resolved no-leader")
	})
}

func TestPlanOutageConsidersPeers(t *testing.T) {
	v := &fsm.State{Events: []fsm.Event{{Kind: leaderRestoredEvent, ID: "old"}}}
	if _, send := planOutage(v, "n1", Outage{}, map[string]Peer{"n2": {HasLeader: true}}, time.Hour, 0); send {
		t.Error("an outage is reported although a peer has a leader")
	}
	outdated := map[string]Peer{"n2": {Outage: Outage{ID: "old", Notified: []string{"ops"}}}}
	if o, send := planOutage(v, "n1", Outage{}, outdated, time.Hour, 0); !send || len(o.Notified) > 0 {
		t.Errorf("outage = %+v, send = %t, want a new one", o, send)
	}
}
