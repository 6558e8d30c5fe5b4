package fsm

import (
	"errors"
	"strconv"
	"testing"
	"time"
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
