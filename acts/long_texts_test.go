package acts

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// textQueryRecorder is a store that records the size of each batch of long texts. It deletes the
// act deleteID just before the next batch.
type textQueryRecorder struct {
	store
	deleteID int64
	batches  []int
}

func (r *textQueryRecorder) visitTexts(ctx context.Context, photos []string, visit func(photo, username, caption string) error) error {
	r.batches = append(r.batches, len(photos))
	if r.deleteID >= 0 {
		if _, err := r.removeAct(ctx, r.deleteID, ""); err != nil {
			return err
		}
		r.deleteID = -1
	}
	return r.store.visitTexts(ctx, photos, visit)
}

// TestLongTextsAreReadInBatches checks that a page of long texts takes one query per MiB. An act
// that is deleted in the meantime is left out, and the page is not cached.
func TestLongTextsAreReadInBatches(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		acts, bytes int
		wantBatches []int
	}{
		"small":               {100, longTextThreshold + 1, []int{100}},
		"medium":              {7, longTextBatchSize / 3, []int{2, 2, 2, 1}}, // with the username, each is just over a third
		"larger than a batch": {3, 2 * longTextBatchSize, []int{1, 1, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestService(t, Config{Data: t.TempDir()})
			url := startServer(t, s).URL
			seedUserAndCategory(t, url)
			want := map[int]string{}
			for id := range c.acts {
				want[id] = strings.Repeat(fmt.Sprintf("%03d ", id), c.bytes/4+1)
				if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(id, map[string]any{"caption": want[id]})); status != 201 {
					t.Fatalf("unexpected response: %d %s", status, response)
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
			if !slices.Equal(db.batches, c.wantBatches) {
				t.Errorf("batches = %v, want %v", db.batches, c.wantBatches)
			}
			db.deleteID = int64(c.acts - 1) // the newest act is in the first batch
			delete(want, c.acts-1)
			list("?images=0")
			list("?images=0")
			if want := 3 * len(c.wantBatches); len(db.batches) > want {
				t.Errorf("%d queries, want at most %d", len(db.batches), want)
			}
		})
	}
}

// TestSpooledListsAreLimited checks that a list on disk counts against its budget until it has been
// read, and that a small list stays in memory.
func TestSpooledListsAreLimited(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, map[string]any{"caption": strings.Repeat("x", longTextBatchSize)})); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	long := strings.Repeat("y", spoolInMemory)
	const users, categories, acts = "/api/v1/users", "/api/v1/categories", "/api/v1/categories/green/acts"
	expectStatus := func(path string, want int) {
		t.Helper()
		if status, response, _ := doRequest(t, url, "GET", path, ""); status != want ||
			want == 503 && !strings.Contains(response, "slow clients") {
			t.Errorf("GET %s: %d %.200q, want %d", path, status, response, want)
		}
	}
	acquireBudget(t, "disk budget for responses", s.responseDiskBudget, maxSpooledResponses)
	acquireBudget(t, "disk budget for lists", s.listDiskBudget, maxSpooledLists)
	expectStatus(users, 200)
	expectStatus(categories, 200)
	expectStatus(acts, 503)
	for path, body := range map[string]string{
		users:      fmt.Sprintf(`{"username":%q,"password":%q}`, long, testPassword),
		categories: fmt.Sprintf("[%q]", long),
	} {
		if status, response, _ := doRequest(t, url, "POST", path, body); status != 201 {
			t.Fatalf("POST %s: %d %s", path, status, response)
		}
		expectStatus(path, 503)
	}
	s.responseDiskBudget.Release(maxSpooledResponses)
	expectStatus(users, 503)
	s.listDiskBudget.Release(maxSpooledLists)
	for _, path := range []string{users, categories, acts} {
		expectStatus(path, 200)
	}
	acquireBudget(t, "disk budget for responses", s.responseDiskBudget, maxSpooledResponses)
	acquireBudget(t, "disk budget for lists", s.listDiskBudget, maxSpooledLists)
}
