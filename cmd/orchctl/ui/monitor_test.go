package ui

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestFailover(t *testing.T) {
	for faults, want := range map[string]string{
		"dead,dead,": "n3", "hung,hung,": "n3", "leaderless,leaderless,": "n3", "dead,foreign,": "n3",
		"dead,hung,leaderless": "n3", "dead,dead,old": "n3",
		"leaderless,hung,hung": "n1", "leaderless,leaderless,leaderless": "n1", "slow,slow,slow": "n1", "hung stats,,": "n1",
	} {
		t.Run(faults, func(t *testing.T) {
			withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
				c.setFaults(strings.Split(faults, ",")...)
				c.apply("added", 1)
				c.expect("web:1", "GET /api/v1/services/added/revisions", "")
				for range 10 {
					if s := c.watch(time.Second); s.Node != want || s.Stale || len(s.Data.Status.Services) != 2 {
						t.Fatalf("snapshot = %+v, want current data through %s", s, want)
					}
				}
			})
		})
	}
}

func TestDataAreStaleUntilNodeReturns(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		c.setFaults("hung", "dead", "foreign")
		if s := c.watch(5 * time.Second); !s.Stale || s.AgeMS != 5000 || s.Error == nil || s.Data == nil {
			t.Errorf("snapshot = %+v, want the last data, 5 s old, with a reason", s)
		}
		c.expect("unreachable", "GET /api/v1/jobs", "")
		c.setFaults("")
		if s := c.watch(pollTimeout); s.Stale || s.Error != nil {
			t.Errorf("snapshot = %+v, want current data", s)
		}
	})
}

func TestPollingIsSharedAndStopsWithoutPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, fsm.RoleRead)
		s := c.watch(1250 * time.Millisecond)
		if !strings.Contains(string(s.Data.Stats), "window_ms") {
			t.Errorf("stats = %s, want the node's", s.Data.Stats)
		}
		before := c.requests.Load()
		if same := call[snapshot](c, fmt.Sprint("GET /api/snapshot?have=", s.Version), ""); same.Data != nil || c.requests.Load() != before {
			t.Errorf("snapshot = %+v, want neither data nor a request to a node", same)
		}
		time.Sleep(idleAfter)
		before = c.requests.Load()
		time.Sleep(time.Minute)
		if got := c.requests.Load() - before; got != 0 {
			t.Errorf("%d requests without a page, want none", got)
		}
		c.apply("web", 3)
		if s := c.watch(0); s.Stale || s.Data.Services["web"].Revision != 3 {
			t.Errorf("first snapshot after a pause = %+v, want revision 3", s)
		}
		time.Sleep(time.Hour)
		if s := c.watch(0); !s.Denied || !strings.Contains(s.Error.Message, "expired") {
			t.Errorf("snapshot = %+v, want an expired certificate", s)
		}
	})
}

func TestLogsWithoutSearchResumeAndEndOnRevocation(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		c.expect("choose 1 to 20", "GET /api/logs", "")
		c.expect("invalid tail", "GET /api/logs?service=web&tail=0", "")
		c.setFaults("below level")
		expect := c.openLog("service=web")
		expect("unsupported", "line 1")
		c.watch(35 * time.Second) // longer than the timeout of other requests
		c.setFaults("hung", "", "dead")
		expect("continues through node n2", "line 2")

		c.setFaults("", "revoked", "")
		if s := c.watch(5 * time.Second); !s.Denied || s.Data != nil || s.Error.Code != "removed" {
			t.Fatalf("snapshot = %+v, want a denial without data", s)
		}
		expect("EOF")
		c.expect("access revoked", "GET /api/v1/events", "")
		c.expect("access revoked", "GET /api/logs?service=web", "")
	})
}

// BenchmarkLargeCluster has 100 services and 1,000 containers. A poll includes the node's side.
func BenchmarkLargeCluster(b *testing.B) {
	c := startCluster(b, fsm.RoleRead)
	for i := range 1000 {
		name := fmt.Sprint("service-", i/10)
		if i%10 == 0 {
			c.apply(name, 1)
		}
		c.commit(fsm.Place{Service: name, Number: i%10 + 1, Node: fmt.Sprint("n", i%3+1), Port: 8000 + i})
	}
	b.Run("poll", func(b *testing.B) {
		for b.Loop() {
			c.server.monitor.pollOverview()
		}
	})
	b.Run("snapshot", func(b *testing.B) {
		for b.Loop() {
			b.SetBytes(int64(len(c.expect("service-99", "GET /api/snapshot", ""))))
		}
	})
}
