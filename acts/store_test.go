package acts

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/acts/contract"
)

// runContract runs the contract against several processes in round robin.
func runContract(t *testing.T, configs ...Config) {
	t.Helper()
	var processes []http.Handler
	for _, c := range configs {
		c.Photos = cmp.Or(c.Photos, "file://"+configs[0].Data+"/shared") // all processes share the photos
		processes = append(processes, newTestService(t, c))
	}
	var turn atomic.Uint64
	front := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		processes[turn.Add(1)%uint64(len(processes))].ServeHTTP(w, r)
	}))
	contract.Run(t, front.URL, contract.Options{Internals: true})
}

// testLongNames checks that incompressible names of 100 KB are accepted or rejected without a
// server error, that names with a NUL are rejected, and that characters outside the Basic
// Multilingual Plane are kept.
func testLongNames(t *testing.T, c Config, status int) {
	url := startServer(t, newTestService(t, c)).URL
	long := fmt.Sprintf("%x", randomBytes(1, 50<<10))
	for _, x := range []struct {
		name   string
		status int
	}{{long, status}, {"a\x00b", 400}, {"\U0001F333 \U00020BB7", 201}} {
		for path, body := range map[string]any{
			"/api/v1/users":      map[string]string{"username": x.name, "password": testPassword},
			"/api/v1/categories": []string{x.name},
		} {
			b, err := json.Marshal(body)
			if err != nil {
				t.Fatal(err)
			}
			got, response, _ := doRequest(t, url, "POST", path, string(b))
			if got != x.status {
				t.Errorf("%s with %.10q: %d %.200s, want %d", path, x.name, got, response, x.status)
			}
			if _, all, _ := doRequest(t, url, "GET", path, ""); got == 201 && !strings.Contains(all, x.name) {
				t.Errorf("%s: %.10q is not listed", path, x.name)
			}
		}
	}
}

// testInvalidPaths checks that path values that cannot be names get 400, not a server error.
func testInvalidPaths(t *testing.T, c Config) {
	url := startServer(t, newTestService(t, c)).URL
	for _, x := range []struct{ method, path, field string }{
		{"DELETE", "/api/v1/users/%FF", "username"},
		{"DELETE", "/api/v1/users/%00", "username"},
		{"DELETE", "/api/v1/users/a%00b", "username"},
		{"DELETE", "/api/v1/categories/%00", "category"},
		{"DELETE", "/api/v1/categories/%ED%A0%80", "category"},
		{"GET", "/api/v1/categories/%FF/acts", "category"},
		{"GET", "/api/v1/categories/%00/acts?start=1&end=1", "category"},
		{"GET", "/api/v1/categories/%C3/acts/size", "category"},
		{"DELETE", "/api/v1/acts/%00", "actId"},
		{"GET", "/api/v1/acts/1%FF/image", "actId"},
	} {
		if status, response, _ := doRequest(t, url, x.method, x.path, ""); status != 400 || !strings.Contains(response, x.field) {
			t.Errorf("%s %s: %d %s", x.method, x.path, status, response)
		}
	}
	if status, _, _ := doRequest(t, url, "PUT", "/api/v1/users/%00", ""); status != 405 {
		t.Errorf("unsupported method with an invalid name = %d, want 405", status)
	}
}

func TestSQLite(t *testing.T) {
	t.Run("invalid paths", func(t *testing.T) { testInvalidPaths(t, Config{Data: t.TempDir()}) })
	t.Run("long names", func(t *testing.T) { testLongNames(t, Config{Data: t.TempDir()}, 201) })
	t.Run("store", func(t *testing.T) {
		runStoreTests(t, func(t *testing.T) store {
			s, err := openSQLite(t.Context(), t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			return s
		})
	})
	t.Run("plan", func(t *testing.T) {
		s, err := openSQLite(t.Context(), t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		expectIndexScan(t, s, "acts_newest", selectNewestActs, "big", 20, 0, longTextThreshold)
		for index, w := range map[string]feedQuery{
			"acts_recent":          {},
			"acts_recent_category": {category: "big"},
			"acts_recent_user":     {user: "ann"},
		} {
			statement, args := feedStatement(w)
			expectIndexScan(t, s, index, statement, args...)
		}
	})
}

// expectIndexScan checks that a query reads from the index, without sorting.
func expectIndexScan(t *testing.T, s *sqliteStore, index, statement string, args ...any) {
	t.Helper()
	rows, err := s.db.QueryContext(t.Context(), "EXPLAIN QUERY PLAN "+statement, args...)
	var plan []string
	err = forEachRow(rows, err, func() error {
		var a, b, c int
		plan = append(plan, "")
		return rows.Scan(&a, &b, &c, &plan[len(plan)-1])
	})
	if all := strings.Join(plan, "\n"); err != nil ||
		!strings.Contains(plan[0], "USING INDEX "+index+" ") && !strings.HasSuffix(plan[0], index) ||
		strings.Contains(all, "TEMP B-TREE") {
		t.Errorf("not read from %s: %s, %v", index, all, err)
	}
}

// runStoreTests runs the tests that both databases must pass.
func runStoreTests(t *testing.T, open func(t *testing.T) store) {
	for name, run := range map[string]func(t *testing.T, s store){
		"users": testStoreUsers, "acts": testStoreActs, "categories": testStoreCategories, "concurrent writes": testStoreConcurrentWrites,
		"add during delete": testStoreAddDuringDelete, "versions": testStoreVersions, "contended act": testStoreContendedAct,
		"sessions": testStoreSessions, "sign-ins": testStoreSignIns, "votes": testStoreVotes, "feed order": testStoreFeedOrder,
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			defer func() {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}()
			if err := s.ping(t.Context()); err != nil {
				t.Fatal(err)
			}
			run(t, s)
		})
	}
}

// expectError fails the test unless err matches want.
func expectError(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) || want == nil && err != nil {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func testStoreUsers(t *testing.T, s store) {
	ctx := t.Context()
	for _, name := range []string{"b", "a", "B", "ü", "a' OR 1=1 --"} {
		expectError(t, "add "+name, s.addUser(ctx, name, testPassword), nil)
	}
	expectError(t, "twice", s.addUser(ctx, "a", testPassword), errExists)
	expectError(t, "remove", s.removeUser(ctx, "a"), nil)
	expectError(t, "remove twice", s.removeUser(ctx, "a"), errNotFound)
	var names []string
	err := s.visitUsers(ctx, func(name string) error { names = append(names, name); return nil })
	if want := []string{"B", "a' OR 1=1 --", "b", "ü"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("users = %q, %v; want %q, in byte order", names, err, want)
	}
}

func newTestAct(id int64, category string, at int64) act {
	return act{
		ID:        id,
		Username:  "ann",
		Timestamp: "28-02-2019:05-04-03",
		Caption:   "helped ☺",
		Category:  category,
		At:        time.Unix(at, 0),
		Photo:     photo{Key: fmt.Sprintf("aa/%d", id), Type: "image/png", Size: 7},
	}
}

func expectAddAct(t *testing.T, s store, a act, field string, want error) {
	t.Helper()
	got, err := s.addAct(t.Context(), a, false)
	expectError(t, fmt.Sprintf("add act %d", a.ID), err, want)
	if got != field {
		t.Errorf("add act %d: field %q, want %q", a.ID, got, field)
	}
}

func testStoreActs(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	expectError(t, "category", s.addCategory(ctx, "green"), nil)
	expectAddAct(t, s, newTestAct(1, "green", 100), "", nil)
	expectAddAct(t, s, newTestAct(1, "green", 100), "actId", errExists)
	expectAddAct(t, s, newTestAct(2, "none", 100), "categoryName", errNotFound)
	unknownUser := newTestAct(2, "green", 100)
	unknownUser.Username = "bob"
	expectAddAct(t, s, unknownUser, "username", errNotFound)
	if field, err := s.addAct(ctx, unknownUser, true); err != nil || field != "" { // confirmed by a users service
		t.Errorf("addAct = %q, %v; want success", field, err)
	}
	expectAddAct(t, s, newTestAct(1<<62, "green", 300), "", nil)
	expectAddAct(t, s, newTestAct(4, "green", 100), "", nil)
	list, err := s.newestActs(ctx, "green", 0, 10)
	var ids []int64
	for _, a := range list {
		ids = append(ids, a.ID)
	}
	if want := []int64{1 << 62, 4, 2, 1}; err != nil || !slices.Equal(ids, want) {
		t.Errorf("newest first: %v, %v; want %v", ids, err, want)
	}
	if a := list[0]; a.Caption != "helped ☺" || a.Photo != (photo{fmt.Sprintf("aa/%d", a.ID), "image/png", 7, false}) ||
		a.Upvotes != 0 || a.Category != "green" {
		t.Errorf("newest act = %+v, want it as it was added", a)
	}
	if list, err := s.newestActs(ctx, "green", 1, 2); err != nil || len(list) != 2 || list[0].ID != 4 {
		t.Errorf("acts at offset 1 = %+v, %v; want two, starting with 4", list, err)
	}
	expectError(t, "vote", s.upvote(ctx, 4), nil)
	expectError(t, "vote for an unknown act", s.upvote(ctx, 5), errNotFound)
	if n, _, err := s.categorySize(ctx, "green"); n != 4 || err != nil {
		t.Errorf("size = %d, %v; want 4", n, err)
	}
	_, _, err = s.categorySize(ctx, "none")
	expectError(t, "size of an unknown category", err, errNotFound)
	if key, err := s.removeAct(ctx, 4, ""); key != "aa/4" || err != nil {
		t.Errorf("removeAct = %q, %v; want aa/4", key, err)
	}
	_, err = s.removeAct(ctx, 4, "")
	expectError(t, "remove twice", err, errNotFound)
	_, err = s.photo(ctx, 4)
	expectError(t, "photo of a deleted act", err, errNotFound)
	have, err := s.referencedPhotos(ctx, []string{"aa/1", "aa/4", "aa/9"})
	if err != nil || len(have) != 1 || !have["aa/1"] {
		t.Errorf("referenced photos = %v, %v; want only aa/1", have, err)
	}
	if n, err := s.countActs(ctx); n != 3 || err != nil {
		t.Errorf("count = %d, %v; want 3", n, err)
	}
}

func testStoreCategories(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	for _, name := range []string{"green", "Green"} {
		expectError(t, "add", s.addCategory(ctx, name), nil)
	}
	expectError(t, "twice", s.addCategory(ctx, "green"), errExists)
	expectAddAct(t, s, newTestAct(1, "green", 1), "", nil)
	expectAddAct(t, s, newTestAct(2, "green", 1), "", nil)
	expectAddAct(t, s, newTestAct(3, "Green", 1), "", nil)
	all := map[string]int64{}
	err := s.visitCategories(ctx, byName, func(name string, acts int64) error { all[name] = acts; return nil })
	if err != nil || len(all) != 2 || all["green"] != 2 || all["Green"] != 1 {
		t.Errorf("categories %v, %v", all, err)
	}
	keys, err := s.removeCategory(ctx, "green", "", 10)
	slices.Sort(keys)
	if err != nil || !slices.Equal(keys, []string{"aa/1", "aa/2"}) {
		t.Errorf("photos %v, %v", keys, err)
	}
	_, err = s.removeCategory(ctx, "green", "", 10)
	expectError(t, "remove twice", err, errNotFound)
	if n, err := s.countActs(ctx); n != 1 || err != nil {
		t.Errorf("count = %d, %v; want 1", n, err)
	}
	expectError(t, "recreate the category", s.addCategory(ctx, "green"), nil)
	expectAddAct(t, s, newTestAct(1, "green", 1), "", nil)
}

// testStoreConcurrentWrites checks that concurrent writes neither fail nor get lost.
func testStoreConcurrentWrites(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	expectError(t, "category", s.addCategory(ctx, "green"), nil)
	expectAddAct(t, s, newTestAct(0, "green", 1), "", nil)
	const workers, each = 24, 8 // more than a process has connections
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := range each {
				id := int64(1 + w*each + i)
				if field, err := s.addAct(ctx, newTestAct(id, "green", id), false); err != nil {
					t.Errorf("%q: %v", field, err)
				}
				if err := s.upvote(ctx, 0); err != nil {
					t.Error(err)
				}
				if i%2 == 0 {
					if _, err := s.removeAct(ctx, id, ""); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	wg.Wait()
	list, err := s.newestActs(ctx, "green", 0, 1000)
	n, _, serr := s.categorySize(ctx, "green")
	if want := int64(workers*each/2 + 1); err != nil || serr != nil || int64(len(list)) != want || n != want ||
		list[len(list)-1].Upvotes != workers*each {
		t.Errorf("%d acts, size %d, want %d; votes %d; %v, %v", len(list), n, want, list[len(list)-1].Upvotes, err, serr)
	}
}

// testStoreVersions checks that every change to a category's list gives it a version that was never
// used before.
func testStoreVersions(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	seen := map[int64]string{}
	step := func(what string, err error) {
		t.Helper()
		expectError(t, what, err, nil)
		_, version, err := s.categorySize(ctx, "green")
		expectError(t, "size", err, nil)
		if before, ok := seen[version]; ok {
			t.Errorf("%s: same version as after %s", what, before)
		}
		seen[version] = what
	}
	step("add category", s.addCategory(ctx, "green"))
	_, err := s.addAct(ctx, newTestAct(1, "green", 1), false)
	step("add act", err)
	step("vote", s.upvote(ctx, 1))
	_, err = s.removeAct(ctx, 1, "")
	step("remove act", err)
	_, err = s.removeCategory(ctx, "green", "", 10)
	expectError(t, "remove category", err, nil)
	step("add category again", s.addCategory(ctx, "green"))
}

// testStoreContendedAct adds, votes for and deletes one act ID concurrently. There must be no
// deadlock, and the counts must stay right.
func testStoreContendedAct(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	for _, name := range []string{"green", "blue"} {
		expectError(t, "category", s.addCategory(ctx, name), nil)
	}
	var wg sync.WaitGroup
	for w := range 6 {
		wg.Go(func() {
			for i := range 30 {
				var err error
				switch (w + i) % 3 {
				case 0:
					a := newTestAct(1, []string{"green", "blue"}[i%2], 1)
					a.Photo.Key = newPhotoKey()
					_, err = s.addAct(ctx, a, false)
				case 1:
					_, err = s.removeAct(ctx, 1, "")
				case 2:
					err = s.upvote(ctx, 1)
				}
				if err != nil && !errors.Is(err, errExists) && !errors.Is(err, errNotFound) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	sum := 0
	for _, name := range []string{"green", "blue"} {
		n, _, err := s.categorySize(ctx, name)
		list, lerr := s.newestActs(ctx, name, 0, 10)
		if err != nil || lerr != nil || int(n) != len(list) {
			t.Errorf("%s: size %d, %d acts, %v, %v", name, n, len(list), err, lerr)
		}
		sum += len(list)
	}
	if sum > 1 {
		t.Errorf("%d acts have the same ID", sum)
	}
}

// testStoreAddDuringDelete adds acts to a category while it is deleted. Each act must be deleted
// with it or rejected.
func testStoreAddDuringDelete(t *testing.T, s store) {
	ctx := t.Context()
	expectError(t, "user", s.addUser(ctx, "ann", testPassword), nil)
	var wg sync.WaitGroup
	var id atomic.Int64
	for range 4 {
		wg.Go(func() {
			for range 40 {
				if field, err := s.addAct(ctx, newTestAct(id.Add(1), "green", 1), false); err != nil &&
					(field != "categoryName" || !errors.Is(err, errNotFound)) {
					t.Errorf("add: %q, %v", field, err)
				}
			}
		})
	}
	wg.Go(func() {
		for range 20 {
			if err := s.addCategory(ctx, "green"); err != nil {
				t.Error(err)
			}
			if _, err := s.removeCategory(ctx, "green", "", 10); err != nil {
				t.Error(err)
			}
		}
	})
	wg.Wait()
	if n, err := s.countActs(ctx); n != 0 || err != nil {
		t.Errorf("count = %d, %v; want no act without a category", n, err)
	}
	expectError(t, "category", s.addCategory(ctx, "green"), nil)
	if n, _, err := s.categorySize(ctx, "green"); n != 0 || err != nil {
		t.Errorf("a new category has %d acts, %v", n, err)
	}
}
