package acts

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// useUpLimit leaves one write of those that a user, or else an address, may make.
func useUpLimit(t *testing.T, s *Service, l writeLimit, username string) {
	t.Helper()
	key, allowed := l.userKey(username), l.perUser
	if username == "" {
		key, allowed = hashKey(l.what+" from 127.0.0.1"), l.perAddress
	}

	var db *sqlStore
	switch x := s.store.(type) {
	case *sqliteStore:
		db = &x.sqlStore
	case *postgresStore:
		db = &x.sqlStore
	}

	const statement = "INSERT INTO attempts VALUES (?1, ?2, ?3) ON CONFLICT (key) DO UPDATE SET failed = ?2"
	until := time.Now().Add(l.window).Unix()
	expectError(t, "use up "+l.what, db.exec(t.Context(), nil, statement, key, allowed-1, until), nil)
}

// testWriteLimits checks each kind of write, and that one user's limit does not affect another.
func testWriteLimits(t *testing.T, c Config) {
	s := newTestService(t, c)
	url, otherURL := startServer(t, s).URL, startServer(t, newTestService(t, c)).URL
	ann, bob := signUp(t, url, "ann"), signUp(t, url, "bob")
	annElsewhere := sessionClient{otherURL, ann.cookie}

	for i := range categoryLimit.perUser {
		ann.expect(t, "POST", "/api/v1/categories", fmt.Sprintf(`["c%d"]`, i), "", 201, "{}")
	}
	annElsewhere.expect(t, "POST", "/api/v1/categories", `["green"]`, "", 429, "too many new categories")
	bob.expect(t, "POST", "/api/v1/categories", `["green"]`, "", 201, "{}")

	useUpLimit(t, s, uploadLimit, "ann")
	ann.expect(t, "POST", "/api/v1/acts", actJSON(1, nil), "", 201, "{}")
	ann.expect(t, "POST", "/api/v1/acts", actJSON(2, nil), "", 429, "Retry-After")
	if photos := listPhotoFiles(t, c.Data); len(photos) != 1 {
		t.Errorf("photos = %v, want only that of the accepted act", photos)
	}

	useUpLimit(t, s, uploadLimit, "")
	bob.expect(t, "POST", "/api/v1/acts", actJSON(2, map[string]any{"username": "bob"}), "", 201, "{}")
	bob.expect(t, "POST", "/api/v1/acts", actJSON(3, map[string]any{"username": "bob"}), "", 429, "your network")

	useUpLimit(t, s, editLimit, "ann")
	ann.expect(t, "PUT", "/api/v1/feed/1/vote", "", "", 200, "1")
	ann.expect(t, "PUT", "/api/v1/feed/2/vote", "", "", 429, "votes and edits")
	ann.expect(t, "DELETE", "/api/v1/feed/1/vote", "", "", 429, "votes and edits")
	ann.expect(t, "POST", "/api/v1/acts/upvote", "[2]", "", 429, "votes and edits")
	ann.expect(t, "PUT", "/api/v1/feed/1/caption", `{"caption":"x"}`, "", 429, "votes and edits")
	ann.expect(t, "DELETE", "/api/v1/acts/1", "", "", 200, "{}")

	useUpLimit(t, s, signUpLimit, "")
	signUp(t, url, "carla")
	annElsewhere.expect(t, "POST", "/api/v1/users", credentials("dan", testPassword), "", 429, "too many sign-ups")
	expectSignIn(t, url, "carla", testPassword, 201)

	limits := []attemptLimit{{hashKey(signUpLimit.what + " from 127.0.0.1"), signUpLimit.perAddress, signUpLimit.window}}
	later := time.Now().Add(signUpLimit.window)
	if wait, err := s.store.countAttempt(t.Context(), limits, later); wait != 0 || err != nil {
		t.Errorf("after the window: wait %v, %v; want neither", wait, err)
	}
}

// testPasswordLimit checks that right passwords are limited too, before they reach the hasher.
func testPasswordLimit(t *testing.T, c Config) {
	s := newTestService(t, c)
	url := startServer(t, s).URL
	ann := signUp(t, url, "ann")
	signUp(t, url, "bob")

	for range passwordLimit.perUser {
		expectSignIn(t, url, "ann", testPassword, 201)
	}

	s.hasher.pending.TryAcquire(maxPendingHashes) // a request that needs a hash now gets 503
	change := toJSON(map[string]string{"password": testPassword, "newPassword": testPassword})
	expectSignIn(t, url, "ann", testPassword, 429)
	ann.expect(t, "PUT", "/api/v1/users/ann/password", change, "", 429, "too many sign-ins")
	s.hasher.pending.Release(maxPendingHashes)
	expectSignIn(t, url, "bob", testPassword, 201)

	expectError(t, "reset", s.store.resetPassword(t.Context(), "ann", testPassword), nil)
	useUpLimit(t, s, passwordLimit, "")
	expectSignIn(t, url, "ann", testPassword, 201)
	expectSignIn(t, url, "bob", testPassword, 429)
}

func TestUsersServiceDoesNotLimitSignInsByAddress(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir(), Serve: ServeUsers, Accounts: true})
	url := startServer(t, s).URL
	signUp(t, url, "ann")

	useUpLimit(t, s, passwordLimit, "")
	for range 2 {
		expectSignIn(t, url, "ann", testPassword, 201)
	}
}

func testCategoryOrder(t *testing.T, c Config) {
	ann := signUp(t, startServer(t, newTestService(t, c)).URL, "ann")
	for _, name := range []string{"green", "buy", "1"} {
		ann.expect(t, "POST", "/api/v1/categories", toJSON([]string{name}), "", 201, "{}")
	}
	ann.expect(t, "POST", "/api/v1/acts", actJSON(1, map[string]any{"categoryName": "buy"}), "", 201, "{}")

	ann.expect(t, "GET", "/api/v1/categories?order=oldest", "", "", 200, `{"green":0,"buy":1,"1":0}`)
	ann.expect(t, "GET", "/api/v1/categories", "", "", 200, `{"1":0,"buy":1,"green":0}`)
}

func TestOriginalAPIHasNoLimitsOrNameRules(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	client := sessionClient{url: startServer(t, s).URL}
	for _, l := range []writeLimit{signUpLimit, categoryLimit, uploadLimit} {
		useUpLimit(t, s, l, "")
	}
	s.hasher.pending.TryAcquire(maxPendingHashes)

	for i, name := range []string{"ann", "Ann", strings.Repeat("a", maxNameLength+1)} {
		client.expect(t, "POST", "/api/v1/users", credentials(name, testPassword), "", 201, "{}")
		client.expect(t, "POST", "/api/v1/categories", toJSON([]string{name}), "", 201, "{}")
		client.expect(t, "POST", "/api/v1/acts", actJSON(i, map[string]any{"categoryName": name}), "", 201, "{}")
	}

	client.expect(t, "DELETE", "/api/v1/users/ann?acts=remove", "", "", 200, "{}")
	client.expect(t, "GET", "/api/v1/acts/count", "", "", 200, "[3]")
}

func TestClientNetwork(t *testing.T) {
	for forwarded, want := range map[string]string{
		"":                             "192.0.2.1", // the address of httptest's requests
		"198.51.100.7":                 "198.51.100.7",
		"2001:db8:1:2:3:4:5:6":         "2001:db8:1:2::/64",
		"198.51.100.7, 1.2.3.4":        "198.51.100.7",
		"forged, 2001:db8::7, 1.2.3.4": "2001:db8::/64",
	} {
		r := httptest.NewRequest("POST", "/", nil)
		r.Header.Set("X-Forwarded-For", forwarded)
		if got := clientNetwork(r); got != want {
			t.Errorf("network of %q = %q, want %q", forwarded, got, want)
		}
	}
}

func testDistinctNames(t *testing.T, c Config) {
	s := newTestService(t, c)
	url := startServer(t, s).URL
	ann := signUp(t, url, "ann")

	for existing, similar := range map[string]string{
		"carla": "Carla", "Émile": "e\u0301mile", "STRASSE": "straße", "Maße": "masse", "ΟΔΟΣ": "οδος",
		"hal": " hal ", "gus": "gus\u200b", "eve lee": "eve\u00a0 lee", "Fay ": "fay", "ida  may": "ida may",
	} {
		expectError(t, "user", s.store.addUser(t.Context(), existing, testPassword), nil) // as an older acts does
		expectError(t, "category", s.store.addCategory(t.Context(), existing), nil)
		ann.expect(t, "POST", "/api/v1/users", credentials(similar, testPassword), "", 400, existing+`\" exists already`)
		ann.expect(t, "POST", "/api/v1/categories", toJSON([]string{similar}), "", 400, "more than case")
	}
	signUp(t, url, "Emile")

	signUp(t, url, strings.Repeat("é", maxNameLength))
	long := strings.Repeat("é", maxNameLength+1)
	ann.expect(t, "POST", "/api/v1/users", credentials(long, testPassword), "", 400, "at most 100")
	ann.expect(t, "POST", "/api/v1/categories", toJSON([]string{long}), "", 400, "at most 100")

	var created atomic.Int64
	var wg sync.WaitGroup
	for _, name := range []string{"dan", "Dan", "dAn", "daN", "DAn", "DaN", "dAN", "DAN"} {
		wg.Go(func() {
			status, _, _ := doRequest(t, url, "POST", "/api/v1/users", credentials(name, testPassword))
			if status == 201 {
				created.Add(1)
			}
		})
	}
	wg.Wait()
	if created.Load() != 1 {
		t.Errorf("%d concurrent sign-ups with one name in different cases succeeded, want 1", created.Load())
	}

	ann.expect(t, "POST", "/api/v1/acts", actJSON(1, map[string]any{"categoryName": "carla"}), "", 201, "{}")
	ann.expect(t, "DELETE", "/api/v1/users/ann", "", "", 200, "{}") // her act remains
	ann.expect(t, "POST", "/api/v1/users", credentials("Ann", testPassword), "", 400, "exists already")
}
