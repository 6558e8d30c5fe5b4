package ui

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// SearchLogs emits two lines through n1, four through n2, and six through n3. Three lines share each time.
func (n *testNode) SearchLogs(ctx context.Context, q api.LogSearch, _ []string, emit func(api.LogEntry) error) error {
	if n.fault.Load() == "below level" {
		return fsm.ErrLevel
	}
	if len(q.Sources) > 0 && q.Sources[0] != "web" {
		return fsm.ErrNoSuchService
	}
	emit(api.LogEntry{Notice: api.LogExpired, Line: "older lines have expired"})
	for i := range 2 * n.number {
		emit(api.LogEntry{At: time.Unix(int64(i/3), 0), Service: "web", Number: 1, Node: "n3", Line: fmt.Sprint("line ", i+1)})
	}
	if q.Follow {
		emit(api.LogEntry{Notice: api.LogFollowing})
	}
	if q.Follow || n.fault.Load() == "slow search" {
		<-ctx.Done()
	}
	return nil
}

// openLog returns a function that expects the next entries of a log, each as its kind and its text.
func (c *testCluster) openLog(query string) (expect func(want ...string)) {
	response := c.open("GET /api/logs?"+query, "")
	c.t.Cleanup(func() { response.Body.Close() })
	entries := json.NewDecoder(response.Body)
	return func(want ...string) {
		c.t.Helper()
		for _, text := range want {
			var e logEntry
			err := entries.Decode(&e)
			if got := fmt.Sprint(e.Kind, " ", e.LogLine.Line, " ", err); !strings.Contains(got, text) {
				c.t.Fatalf("entry = %q, want %q", got, text)
			}
		}
	}
}

func TestFollowedSearchResumesWithoutRepeats(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		expect := c.openLog("service=web&since=2d")
		expect("expired", "line 1", "line 2", "following")
		c.setFaults("hung", "", "dead")
		expect("continues through node n2", "line 3", "line 4")
		c.setFaults("dead", "hung", "")
		expect("continues through node n3", "line 5", "line 6")
		c.setFaults("", "", "revoked")
		expect("EOF")
	})
}

func TestRangeResumesAndEnds(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		c.setFaults("slow search")
		expect := c.openLog("project=shop&until=1m")
		expect("expired", "line 1", "line 2")
		c.setFaults("hung", "", "dead")
		expect("line 3", "line 4", "complete", "EOF")
	})
}

func TestInvalidSearchIsExplained(t *testing.T) {
	withCluster(t, fsm.RoleRead, func(t *testing.T, c *testCluster) {
		c.expect(`"Since \"soon\": expected a positive duration`, "GET /api/logs?service=web&since=soon", "")
		c.expect(`Since \"1h\" is not before Until`, "GET /api/logs?service=web&since=1h&until=2h", "")
		c.expect(`"invalid search pattern`, "GET /api/logs?service=web&grep=(", "")
		c.expect("unknown time zone", "GET /api/logs?service=web&since=14:30&zone=Etc/Unknown", "")
		c.openLog("service=db&zone=Etc/Unknown")("refused no such service", "EOF")
	})
}

func TestSearchUsesTheBrowsersZone(t *testing.T) {
	v, _ := url.ParseQuery("service=web&number=2&since=2020-07-01 14:30&until=2020-12-01&zone=Europe/Berlin&grep=x")
	q, _, err := parseLogRequest(v, api.Overview{})
	got := fmt.Sprint(q.Sources, q.Since.UTC(), q.Until.UTC(), q.Follow, err)
	if want := "[web/2] 2020-07-01 12:30:00 +0000 UTC 2020-12-01 23:00:00 +0000 UTC false <nil>"; got != want {
		t.Errorf("search = %s, want %s", got, want)
	}
}
