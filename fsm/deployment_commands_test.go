package fsm

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestApplyLock(t *testing.T) {
	s := &State{Level: 18}
	take := func(project, id string) Command { return LockProject{Project: project, ID: id, By: "user-" + id} }
	renew := func(id string) Command { return LockProject{Project: "shop", ID: id, Renew: true} }
	for i, step := range []struct {
		after time.Duration
		c     Command
		want  error
	}{
		{0, take("shop", ""), ErrOutOfRange},
		{0, take("shop", "a"), nil},
		{0, take("shop", "a"), nil},
		{0, take("blog", "b"), nil},
		{29 * time.Second, take("shop", "b"), ErrLocked},
		{0, renew("a"), nil},
		{0, UnlockProject{Project: "shop", ID: "b"}, nil},
		{29 * time.Second, take("shop", "b"), ErrLocked},
		{time.Second, take("shop", "b"), nil},
		{0, renew("a"), ErrStale},
		{0, UnlockProject{Project: "shop", ID: "b"}, nil},
		{0, renew("a"), ErrStale},
		{0, renew("b"), ErrStale},
		{0, take("shop", "c"), nil},
		{10 * time.Minute, take("blog", "d"), nil},
		{0, renew("c"), nil}, // it has expired, but nobody else has had it
		{2 * time.Hour, take("wiki", "e"), nil},
	} {
		var err error
		if s, _, err = Apply(s, s.Applied+1, 1, s.Stamp+step.after.Milliseconds(), step.c); !errors.Is(err, step.want) {
			t.Fatalf("step %d, %+v: error = %v, want %v", i, step.c, err, step.want)
		}
	}
	if len(s.ApplyLocks) != 1 || len(s.Events) > 0 || s.Changed != 0 {
		t.Errorf("state = %+v, want only the last lock, no event and no change for the loops", s)
	}
}

func TestApplyLocksAreBounded(t *testing.T) {
	s := &State{Level: 18}
	for i := range maxApplyLocks {
		s, _, _ = Apply(s, 1, 1, 0, LockProject{Project: strconv.Itoa(i), ID: "a"})
	}
	if _, _, err := Apply(s, 2, 1, 0, LockProject{Project: "shop", ID: "a"}); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("one more lock: error = %v, want a refusal", err)
	}
	if s, _, err := Apply(s, 2, 1, ApplyLockTTL.Milliseconds(), LockProject{Project: "shop", ID: "a"}); err != nil || len(s.ApplyLocks) != 1 {
		t.Errorf("after they have expired: %d locks, %v; want only the new one", len(s.ApplyLocks), err)
	}
}

func TestPreviewsOfOneProjectCannotTakeAllLocks(t *testing.T) {
	s := &State{Level: 18}
	for i := range maxApplyLocks {
		s, _, _ = Apply(s, 1, 1, 0, LockProject{Project: "shop/" + strconv.Itoa(i), ID: "a"})
	}
	for project, want := range map[string]error{"shop/new": ErrOutOfRange, "shop/0": nil, "shop": nil, "blog/new": nil} {
		if _, _, err := Apply(s, 2, 1, 0, LockProject{Project: project, ID: "a"}); !errors.Is(err, want) {
			t.Errorf("%s: error = %v, want %v", project, err, want)
		}
	}
}

func applyLockSamples() map[string]Command {
	return map[string]Command{
		"230-lock-project":             LockProject{Project: "shop", ID: "A1", Renew: true, By: "ci"},
		"231-unlock-project":           UnlockProject{Project: "shop", ID: "A1", By: "ci"},
		"05-put-service-start-pending": PutService{Spec: appspec.Spec{Name: "web", Image: "web:1"}, Stopped: true, StartPending: true},
		"27-stop-service-if-pending":   StopService{Service: "web", IfPending: true},
	}
}

func applyLockSnapshot() *State {
	return &State{Level: 18, Applied: 9, Services: []Service{{Name: "web", Stopped: true, StartPending: true}},
		ApplyLocks: []ApplyLock{{Project: "shop", ID: "A1", By: "ci", Since: 1_700_000_000_000, Expires: 1_700_000_030_000}}}
}

var atomicRequest = DeploymentRequest{ID: "r1", Command: CommandApply, Subject: "Add a cart", Atomic: true,
	Wait: appspec.Duration(time.Minute), Migrates: true}

func atomicSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-level-20-atomic": PutService{Spec: databaseSpec(), Deployment: &atomicRequest},
		"152-set-atomic-deadline":        SetAtomicDeadline{Project: "shop", Base: 2, Wait: 60e9, Clear: true, By: "al"},
		"153-finish-atomic":              FinishAtomic{Project: "shop", Base: 2, Refusal: "permission denied"},
	}
}

func atomicSnapshot() *State {
	deployment := Deployment{Number: 2, Index: 8, Request: atomicRequest, Deadline: 63_000, DeadlineScope: "shop"}
	return &State{Level: IntegrityLevel, Applied: 9, Projects: []Project{{Name: "shop"}},
		Histories: []ProjectHistory{{Project: "shop", Deployments: []Deployment{deployment}}}}
}

func newAtomicShop(t *testing.T, more ...appspec.Spec) *shopCluster {
	c := newShop(t, append(more, shopService("worker", 1))...)
	c.do(SetLevel{Level: IntegrityLevel, Seen: c.Applied})
	return c
}

func (c *shopCluster) passTime(ms int64) {
	later := *c.State
	later.Stamp += ms
	c.State = &later
}

func (c *shopCluster) finishAtomic() FinishAtomic {
	return FinishAtomic{Project: "shop", Base: c.latest().Number}
}

func (c *shopCluster) wantAtomicNotDue() {
	c.t.Helper()
	c.wantRefused(c.finishAtomic(), ErrStale, "not due")
}

func TestAtomicRollbackWaitsForTheLockAndEndsTheApply(t *testing.T) {
	c := newAtomicShop(t)
	first := atomicRequest
	first.Remaining = []string{"cache"}
	first.Wait = appspec.Duration(time.Hour)
	c.do(LockProject{Project: "shop", ID: "l1"}, PutService{Spec: shopService("worker", 2), Deployment: &first},
		PutService{Spec: shopWeb(2), Deployment: &first})
	c.fail("web")
	c.wantAtomicNotDue()
	c.passTime(ApplyLockTTL.Milliseconds())
	c.do(c.finishAtomic())
	c.wantRefused(LockProject{Project: "shop", ID: "l1", Renew: true}, ErrStale, "has expired")
	c.wantRefused(PutService{Spec: shopService("cache", 1), Deployment: &atomicRequest}, ErrStale, "rolled back")
	c.wantRefused(SetAtomicDeadline{Project: "shop", Base: 2, Clear: true}, ErrStale, "rolled back")
	c.rollOut()
	c.wantRunning("db:1", "web:1", "worker:1")
	c.wantResults(Good, Failed)
}

func TestRepeatedApplyRenewsTheDeadline(t *testing.T) {
	for _, repeat := range []Command{
		SetAtomicDeadline{Project: "shop", Base: 2},
		PutService{Spec: shopWeb(2), Deployment: &DeploymentRequest{ID: "r2", Command: CommandApply}},
	} {
		c := newAtomicShop(t)
		first := atomicRequest
		first.Remaining = []string{"web"}
		c.do(PutService{Spec: shopService("worker", 2), Deployment: &first})
		c.passTime(50_000)
		c.do(repeat)
		c.passTime(50_000)
		c.wantAtomicNotDue()
		c.passTime(10_000)
		c.do(c.finishAtomic())
		if d := c.latest(); d.To != 1 || !strings.Contains(d.Reason, "web, worker did not finish within --wait 1m") {
			t.Errorf("after %T: deployment = %+v, want a rollback at the deadline", repeat, d)
		}
	}
}

func TestLeaderLeavesOtherDeploymentsAlone(t *testing.T) {
	for name, prepare := range map[string]func(c *shopCluster){
		"of an older client": func(c *shopCluster) { c.apply(DeploymentRequest{Atomic: true}, shopWeb(2)) },
		"not the latest": func(c *shopCluster) {
			c.apply(atomicRequest, shopWeb(2))
			c.apply(DeploymentRequest{}, shopService("worker", 2))
		},
		"cleared": func(c *shopCluster) {
			c.apply(atomicRequest, shopWeb(2))
			c.do(SetAtomicDeadline{Project: "shop", Base: 2, Clear: true})
		},
		"of a service that is started later": func(c *shopCluster) {
			c.do(StopService{Service: "web", Stopped: true})
			c.apply(atomicRequest, shopWeb(2))
			c.do(c.finishAtomic(), StopService{Service: "web"})
		},
		"after all services were removed": func(c *shopCluster) {
			c.do(RemoveService{Name: "db"}, RemoveService{Name: "web"}, RemoveService{Name: "worker"})
			c.apply(atomicRequest, shopWeb(2))
		},
		"the first": func(c *shopCluster) {
			c.State = threeNodes(t, IntegrityLevel)
			c.apply(atomicRequest, shopWeb(2))
		},
	} {
		c := newAtomicShop(t)
		prepare(c)
		if c.AtomicDue("shop", c.Stamp+time.Hour.Milliseconds()) || c.service("web").Spec.Image != "web:2" {
			t.Errorf("%s: deployment %+v is rolled back", name, c.latest())
		}
	}
}

func TestAtomicRollbackKeepsRemovedServicesAbsent(t *testing.T) {
	c := newAtomicShop(t, shopService("cache", 1), shopService("mail", 1))
	c.do(RemoveService{Name: "cache"}, RemoveService{Name: "mail"})
	c.apply(atomicRequest, shopService("mail", 2), shopService("worker", 2), shopWeb(2))
	c.fail("web")
	c.do(c.finishAtomic())
	c.rollOut()
	c.wantRunning("db:1", "web:1", "worker:1")
	if to := c.latest().To; to != 1 {
		t.Errorf("it returned to deployment %d, want 1", to)
	}
}

func TestMigrationContinuesOnlyAnExactCommit(t *testing.T) {
	for commit, want := range map[string]uint64{"4f1c": 2, "4f1c-dirty": 3, "": 3} {
		c := newAtomicShop(t)
		first := DeploymentRequest{ID: "killed", Command: CommandApply, Commit: commit, Remaining: []string{"web"}}
		c.do(PutService{Spec: shopService("worker", 2), Deployment: &first})
		c.apply(DeploymentRequest{Commit: commit, Migrates: true}, shopWeb(2))
		if got := c.latest().Number; got != want {
			t.Errorf("commit %q: the repeat is deployment %d, want %d", commit, got, want)
		}
	}
}

func TestDeadlineCountsOnlyTheRolloutsOfAtomicAttempts(t *testing.T) {
	for atomic, want := range map[bool]string{false: "web:2", true: "web:1"} {
		c := newAtomicShop(t)
		earlier := DeploymentRequest{ID: "r0", Command: CommandApply, Atomic: atomic}
		c.do(PutService{Spec: shopService("worker", 2), Deployment: &earlier},
			PutService{Spec: shopWeb(2), Deployment: &atomicRequest},
			EndRollout{Service: "web", Revision: 2, Outcome: Good})
		c.passTime(60_000)
		c.do(c.finishAtomic())
		if got := c.service("web").Spec.Image; got != want {
			t.Errorf("the unfinished rollout is atomic: %t: image = %s, want %s", atomic, got, want)
		}
	}
}
