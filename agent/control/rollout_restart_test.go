package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// chain is a cluster whose services each depend on the one before.
type chain struct {
	*fakeCluster
	names []string
	// firstDeployment is how long it took until all services were rolled out.
	firstDeployment time.Duration
}

func withChain(t *testing.T, level, length int, change func(*appspec.Spec), test func(c chain)) {
	synctest.Test(t, func(t *testing.T) {
		c := chain{fakeCluster: newFakeClusterAt(t, level, "a")}
		defer c.startRunners(&fakeRunner{c: c.fakeCluster, node: "a", startDelay: 10 * time.Millisecond})()
		_, stop := c.startLeader("a")
		defer stop()

		for i := range length {
			spec := testSpec(1)
			spec.Name, spec.Private, spec.Routes = fmt.Sprintf("s%02d", i), true, nil
			spec.Rollout.Steady, spec.Scale.Max = 0, 3
			if i > 0 {
				spec.DependsOn = map[string]string{c.names[i-1]: appspec.ConditionHealthy}
			}
			change(&spec)
			c.mustPropose(fsm.PutService{Spec: spec.WithDefaults()})
			c.names = append(c.names, spec.Name)
		}

		c.firstDeployment = c.waitUntil(time.Hour, "the first deployment", allRolledOut)
		test(c)
	})
}

func unchanged(*appspec.Spec) {}

func stopFirst(s *appspec.Spec) { s.Rollout.Order = appspec.StopFirst }

func withoutCheck(s *appspec.Spec) {
	s.Health, s.Rollout.Order = appspec.Health{Type: appspec.HealthNone}, appspec.StartFirst
}

func allRolledOut(v *fsm.State) bool {
	return !slices.ContainsFunc(v.Services, func(sv fsm.Service) bool { return sv.Newest().Outcome != fsm.Good })
}

func (c chain) service(name string) fsm.Service {
	sv, _ := c.View().Service(name)
	return sv
}

func (c chain) restart(name string) {
	time.Sleep(time.Millisecond)
	c.mustPropose(fsm.PutService{Spec: c.service(name).Spec, Restart: time.Now().String()})
}

// restartAll restarts the services as orchctl does. It calls check with the states in between.
func (c chain) restartAll(check func(v *fsm.State)) time.Duration {
	began := time.Now()
	for _, name := range c.names {
		c.restart(name)
		c.waitUntil(time.Minute, "the next service may restart", func(v *fsm.State) bool {
			check(v)
			sv, _ := v.Service(name)
			return v.AllowsDependents(sv) || sv.Newest().Outcome == fsm.Good
		})
	}

	c.waitUntil(time.Minute, "the restart", func(v *fsm.State) bool {
		check(v)
		return allRolledOut(v)
	})
	return time.Since(began)
}

// crashAfter ends the containers of a restart once they have been healthy for some time.
func (c chain) crashAfter(v *fsm.State, name string, lifetime time.Duration) {
	for _, row := range v.Rows(name) {
		if row.Build == 2 && row.Status && nowMillis()-row.Since >= lifetime.Milliseconds() {
			c.crash(row)
		}
	}
}

func (c chain) crash(row fsm.Container) {
	_, _ = c.Propose(c.t.Context(), fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number,
		Generation: row.Generation, Phase: fsm.Stopped, Reason: "exit code 3"})
}

// wantUntouched fails unless the first container of a service still serves from before the restart.
func (c chain) wantUntouched(v *fsm.State, name string) {
	c.t.Helper()
	if row, _ := v.Container(name, 1); row.Build != 1 || !v.InRotation(row) {
		c.t.Fatalf("the working container was stopped: %+v", row)
	}
}

func (c chain) stuckReason(name string) string {
	v := c.View()
	return StuckReason(v, c.service(name), UnplacedRows(v, nowMillis()), nowMillis())
}

func wantOneWait(t *testing.T, what string, took, wait time.Duration) {
	t.Helper()
	if took < wait || took >= 2*wait {
		t.Errorf("%s took %s of virtual time, want one wait of %s", what, took, wait)
	}
}

func TestChainWaitsOnce(t *testing.T) {
	for name, change := range map[string]func(*appspec.Spec){
		"start-first": unchanged,
		"replicas":    func(s *appspec.Spec) { s.Scale.Min = 3 },
		"no check":    withoutCheck,
		"a stop-first database": func(s *appspec.Spec) {
			if s.Name == "s00" {
				stopFirst(s)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			length := 8
			if name == "start-first" {
				length = 30
			}

			withChain(t, fsm.NewestLevel, length, change, func(c chain) {
				wantOneWait(t, "the first deployment", c.firstDeployment, 10*time.Second)

				took := c.restartAll(func(v *fsm.State) {
					for _, sv := range v.Services {
						if n := len(v.Rotation(sv.Name)); n < sv.Spec.Scale.Min && !v.ServiceStopsFirst(sv) {
							t.Fatalf("%d containers of %s serve, want %d", n, sv.Name, sv.Spec.Scale.Min)
						}
					}
				})
				if name == "no check" { // after the stand-ins, the containers themselves wait together
					took -= appspec.ProvenSteady
				}
				wantOneWait(t, "the restart", took, appspec.ProvenSteady)

				for i, name := range c.names[1:] {
					dependency := c.View().Rows(c.names[i])[c.service(name).Spec.Scale.Min-1]
					if row := c.View().Rows(name)[0]; row.Began < dependency.Since {
						t.Errorf("%s was replaced before its dependency was healthy", name)
					}
				}
			})
		})
	}
}

func TestRestartKeepsTheLongWait(t *testing.T) {
	explicit := func(s *appspec.Spec) { s.Rollout.Steady = appspec.Duration(10 * time.Second) }
	for name, tt := range map[string]struct {
		level  int
		change func(*appspec.Spec)
		image  string
	}{
		"before the upgrade is finished": {fsm.SafeDefaultsLevel - 1, unchanged, "acts:1"},
		"with an explicit steady":        {fsm.NewestLevel, explicit, "acts:1"},
		"with another image":             {fsm.NewestLevel, unchanged, "acts:2"},
	} {
		t.Run(name, func(t *testing.T) {
			withChain(t, tt.level, 1, tt.change, func(c chain) {
				spec := c.service("s00").Spec
				spec.Image = tt.image
				c.mustPropose(fsm.PutService{Spec: spec, Restart: "again"})
				if took := c.waitUntil(time.Minute, "the restart", allRolledOut); took < 10*time.Second {
					t.Errorf("the restart took %s, want at least 10s", took)
				}
			})
		})
	}
}

func TestRestartThatCrashesAfterASecondReplacesNothing(t *testing.T) {
	withChain(t, fsm.NewestLevel, 1, unchanged, func(c chain) {
		c.restart("s00")
		c.waitUntil(time.Minute, "the rollback", func(v *fsm.State) bool {
			c.crashAfter(v, "s00", time.Second)
			c.wantUntouched(v, "s00")
			return c.service("s00").Revisions[1].Outcome == fsm.Failed
		})
	})
}

func TestRestartWaitsForASlowDependency(t *testing.T) {
	slowDatabase := func(s *appspec.Spec) {
		if s.Name == "s00" {
			s.Rollout.Steady = appspec.Duration(time.Minute)
		}
	}

	for name, exits := range map[string]bool{"quietly": false, "while its stand-in exits": true} {
		t.Run(name, func(t *testing.T) {
			withChain(t, fsm.NewestLevel, 2, slowDatabase, func(c chain) {
				c.restart("s00")
				c.restart("s01")
				began := time.Now()
				c.waitUntil(time.Minute, "most of the dependency's wait", func(v *fsm.State) bool {
					if exits && time.Since(began) < 10*time.Second {
						c.crashAfter(v, "s01", 100*time.Millisecond)
					}
					c.wantUntouched(v, "s01")
					return time.Since(began) > 55*time.Second
				})

				c.waitUntil(2*time.Minute, "the restart", allRolledOut)
				if got := c.service("s01").Newest(); got.Number != 2 {
					t.Errorf("newest revision = %+v, want the restart", got)
				}
			})
		})
	}
}

func TestRolloutGoesOnWhenItsContainerBecomesSteady(t *testing.T) {
	brief := func(s *appspec.Spec) { s.Rollout.Steady = appspec.Duration(1100 * time.Millisecond) }
	withChain(t, fsm.NewestLevel, 1, brief, func(c chain) {
		if waited := c.service("s00").Newest().Ended - c.View().Rows("s00")[0].Since; waited != 1100 {
			t.Errorf("the rollout ended after %d ms of health, want 1100", waited)
		}
	})
}

func TestIdleContainerStopsSoonAfterTheProxiesKnowOfItsDrain(t *testing.T) {
	withChain(t, fsm.NewestLevel, 1, unchanged, func(c chain) {
		c.locked(func() { c.lag["a"] = 5 })
		c.mustPropose(fsm.StopService{Service: "s00", Stopped: true})
		c.holdsFor(time.Millisecond, "it runs", func(v *fsm.State) bool { return len(v.Rows("s00")) == 1 })

		c.locked(func() { c.lag["a"] = 0 })
		c.waitUntil(drainInterval/2, "it stops", func(v *fsm.State) bool { return len(v.Rows("s00")) == 0 })
	})
}

func TestRestartWaitsForTheDependencyOfASkippedService(t *testing.T) {
	withChain(t, fsm.NewestLevel, 3, unchanged, func(c chain) {
		c.mustPropose(fsm.StopService{Service: "s01", Stopped: true})
		c.restart("s00")
		c.restart("s02")
		if got := restartObstacle(c.View(), c.service("s02"), nowMillis()); !strings.HasSuffix(got, " s00") {
			t.Errorf("s02 is %q, want a wait for s00", got)
		}
	})
}

func TestStandInDoesNotVouchForAContainerWithoutACheck(t *testing.T) {
	withChain(t, fsm.NewestLevel, 1, withoutCheck, func(c chain) {
		c.restart("s00")
		c.waitUntil(time.Minute, "the end of the restart", func(v *fsm.State) bool {
			if row, _ := v.Container("s00", 1); row.Build == 2 && row.Status && nowMillis()-row.Since >= 300 {
				c.crash(row)
			}
			return c.service("s00").Revisions[1].Outcome != fsm.Rolling
		})
		if got := c.service("s00").Revisions[1].Outcome; got != fsm.Failed {
			t.Errorf("outcome = %s, want %s", got, fsm.Failed)
		}
	})
}

func TestRestartKeepsItsContainersWhileItsDependencyIsDown(t *testing.T) {
	for name, change := range map[string]func(*appspec.Spec){"start-first": unchanged, "stop-first": stopFirst} {
		t.Run(name, func(t *testing.T) {
			withDatabase := func(s *appspec.Spec) {
				change(s)
				if s.Name == "s00" {
					stopFirst(s)
				}
			}

			withChain(t, fsm.NewestLevel, 2, withDatabase, func(c chain) {
				c.restart("s00")
				c.restart("s01")
				began := time.Now()
				c.waitUntil(time.Minute, "the dependency has crashed for a while", func(v *fsm.State) bool {
					row, _ := v.Container("s00", 1)
					if row.Status && row.Since > began.UnixMilli() && nowMillis()-row.Since >= 1000 {
						c.crash(row)
					}
					c.wantUntouched(v, "s01")
					return time.Since(began) > 30*time.Second
				})
				if got := c.stuckReason("s01"); !strings.Contains(got, "it waits for s00") {
					t.Errorf("s01 is stuck for the reason %q, want s00", got)
				}

				c.waitUntil(2*time.Minute, "the restart goes on", allRolledOut)
			})
		})
	}
}

func TestRestartGoesOnAfterThatOfAnOptionalDependencyHasFailed(t *testing.T) {
	withOptionalCache := func(s *appspec.Spec) {
		if s.Name == "s00" {
			stopFirst(s)
		} else {
			s.DependsOn["s00"] += appspec.OptionalSuffix
		}
	}

	withChain(t, fsm.NewestLevel, 2, withOptionalCache, func(c chain) {
		c.restart("s00")
		c.restart("s01")
		began := time.Now()
		c.waitUntil(2*time.Minute, "the dependent is restarted", func(v *fsm.State) bool {
			if row, _ := v.Container("s00", 1); row.Status && row.Since > began.UnixMilli() && nowMillis()-row.Since >= 1000 {
				c.crash(row)
			}
			dependent, _ := v.Service("s01")
			return dependent.Newest().Outcome == fsm.Good
		})
	})
}

func TestStandInMayExitWheneverItsDependencyReplacesAContainer(t *testing.T) {
	for _, policy := range []string{"", appspec.RestartNo, "on-failure:1"} {
		for _, condition := range []string{appspec.ConditionHealthy, appspec.ConditionStarted} {
			t.Run(policy+" "+condition, func(t *testing.T) {
				change := func(s *appspec.Spec) {
					if s.Name == "s00" {
						s.Rollout.Steady = appspec.Duration(10 * time.Second)
						return
					}
					s.Restart, s.DependsOn["s00"] = policy, condition
				}

				withChain(t, fsm.NewestLevel, 2, change, func(c chain) {
					c.restart("s00")
					c.restart("s01")
					c.waitUntil(time.Minute, "the dependency's restart", func(v *fsm.State) bool {
						c.crashAfter(v, "s01", 100*time.Millisecond)
						return c.service("s00").Newest().Outcome == fsm.Good
					})

					c.waitUntil(2*time.Minute, "the restart", allRolledOut)
					if got := c.service("s01").Revisions[1]; got.Outcome != fsm.Good {
						t.Errorf("the restart is %s (%s), want it good", got.Outcome, got.Reason)
					}
				})
			})
		}
	}
}

func TestRestartFailsIfItStillCrashesAfterThatOfItsDependency(t *testing.T) {
	withChain(t, fsm.NewestLevel, 2, unchanged, func(c chain) {
		c.restart("s00")
		c.restart("s01")
		c.waitUntil(15*time.Second, "the rollback", func(v *fsm.State) bool {
			c.crashAfter(v, "s01", 100*time.Millisecond)
			c.wantUntouched(v, "s01")
			return c.service("s01").Revisions[1].Outcome == fsm.Failed
		})
	})
}

func TestRestartReplacesAContainerThatDoesNotServeWithoutWaiting(t *testing.T) {
	change := func(s *appspec.Spec) {
		if s.Name == "s00" {
			s.Rollout.Steady = appspec.Duration(time.Minute)
		}
	}

	withChain(t, fsm.NewestLevel, 2, change, func(c chain) {
		c.restart("s00")
		c.restart("s01")
		c.waitUntil(30*time.Second, "the replacement", func(v *fsm.State) bool {
			row, _ := v.Container("s01", 1)
			if row.Build == 1 && row.Status {
				c.crash(row)
			}
			return row.Build == 2
		})
	})
}

func TestRestartBehindAStuckRestartIsStuck(t *testing.T) {
	withChain(t, fsm.NewestLevel, 3, unchanged, func(c chain) {
		for _, name := range c.names {
			c.restart(name)
		}
		c.waitUntil(time.Second, "all stand-ins serve", func(v *fsm.State) bool {
			return v.AllowsDependents(c.service("s02"))
		})
		if got := c.stuckReason("s02"); got != "" {
			t.Errorf("s02 is stuck for the reason %q, want none", got)
		}

		unplaced := map[string]fsm.Container{"s00": {Reason: "node b is down"}}
		got := StuckReason(c.View(), c.service("s02"), unplaced, nowMillis())
		if want := "it waits for s00: node b is down"; got != want {
			t.Errorf("s02 is stuck for the reason %q, want %q", got, want)
		}
	})
}
