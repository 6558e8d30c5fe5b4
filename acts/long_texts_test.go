package acts

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// textQueryRecorder is a store that notes how many long texts are asked for at once, and removes the
// act of id gone before it says.
type textQueryRecorder struct {
	store
	deleteID int64
	batches  []int
}

func (a *textQueryRecorder) visitTexts(ctx context.Context, photos []string, visit func(photo, username, caption string) error) error {
	a.batches = append(a.batches, len(photos))
	if a.deleteID >= 0 {
		if _, err := a.removeAct(ctx, a.deleteID, ""); err != nil {
			return err
		}
		a.deleteID = -1
	}
	return a.store.visitTexts(ctx, photos, visit)
}

// TestLongTextsAreReadInBatches: a page of them costs one question to the database, or one
// for each MiB. An act that is removed meanwhile is left out, and the page is not kept.
func TestLongTextsAreReadInBatches(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		acts, bytes int
		at          []int
	}{
		"small ones":  {100, longTextThreshold + 1, []int{100}},
		"larger ones": {7, longTextBatchSize / 3, []int{2, 2, 2, 1}}, // with a name each is a little more than a third
		"whole ones":  {3, 2 * longTextBatchSize, []int{1, 1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestService(t, Config{Data: t.TempDir()})
			url := startServer(t, s).URL
			seedUserAndCategory(t, url)
			want := map[int]string{}
			for id := range c.acts {
				want[id] = strings.Repeat(fmt.Sprintf("%03d ", id), c.bytes/4+1)
				if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(id, map[string]any{"caption": want[id]})); status != 201 {
					t.Fatalf("%d %s", status, response)
				}
			}
			db := &textQueryRecorder{store: s.store, deleteID: -1}
			s.store = db
			list := func(query string) {
				t.Helper()
				_, response, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts"+query, "")
				var list []struct {
					ActID   int    `json:"actId"`
					Caption string `json:"caption"`
				}
				if err := json.Unmarshal([]byte(response), &list); err != nil || len(list) != len(want) {
					t.Fatalf("%d acts of %d, %v: %.200s", len(list), len(want), err, response)
				}
				for _, a := range list {
					if a.Caption != want[a.ActID] {
						t.Errorf("act %d: %.40q, %d bytes", a.ActID, a.Caption, len(a.Caption))
					}
				}
			}
			list("")
			if !slices.Equal(db.batches, c.at) {
				t.Errorf("asked for %v, want %v", db.batches, c.at)
			}
			db.deleteID = int64(c.acts - 1) // the newest is in the first question
			delete(want, c.acts-1)
			list("?images=0")
			list("?images=0")
			if want := 3 * len(c.at); len(db.batches) > want {
				t.Errorf("asked %d times, at most %d", len(db.batches), want)
			}
		})
	}
}

// TestSpooledListsAreLimited: a list that waits on disk for its client counts there, until
// it has been read. One that is small waits in memory.
func TestSpooledListsAreLimited(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, map[string]any{"caption": strings.Repeat("x", longTextBatchSize)})); status != 201 {
		t.Fatalf("%d %s", status, response)
	}
	long := strings.Repeat("y", spoolInMemory)
	const users, categories, acts = "/api/v1/users", "/api/v1/categories", "/api/v1/categories/green/acts"
	gets := func(path string, want int) {
		t.Helper()
		if status, response, _ := doRequest(t, url, "GET", path, ""); status != want || want == 503 && !strings.Contains(response, "read slowly") {
			t.Errorf("GET %s: %d %.200q, want %d", path, status, response, want)
		}
	}
	acquireBudget(t, "room on disk", s.responseDiskBudget, maxSpooledResponses)
	acquireBudget(t, "room on disk for lists", s.listDiskBudget, maxSpooledLists)
	gets(users, 200)
	gets(categories, 200)
	gets(acts, 503)
	for path, body := range map[string]string{users: fmt.Sprintf(`{"username":%q,"password":%q}`, long, testPassword), categories: fmt.Sprintf("[%q]", long)} {
		if status, response, _ := doRequest(t, url, "POST", path, body); status != 201 {
			t.Fatalf("POST %s: %d %s", path, status, response)
		}
		gets(path, 503)
	}
	s.responseDiskBudget.Release(maxSpooledResponses)
	gets(users, 503)
	s.listDiskBudget.Release(maxSpooledLists)
	for _, path := range []string{users, categories, acts} {
		gets(path, 200)
	}
	acquireBudget(t, "what the page took", s.responseDiskBudget, maxSpooledResponses)
	acquireBudget(t, "what the lists took", s.listDiskBudget, maxSpooledLists)
}
