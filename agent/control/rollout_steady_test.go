package control

import (
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// updateEnd is an update of one container, which has just become healthy beside a steady stand-in.
type updateEnd struct {
	spec         appspec.Spec
	row, standIn fsm.Container
}

func newUpdateEnd(now int64) updateEnd {
	row := fsm.Container{Service: "web", Number: 1, Generation: 2, Node: "a", Port: 8000, Build: 2, Status: true,
		Proven: true, Desired: fsm.Running, Observed: fsm.Running, Began: now, Since: now}
	standIn := row
	standIn.Number, standIn.Port, standIn.StandIn, standIn.Began, standIn.Since = 2, 8001, true, now-11_000, now-11_000
	return updateEnd{appspec.Spec{Name: "web", Image: "web:2"}.WithDefaults(), row, standIn}
}

// plan reports whether the leader ends the update, and whether it drains the stand-in.
func (u updateEnd) plan(now int64) (ends, drains bool) {
	sv := fsm.Service{Name: "web", Spec: u.spec, Revisions: []fsm.Revision{
		{Number: 1, Build: 1, Spec: u.spec, Outcome: fsm.Good},
		{Number: 2, Build: 2, Spec: u.spec, Outcome: fsm.Rolling, At: u.standIn.Began}}}
	sv.Decision.Desired = 1
	v := &fsm.State{Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
		Services: []fsm.Service{sv}, Containers: []fsm.Container{u.row, u.standIn}}
	for _, a := range planRolloutAndRows(v, now) {
		switch c := a.Command.(type) {
		case fsm.EndRollout:
			ends = c.Outcome == fsm.Good
		case fsm.Drain:
			drains = c.Row.Number == u.standIn.Number
		}
	}
	return ends, drains
}

func TestSecondWaitOfUpdate(t *testing.T) {
	const now = modelStart
	probe := &appspec.Probe{Path: "/"}
	for _, tt := range []struct {
		name   string
		change func(*updateEnd)
		waits  bool
	}{
		{"HTTP check", func(*updateEnd) {}, false},
		{"port check", func(u *updateEnd) { u.spec.Health.Type = appspec.HealthTCP }, false},
		{"health command", func(u *updateEnd) { u.spec.Health.Command = []string{"true"} }, false},
		{"image's check with a fallback", func(u *updateEnd) {
			u.spec.Health.Type, u.spec.Health.Fallback = appspec.HealthImage, appspec.HealthTCP
		}, false},
		{"ready", func(u *updateEnd) { u.spec.Ready, u.row.Ready = probe, true }, false},

		{"no health check", func(u *updateEnd) { u.spec.Health.Type = appspec.HealthNone }, true},
		{"command that may be missing", func(u *updateEnd) {
			u.spec.Health.Type, u.spec.Health.Command = appspec.HealthCommand, []string{"curl"}
			u.spec.Health.IgnoreAfter = appspec.Duration(time.Minute)
		}, true},
		{"image that may have no check", func(u *updateEnd) { u.spec.Health.Type = appspec.HealthImage }, true},
		{"rollout.steady", func(u *updateEnd) { u.spec.Rollout.Steady = appspec.Duration(10 * time.Second) }, true},
		{"rollout.max_errors", func(u *updateEnd) { u.spec.Rollout.MaxErrors = "0%" }, true},
		{"replica volume", func(u *updateEnd) {
			u.spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}
		}, true},
		{"container has restarted", func(u *updateEnd) { u.row.Failures = 1 }, true},
		{"stand-in has restarted long ago", func(u *updateEnd) { u.standIn.Restarts.Count = 1 }, true},

		{"stand-in is not steady", func(u *updateEnd) { u.standIn.Since = now - 9_999 }, true},
		{"stand-in is unhealthy", func(u *updateEnd) { u.standIn.Status = false }, true},
		{"stand-in is draining", func(u *updateEnd) { u.standIn.Desired = fsm.Draining }, true},
		{"stand-in has another version", func(u *updateEnd) { u.standIn.Build = 1 }, true},
		{"steady container is no stand-in", func(u *updateEnd) { u.standIn.StandIn = false }, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			u := newUpdateEnd(now)
			tt.change(&u)
			for _, after := range []int64{0, 9_999, 10_000} {
				if after > 0 { // as the first pass has planned
					u.standIn.Desired = fsm.Draining
				}
				want := after == 10_000 || after == 0 && !tt.waits
				if ends, _ := u.plan(now + after); ends != want {
					t.Errorf("update ends after %d ms = %t, want %t", after, ends, want)
				}
			}
		})
	}
}

func TestStandInRunsUntilChecksPass(t *testing.T) {
	const now = modelStart
	u := newUpdateEnd(now)
	u.spec.Rollout.Check, u.spec.Ready = &appspec.Probe{Path: "/check"}, &appspec.Probe{Path: "/ready"}
	u.standIn.Checked, u.standIn.Ready = true, true
	for _, checked := range []bool{false, true} {
		for _, ready := range []bool{false, true} {
			u.row.Checked, u.row.Ready = checked, ready
			if ends, drains := u.plan(now); ends != (checked && ready) || drains != ends {
				t.Errorf("checked %t, ready %t: update ends = %t, stand-in drains = %t; want both only after both checks",
					checked, ready, ends, drains)
			}
		}
	}
}

func TestOnlyUpdateWithStandInEndsBeforeItsContainersAreSteady(t *testing.T) {
	for _, tt := range []struct {
		service string
		early   bool
	}{
		{"web", true}, {"web single", true}, {"web ready", true}, {"web migrate", true},
		{"web stop-first", false}, {"db", false}, {"etcd", false},
	} {
		stats, apply := newModelStats(), "apply "+tt.service
		m, broken := history{apply, "wait 70s", apply, "until place", "elect", "wait 70s"}.run(stats)
		if broken.promise != "" {
			t.Fatalf("%s breaks %q: %s", tt.service, broken.promise, broken.detail)
		}
		good := slices.ContainsFunc(m.s.Services, func(sv fsm.Service) bool { return sv.BuildWasGood(2) })
		if early := stats.paths["update with one wait"] > 0; !good || early != tt.early {
			t.Errorf("%s: good = %t, ended early = %t; want true and %t", tt.service, good, early, tt.early)
		}
	}
}
