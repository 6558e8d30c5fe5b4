package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func withHost(host string) func(*appspec.Spec) { return func(s *appspec.Spec) { s.Health.Host = host } }

func withReadyPath(path string) func(*appspec.Spec) {
	return func(s *appspec.Spec) { s.Ready = &appspec.Probe{Path: path} }
}

// withTCPHealth leaves health.host to the other checks.
func withTCPHealth(s *appspec.Spec) { s.Health.Type, s.Health.Path = appspec.HealthTCP, "" }

// asCompose gives a spec the long deadlines of a Compose service.
func asCompose(s *appspec.Spec) {
	s.Health.StartTimeout, s.Rollout.HealthyWithin = appspec.Duration(10*time.Minute), appspec.Duration(20*time.Minute)
}

// waitUndisturbed waits for a condition, and fails if a container restarts or loses its traffic meanwhile.
func (c *readyCluster) waitUndisturbed(d time.Duration, what string, done func(*fsm.State) bool) {
	c.t.Helper()
	same, ready := c.sameGenerations(c.generations()), readyRowsAre(readyNumbers(c.View())...)
	c.waitUntil(d, what, func(v *fsm.State) bool {
		if !same(v) || !ready(v) {
			c.t.Fatalf("a container was disturbed before %s\n%s", what, c.dump())
		}
		return done(v)
	})
}

func (c *readyCluster) expectFailure(revision uint64, want string) {
	c.t.Helper()
	sv, _ := c.View().Service("acts")
	if r := sv.Revisions[revision-1]; r.Outcome != fsm.Failed || !strings.Contains(r.Reason, want) {
		c.t.Errorf("revision %d is %s: %s; want it to fail with %q", revision, r.Outcome, r.Reason, want)
	}
}

func TestWrongCheckIsRolledBackWithoutDisturbingContainers(t *testing.T) {
	unchanged := func(*appspec.Spec) {}
	defaultPath := func(s *appspec.Spec) { s.Image, s.Health.Path = "photos", "/api/v1/_health" }
	onlyReadyHasHost := func(s *appspec.Spec) { withTCPHealth(s); withReadyPath("/health")(s) }
	for name, test := range map[string]struct {
		base, mistake func(*appspec.Spec)
		reason        string
	}{
		"host":                  {unchanged, withHost(unknownHost), "GET /health returned 404"},
		"host, default path":    {defaultPath, withHost(unknownHost), "GET /api/v1/_health returned 404"},
		"host of ready":         {onlyReadyHasHost, withHost(unknownHost), "GET /health returned 404"},
		"timeout":               {withHost(slowHost), func(s *appspec.Spec) { s.Health.Timeout = appspec.Duration(slowHostDelay / 2) }, "timeout"},
		"first readiness check": {unchanged, withReadyPath("/typo"), "GET /typo returned 500"},
		"other readiness check": {withReadyPath("/health"), withReadyPath("/typo"), "GET /typo returned 500"},
		"rollout.check":         {unchanged, func(s *appspec.Spec) { s.Rollout.Check = &appspec.Probe{Path: "/typo"} }, "GET /typo returned 500"},
	} {
		t.Run(name, func(t *testing.T) {
			withReadyCluster(t, specWithImage("acts:1", asCompose, test.base), func(c *readyCluster) {
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", asCompose, test.base, test.mistake)})
				c.waitUndisturbed(5*time.Second, "the failure is shown", func(v *fsm.State) bool {
					return strings.Contains(fmt.Sprint(Upcoming(v, nowMillis(), nil)), test.reason)
				})
				c.stopLeader()
				c.lead("b")
				c.waitUndisturbed(time.Minute, "the rollback is good", revisionIs(3, fsm.Good))
				c.expectFailure(2, test.reason)
			})
		})
	}
}

func TestWorkingCheckTakesEffect(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1"), func(c *readyCluster) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withHost("shop.test"), withReadyPath("/health"))})
		c.waitUndisturbed(5*time.Second, "revision 2 is good", revisionIs(2, fsm.Good))
		sv, _ := c.View().Service("acts")
		for _, row := range c.View().Rows("acts") {
			if s := sv.SpecOf(row); s.Health.Host != "shop.test" || s.Ready == nil {
				t.Errorf("row %+v has the checks %+v and %+v, want the new ones", row, s.Health, s.Ready)
			}
		}
	})
}

func TestNewReadinessCheckNeverGetsTheOldHost(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withTCPHealth, withHost(unknownHost)), func(c *readyCluster) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withTCPHealth, withHost("shop.test"), withReadyPath("/health"))})
		c.waitUndisturbed(10*time.Second, "revision 2 is good", revisionIs(2, fsm.Good))
	})
}

func TestWrongSecretOfAReadinessCheckIsRolledBack(t *testing.T) {
	withPassword := func(value string) func(*appspec.Spec) {
		return func(s *appspec.Spec) {
			s.Ready = &appspec.Probe{Command: []string{"ready", "${secret:PASSWORD}"}}
			s.SecretArgs = map[string]string{"PASSWORD": value}
		}
	}
	withReadyCluster(t, specWithImage("acts:1", withPassword("right")), func(c *readyCluster) {
		c.passIf(func(fsm.Container) bool {
			sv, _ := c.View().Service("acts")
			return sv.Spec.SecretArgs["PASSWORD"] == "right"
		})
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withPassword("typo"))})
		c.waitUntil(time.Minute, "the rollback is good", revisionIs(3, fsm.Good))
		c.expectFailure(2, "ready.command exited with code 1")
	})
}

func TestNewHealthCheckRepairsContainersThatFailTheOldOne(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withHost("old.test")), func(c *readyCluster) {
		c.net.locked(func() { c.net.unknownHost = "old.test" })
		noneIsHealthy := func(v *fsm.State) bool { return countHealthy(v.Containers) == 0 }
		c.waitUntil(5*time.Second, "none is healthy", noneIsHealthy)
		c.holdsFor(5*time.Minute, "none is healthy", noneIsHealthy)
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withHost("new.test"))})
		c.waitUntil(10*time.Second, "revision 2 is good", revisionIs(2, fsm.Good))
	})
}

func TestNewReadinessCheckNeedsOnlyThePrimary(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReadyPath("/health")), func(c *readyCluster) {
		c.passIf(func(row fsm.Container) bool { return row.Number == 2 })
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withReady)})
		c.waitUntil(5*time.Second, "only 2 is ready", func(v *fsm.State) bool {
			if !slices.Contains(readyNumbers(v), 2) {
				t.Fatalf("the primary is not ready\n%s", c.dump())
			}
			return readyRowsAre(2)(v) && revisionIs(2, fsm.Good)(v)
		})
	})
}

func TestLaterEditDoesNotPutAWrongCheckInForce(t *testing.T) {
	for name, edit := range map[string]func(*appspec.Spec){
		"same containers": func(s *appspec.Spec) { s.Compress = true },
		"new containers":  func(s *appspec.Spec) { s.Image = "acts:2" },
	} {
		t.Run(name, func(t *testing.T) {
			withReadyCluster(t, specWithImage("acts:1"), func(c *readyCluster) {
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withHost(unknownHost))})
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withHost(unknownHost), edit)})
				c.waitUntil(time.Minute, "the rollback is good", func(v *fsm.State) bool {
					if !readyRowsAre(1, 2, 3)(v) {
						t.Fatalf("a container lost its traffic\n%s", c.dump())
					}
					return revisionIs(4, fsm.Good)(v)
				})
			})
		})
	}
}

func TestNewTimeoutSparesTheOldContainers(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withHost(slowHost)), func(c *readyCluster) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withHost(slowHost), func(s *appspec.Spec) {
			s.Health.Timeout = appspec.Duration(slowHostDelay / 2)
		})})
		c.waitUntil(time.Minute, "the rollback is good", func(v *fsm.State) bool {
			if !readyRowsAre(1, 2, 3)(v) {
				t.Fatalf("an old container lost its traffic\n%s", c.dump())
			}
			return revisionIs(3, fsm.Good)(v)
		})
	})
}

func TestStoppedServiceIsJudgedWhenItStarts(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", asCompose), func(c *readyCluster) {
		c.mustPropose(fsm.StopService{Service: "acts", Stopped: true})
		c.waitUntil(time.Minute, "it has stopped", func(v *fsm.State) bool { return len(v.Rows("acts")) == 0 })
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", asCompose, withHost(unknownHost))})
		c.holdsFor(time.Hour, "revision 2 waits", revisionIs(2, fsm.Rolling))
		c.mustPropose(fsm.StopService{Service: "acts"})
		c.waitUntil(5*time.Second, "all are ready", readyRowsAre(1, 2, 3))
		c.waitUndisturbed(time.Minute, "the rollback is good", revisionIs(3, fsm.Good))
		c.expectFailure(2, "returned 404")
	})
}

func TestNewBuildWithAWrongReadinessCheckIsRolledBack(t *testing.T) {
	for _, order := range []string{"", appspec.StopFirst} {
		withOrder := func(s *appspec.Spec) { s.Rollout.Order = order }
		withReadyCluster(t, specWithImage("acts:1", withOrder), func(c *readyCluster) {
			c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withOrder, withReadyPath("/typo"))})
			c.waitUntil(5*time.Minute, "the rollback is good", revisionIs(3, fsm.Good))
			c.expectFailure(2, "GET /typo returned 500")
		})
	}
}

func TestBuildThatIsNeverReadyIsNotGood(t *testing.T) {
	stopFirst := func(s *appspec.Spec) { s.Rollout.Order = appspec.StopFirst }
	withReadyCluster(t, specWithImage("acts:1", withReady, stopFirst), func(c *readyCluster) {
		c.passIf(func(row fsm.Container) bool { return row.Image == "acts:1" })
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withReady, stopFirst)})
		c.holdsFor(10*time.Minute, "revision 2 waits", revisionIs(2, fsm.Rolling))
		c.passIf(func(fsm.Container) bool { return true })
		c.waitUntil(time.Minute, "revision 2 is good", revisionIs(2, fsm.Good))
	})
}

func TestIgnoredHealthCommandDoesNotFailATrial(t *testing.T) {
	optional := func(s *appspec.Spec) {
		s.Health.Command, s.Health.IgnoreAfter = []string{"check"}, appspec.Duration(time.Second)
	}
	withReadyCluster(t, specWithImage("acts:1", optional), func(c *readyCluster) {
		c.stopLeader()
		c.passIf(func(fsm.Container) bool { return false })
		for _, row := range c.View().Containers { // otherwise the rows would show that the command has passed
			c.mustPropose(fsm.Relaunch{Row: row.Row(), Node: row.Node, Port: row.Port})
		}
		c.lead("a")
		c.waitUntil(10*time.Second, "the command is ignored", allPass(3))

		longer := func(s *appspec.Spec) { s.Health.Timeout *= 2 }
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", optional, longer)})
		c.waitUndisturbed(10*time.Second, "revision 2 is good", revisionIs(2, fsm.Good))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", optional, longer, func(s *appspec.Spec) { s.Health.IgnoreAfter = 0 })})
		c.waitUndisturbed(time.Minute, "the rollback is good", revisionIs(4, fsm.Good))
		c.expectFailure(3, "health.command exited with code 1")
	})
}

func TestNewBuildKeepsTheOldReadinessCheckUntilItsOwnPasses(t *testing.T) {
	for path, want := range map[string]fsm.Outcome{"/typo": fsm.Failed, "/health": fsm.Good} {
		withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
			c.passIf(func(row fsm.Container) bool { return row.Number == 1 })
			c.waitUntil(2*time.Second, "only 1 is ready", readyRowsAre(1))
			c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withReadyPath(path))})
			lastServed := nowMillis()
			c.waitUntil(10*time.Minute, "the update has ended", func(v *fsm.State) bool {
				if len(readyNumbers(v)) > 0 {
					lastServed = nowMillis()
				} else if nowMillis()-lastServed > 5000 { // in virtual time; a primary's restart is a pause
					t.Fatalf("no container is ready\n%s", c.dump())
				}
				sv, _ := v.Service("acts")
				return sv.Revisions[1].Outcome == want && sv.Newest().Outcome == fsm.Good
			})
		})
	}
}

func TestShorterStartTimeoutWaitsForTheNextBuild(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", asCompose), func(c *readyCluster) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", func(s *appspec.Spec) { s.Health.StartTimeout = appspec.Duration(time.Second) })})
		c.waitUntil(5*time.Second, "revision 2 is good", revisionIs(2, fsm.Good))
		row, _ := c.View().Container("acts", 1)
		if got := time.Duration(startLimit(c.View(), row)) * time.Millisecond; got != 10*time.Minute {
			t.Errorf("a container has %s to start, want the 10 minutes with which it was seen to", got)
		}
	})
}
