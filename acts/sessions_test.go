package acts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// testStoreSessions checks that a session ends when it expires or its user is deleted.
func testStoreSessions(t *testing.T, s store) {
	ctx, now := t.Context(), time.Unix(1_000_000, 0)
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	for key, until := range map[string]time.Time{"long": now.Add(time.Hour), "short": now.Add(time.Minute)} {
		expectError(t, key, s.addSession(ctx, key, "ann", now, until), nil)
	}
	has := func(key string, at time.Time, want error) {
		t.Helper()
		name, err := s.sessionUser(ctx, key, at)
		if expectError(t, key, err, want); err == nil && name != "ann" {
			t.Errorf("session %s belongs to %q, want ann", key, name)
		}
	}
	has("short", now, nil)
	has("short", now.Add(time.Minute), errNotFound)
	has("long", now.Add(time.Minute), nil)
	expectError(t, "remove", s.removeSession(ctx, "short"), nil)
	expectError(t, "remove twice", s.removeSession(ctx, "short"), nil)
	has("short", now, errNotFound)
	expectError(t, "remove the user", s.removeUser(ctx, "ann"), nil)
	has("long", now, errNotFound)
}

// testStoreSignIns checks that concurrent guesses cannot exceed the limit, and that the owner can
// sign in after the window.
func testStoreSignIns(t *testing.T, s store) {
	ctx, now := t.Context(), time.Unix(1_000_000, 0)
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	try := func(ctx context.Context, matched, session string, at time.Time) (time.Duration, error) {
		return s.signIn(ctx, signInAttempt{
			username: "ann",
			matched:  matched,
			session:  session,
			at:       at,
			until:    at.Add(time.Hour),
			limits:   []attemptLimit{{"name", 3, time.Minute}, {"address", 5, time.Minute}},
		})
	}
	var wrong, blocked atomic.Int64
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() {
			switch wait, err := try(ctx, "", "x", now); {
			case errors.Is(err, errBadCredentials):
				wrong.Add(1)
			case err == nil && wait == time.Minute:
				blocked.Add(1)
			default:
				t.Errorf("a guess: %v, %v", wait, err)
			}
		})
	}
	wg.Wait()
	if wrong.Load() != 3 || blocked.Load() != 9 {
		t.Errorf("%d guesses checked and %d blocked, want 3 and 9", wrong.Load(), blocked.Load())
	}
	if wait, err := try(ctx, testPassword, "in", now.Add(20*time.Second)); wait != 40*time.Second || err != nil {
		t.Errorf("sign-in while blocked: wait %v, error %v; want 40s", wait, err)
	}
	later := now.Add(time.Minute)
	for i := range 8 { // successes do not count toward the limits
		if wait, err := try(ctx, testPassword, fmt.Sprint(i), later); wait != 0 || err != nil {
			t.Errorf("sign-in after the window: wait %v, error %v; want neither", wait, err)
		}
	}
	if name, err := s.sessionUser(ctx, "7", later); name != "ann" || err != nil {
		t.Errorf("session user = %q, %v; want ann", name, err)
	}
}

// TestSignInsAreLimitedPerAddress also checks that a separate users service, which sees only one
// address, has no such limit.
func TestSignInsAreLimitedPerAddress(t *testing.T) {
	for serve, want := range map[string]int{ServeAll: 429, ServeUsers: 403} {
		url := startServer(t, newTestService(t, Config{Data: t.TempDir(), Serve: serve})).URL
		status := 0
		for i := range maxAttemptsPerAddress + 1 {
			status, _, _ = doRequest(t, url, "POST", "/api/v1/sessions", fmt.Sprintf(`{"username":"u%d","password":%q}`, i, testPassword))
			if i < maxAttemptsPerAddress && status != 403 {
				t.Fatalf("%s: guess %d: %d", serve, i, status)
			}
		}
		if status != want {
			t.Errorf("%s: one more guess: %d, want %d", serve, status, want)
		}
	}
}

// testStoreVotes checks that each user has one vote even with concurrent requests, and that votes
// are deleted with their act.
func testStoreVotes(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	expectError(t, "category", s.addCategory(ctx, "green"), nil)
	expectAddAct(t, s, newTestAct(1, "green", 1), "", nil)
	expectError(t, "anonymous vote", s.upvote(ctx, 1), nil)
	vote := func(change voteChange, want int64) {
		t.Helper()
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if n, err := s.vote(ctx, 1, "ann", change); n != want || err != nil {
					t.Errorf("%d votes, %v; want %d", n, err, want)
				}
			})
		}
		wg.Wait()
	}
	vote(addVote, 2)
	vote(withdrawVote, 1)
	vote(addVote, 2)
	_, err := s.removeAct(ctx, 1, "bob")
	expectError(t, "remove another user's act", err, errNotOwner)
	_, err = s.removeCategory(ctx, "green", "bob", 1)
	expectError(t, "remove a category with another user's act", err, errNotOwner)
	expectError(t, "edit another user's act", s.setCaption(ctx, 1, "bob", "x"), errNotOwner)
	_, err = s.removeAct(ctx, 1, "ann")
	expectError(t, "remove", err, nil)
	expectAddAct(t, s, newTestAct(1, "green", 1), "", nil)
	vote(addVote, 1)
}

// testStoreFeedOrder checks that acts are ordered by timestamp, or by upload time if the timestamp
// is in the future.
func testStoreFeedOrder(t *testing.T, s store) {
	ctx, now := t.Context(), time.Now().Unix()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	expectError(t, "category", s.addCategory(ctx, "green"), nil)
	for i, at := range []int64{now - 5000, now + 1_000_000, now - 9000, -62_135_596_800} {
		expectAddAct(t, s, newTestAct(int64(i), "green", at), "", nil)
	}
	var ids []int64
	err := s.feed(ctx, feedQuery{before: feedCursor{1 << 62, 0}, limit: 10}, func(a feedAct) error {
		if ids = append(ids, a.ID); a.ID == 1 && (a.since < now || a.since > now+600) {
			t.Errorf("future-dated act is at %d, want about now (%d)", a.since, now)
		}
		return nil
	})
	if err != nil || !slices.Equal(ids, []int64{1, 0, 2, 3}) {
		t.Errorf("feed = %v, %v; want [1 0 2 3]", ids, err)
	}
}
