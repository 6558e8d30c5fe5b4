package acts

import (
	"context"
	"crypto/sha1"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// sentPassword returns what a client sends for a typed password.
func sentPassword(typed string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(typed))) }

func credentials(name, password string) string {
	return toJSON(map[string]string{"username": name, "password": password})
}

func expectSignIn(t *testing.T, url, name, password string, want int) {
	t.Helper()
	status, response, _ := doRequest(t, url, "POST", "/api/v1/sessions", credentials(name, password))
	if status != want {
		t.Errorf("sign in as %s with %s: %d %s, want %d", name, password, status, response, want)
	}
}

func mustReadPassword(t *testing.T, s *Service, name string) string {
	t.Helper()
	stored, err := s.store.storedPassword(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

// runAccountTests runs the tests that both databases must pass. newConfig provides a new database.
func runAccountTests(t *testing.T, newConfig func(t *testing.T) Config) {
	for name, run := range map[string]func(*testing.T, Config){
		"passwords are hashed": testPasswordsAreHashed,
		"concurrent guesses":   testConcurrentGuesses,
		"stale password":       testStalePassword,
		"write limits":         testWriteLimits,
		"password limit":       testPasswordLimit,
		"category order":       testCategoryOrder,
		"distinct names":       testDistinctNames,
		"delete with acts":     testDeleteUserWithActs,
		"admin removes":        testAdminRemoves,
		"admin resets":         testAdminResetsPassword,
	} {
		t.Run(name, func(t *testing.T) {
			c := newConfig(t)
			c.Accounts = true
			run(t, c)
		})
	}
}

func TestAccountsOnSQLite(t *testing.T) {
	runAccountTests(t, func(t *testing.T) Config { return Config{Data: t.TempDir()} })
}

func testPasswordsAreHashed(t *testing.T, c Config) {
	s := newTestService(t, c)
	s.hasher = newPasswordHasher()
	url := startServer(t, s).URL
	signUp(t, url, "ann")
	signUp(t, url, "bob")

	stored := mustReadPassword(t, s, "ann")
	if cost, err := bcrypt.Cost([]byte(stored)); cost < 10 || err != nil {
		t.Errorf("stored %q with cost %d, %v; want a bcrypt hash with a cost of at least 10", stored, cost, err)
	}
	if stored == mustReadPassword(t, s, "bob") {
		t.Error("two users with the same password have the same hash")
	}

	expectSignIn(t, url, "ann", strings.ToUpper(testPassword), 201)
	expectSignIn(t, url, "ann", sentPassword("wrong"), 403)
	expectSignIn(t, url, "ann", stored, 400)
	expectSignIn(t, url, "ann", sentPassword(stored), 403)
}

// testConcurrentGuesses checks that the limit holds although passwords are checked before they are counted.
func testConcurrentGuesses(t *testing.T, c Config) {
	url := startServer(t, newTestService(t, c)).URL
	signUp(t, url, "ann")

	guess := credentials("ann", sentPassword("wrong"))
	var answered atomic.Int64
	var wg sync.WaitGroup
	for range 4 * maxAttemptsPerName {
		wg.Go(func() {
			status, response, _ := doRequest(t, url, "POST", "/api/v1/sessions", guess)
			if status == 403 {
				answered.Add(1)
			} else if status != 429 {
				t.Errorf("a guess: %d %s, want 403 or 429", status, response)
			}
		})
	}
	wg.Wait()

	if answered.Load() != maxAttemptsPerName {
		t.Errorf("%d guesses were answered, want %d", answered.Load(), maxAttemptsPerName)
	}
	expectSignIn(t, url, "ann", testPassword, 429)
}

// testStalePassword checks that nothing that was computed from a password has an effect after a reset.
func testStalePassword(t *testing.T, c Config) {
	ctx, s := t.Context(), newTestService(t, c)
	expectError(t, "add", s.store.addUser(ctx, "ann", testPassword), nil)
	expectError(t, "reset", s.store.resetPassword(ctx, "ann", "new"), nil)

	limits := []attemptLimit{signInLimit("ann")}
	a := signInAttempt{username: "ann", matched: testPassword, limits: limits, at: time.Now()}
	_, err := s.store.signIn(ctx, a)
	expectError(t, "sign in", err, errPasswordChanged)
	_, err = s.store.changePassword(ctx, a, "changed")
	expectError(t, "change", err, errPasswordChanged)
	expectError(t, "convert", s.store.convertPassword(ctx, user{"ann", testPassword}, "converted"), errPasswordChanged)

	if stored := mustReadPassword(t, s, "ann"); stored != "new" {
		t.Errorf("stored password = %q, want that of the reset", stored)
	}
}

func TestHasherBoundsItsQueueAndWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, start := newPasswordHasher(), time.Now()
		var ran, rejectedAtOnce, timedOut atomic.Int64
		var wg sync.WaitGroup
		for range maxPendingHashes + 10 {
			wg.Go(func() {
				err := h.run(t.Context(), func() error { return sleep(t.Context(), maxHashWait*2/3) })
				switch {
				case err == nil:
					ran.Add(1)
				case errors.Is(err, errHasherBusy) && time.Since(start) == 0:
					rejectedAtOnce.Add(1)
				case errors.Is(err, errHasherBusy) && time.Since(start) == maxHashWait:
					timedOut.Add(1)
				}
			})
		}
		wg.Wait()

		if ran.Load() != 2 || rejectedAtOnce.Load() != 10 || timedOut.Load() != maxPendingHashes-2 {
			t.Errorf("%d ran, %d were rejected and %d timed out; want 2, 10 and %d",
				ran.Load(), rejectedAtOnce.Load(), timedOut.Load(), maxPendingHashes-2)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		expectError(t, "after the client has left", h.run(ctx, func() error { return nil }), context.Canceled)
	})
}

func TestHasherWaitsUntilClientLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newPasswordHasher()
		h.alwaysWait = true
		slowHash := func() error { return sleep(t.Context(), maxHashWait) }

		var wg sync.WaitGroup
		for range maxPendingHashes + 10 {
			wg.Go(func() { expectError(t, "in a long queue", h.run(t.Context(), slowHash), nil) })
		}
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		expectError(t, "after the client has left", h.run(ctx, slowHash), context.DeadlineExceeded)
		wg.Wait()
	})
}

// TestBusyHasherAffectsOnlyPasswords also checks that a 503 is not counted as a failed sign-in.
func TestBusyHasherAffectsOnlyPasswords(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir(), Accounts: true})
	url := startServer(t, s).URL
	ann := signUp(t, url, "ann")

	s.hasher.pending.TryAcquire(maxPendingHashes)
	for range maxAttemptsPerName + 1 {
		ann.expect(t, "POST", "/api/v1/sessions", credentials("ann", testPassword), "", 503, "Retry-After")
	}
	ann.expect(t, "POST", "/api/v1/users", credentials("bob", testPassword), "", 503, "Retry-After")
	ann.expect(t, "GET", healthPath, "", "", 200, "")
	ann.expect(t, "POST", "/api/v1/categories", `["green"]`, "", 201, "{}")

	s.hasher.pending.Release(maxPendingHashes)
	expectSignIn(t, url, "ann", testPassword, 201)
	signUp(t, url, "bob")
}

func TestPasswordChangesShareTheSignInLimit(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	ann := signUp(t, url, "ann")
	change := func(from string) string {
		return toJSON(map[string]string{"password": from, "newPassword": testPassword})
	}

	const path = "/api/v1/users/ann/password"
	ann.expect(t, "PUT", path, change(testPassword), "http://elsewhere.example", 401, "sign in")
	for range maxAttemptsPerName {
		ann.expect(t, "PUT", path, change(sentPassword("wrong")), "", 403, "not your current password")
	}
	ann.expect(t, "PUT", path, change(testPassword), "", 429, "Retry-After")
}

func FuzzParsePasswordChange(f *testing.F) {
	f.Add([]byte(`{"password":"` + testPassword + `","newPassword":"` + testPassword + `"}`))
	f.Add([]byte(`{"password":7,"newPassword":null,"x":[]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		current, next, err := parsePasswordChange(body)
		if _, ok := errors.AsType[*requestError](err); ok {
			return
		}
		if err != nil || !sha1RE.MatchString(current) || !sha1RE.MatchString(next) {
			t.Errorf("parsed %q and %q, %v; want two SHA-1 hashes or a request error", current, next, err)
		}
	})
}
