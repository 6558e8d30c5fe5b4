package cloudflare

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

const ip1, ip2, ip3, floating, foreign = "192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.100", "198.51.100.9"

func TestRecordsReturnUnchangedUnderAnotherLeader(t *testing.T) {
	c := newTestCluster(t)
	for i := range maxBatch + 1 { // several pages and batches
		c.add(fmt.Sprintf("h%d.a.test", i), false, ip1, ip3)
	}
	c.add("a.test", true, ip1, ip2, ip3, "2001:db8::1", "2001:db8::3")
	c.add("*.b.test", false, floating, ip2, ip3, foreign)
	c.add("n3.b.test", false, ip3, foreign)
	before, addrs := c.dump(), c.addrs["n3"]
	c.point("n1", "n2", "n3")
	delete(c.addrs, "n3")
	c.point("n1", "n2")
	c.expect("h200.a.test", ip1)
	c.expect("a.test", ip1, ip2, "2001:db8::1")
	c.expect("*.b.test", floating, ip2, foreign)
	c.expect("n3.b.test", ip3, foreign)
	if nodes, err := c.newLeader().Published(t.Context()); err != nil || !slices.Equal(nodes, []string{"n1", "n2"}) {
		t.Errorf("published = %v, %v; want n1 and n2", nodes, err)
	}
	index := c.state.Applied
	if c.point("n1", "n2"); c.state.Applied != index {
		t.Error("a pass without changes wrote to the log")
	}
	c.addrs["n3"] = addrs
	if c.point("n1", "n2", "n3"); c.dump() != before {
		t.Errorf("records =\n%.600s\nwant\n%.600s", c.dump(), before)
	}
}

func TestLastRecordsStay(t *testing.T) {
	c := newTestCluster(t)
	c.add("a.test", false, ip2, ip3, foreign)
	c.add("b.test", false, ip1)
	c.add("b.test", true, ip2)
	c.point("n1")
	c.expect("a.test", ip2, ip3, foreign)
	c.expect("b.test", ip1, ip2) // the only proxied record
	c.point("n2")
	c.intercept = func(_ http.ResponseWriter, r *http.Request) bool {
		c.api.Lock()
		defer c.api.Unlock()
		if len(c.api.Zones["a.test"]) < 2 {
			t.Error("a.test lost its last node before the replacement was created")
		}
		return false
	}
	c.point("n3")
	c.expect("a.test", ip3, foreign)
}

func TestWithdrawnRecordIsNotRestored(t *testing.T) {
	for name, change := range map[string]func(*testCluster){
		"the name points elsewhere": func(c *testCluster) { c.api.Zones["a.test"][0].Content = foreign },
		"the node lost the address": func(c *testCluster) { c.addrs["n3"] = []string{"192.0.2.33"} },
		"the node was removed":      func(c *testCluster) { c.state.Nodes = c.state.Nodes[:2]; c.point("n1") },
	} {
		c := newTestCluster(t)
		c.add("a.test", false, ip1, ip3)
		c.point("n1")
		change(c)
		if c.point("n1", "n3"); strings.Contains(c.dump(), ip3) {
			t.Errorf("%s, but the records are\n%s", name, c.dump())
		}
		if name != "the node lost the address" && len(c.state.DNS.Records) > 0 {
			t.Errorf("%s, but the state has %v", name, c.state.DNS.Records)
		}
	}
}

func TestAssignedAddressFollowsItsNode(t *testing.T) {
	c := newTestCluster(t)
	c.add("a.test", false, ip1, foreign)
	c.apply(fsm.SetDNSAddresses{Node: "n2", Addrs: []string{foreign}})
	c.point("n1")
	c.expect("a.test", ip1)
	c.point("n1", "n2")
	c.expect("a.test", ip1, foreign)
}

func TestNothingIsDeletedBeforeItIsCommitted(t *testing.T) {
	c := newTestCluster(t)
	c.add("a.test", true, ip1, ip2)
	before := c.dump()
	c.deposed = true
	_, err := c.newLeader().Publish(t.Context(), []string{"n1"})
	expectError(t, err, "leadership lost")
	c.expect("a.test", ip1, ip2)

	c.deposed, c.intercept = false, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost { // the deletion succeeds, but the leader never learns that
			c.api.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "<html>", http.StatusBadGateway)
			c.deposed = true
		}
		return c.deposed
	}
	_, err = c.newLeader().Publish(t.Context(), []string{"n1"})
	expectError(t, err, "status 502")
	c.expect("a.test", ip1)
	c.deposed, c.intercept = false, nil
	if c.point("n1", "n2"); c.dump() != before {
		t.Errorf("records =\n%swant\n%s", c.dump(), before)
	}
}

func TestLateDeletionLosesNoRecord(t *testing.T) {
	for _, serving := range [][]string{{"n1", "n2"}, {"n2"}} {
		c := newTestCluster(t)
		c.add("a.test", true, ip1, ip2)
		var late *http.Request
		c.intercept = func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodPost {
				late = r
				w.WriteHeader(http.StatusGatewayTimeout)
			}
			return late != nil
		}
		_, err := c.newLeader().Publish(t.Context(), []string{"n1"})
		expectError(t, err, "status 504")
		c.intercept = nil
		c.point(serving...)
		if c.api.ServeHTTP(httptest.NewRecorder(), late); c.dump() == "" {
			t.Errorf("with %v serving, the name has no record", serving)
		}
		if c.point(serving...); len(serving) == 2 {
			c.expect("a.test", ip1, ip2)
		}
	}
}

func TestTooManyRecordsAreReportedBeforeAnOutage(t *testing.T) {
	c := newTestCluster(t)
	for i := range 250 {
		c.add(fmt.Sprintf("h%d.a.test", i), false, ip1, ip2)
	}
	_, err := c.newLeader().Publish(t.Context(), []string{"n1", "n2"})
	expectError(t, err, "500 DNS records")
}

func TestWithdrawnRecordOutlastsAGapInTheOthers(t *testing.T) {
	c := newTestCluster(t)
	c.add("a.test", false, ip1, ip2)
	c.point("n1")
	c.addrs["n1"] = []string{} // as while its network restarts
	c.point("n1")
	c.addrs["n1"], c.api.Zones["a.test"] = []string{ip1}, nil // a user replaces the record
	c.point("n1")
	c.add("a.test", false, ip1)
	c.point("n1", "n2")
	c.expect("a.test", ip1, ip2)
}

func TestPassThatTimesOutIsReported(t *testing.T) {
	c := newTestCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if _, err := c.newLeader().Publish(ctx, []string{"n1"}); err == nil || c.state.DNS.Problem == "" {
		t.Errorf("error = %v, problem = %q; want both", err, c.state.DNS.Problem)
	}
}

func TestFailingZoneKeepsItsRecordsAndBlocksNoOther(t *testing.T) {
	c := newTestCluster(t)
	c.add("a.test", false, ip1, ip2)
	c.add("b.test", false, ip1, ip2)
	c.point("n1")
	c.intercept = func(_ http.ResponseWriter, r *http.Request) bool { return strings.Contains(r.URL.Path, "a.test") } // an empty body
	_, err := c.newLeader().Publish(t.Context(), []string{"n1", "n2"})
	if expectError(t, err, "zone a.test"); c.state.DNS.Problem == "" {
		t.Error("the state has no problem")
	}
	c.expect("b.test", ip1, ip2)
	c.intercept = nil
	if c.point("n1", "n2"); c.state.DNS.Problem != "" {
		t.Errorf("problem = %q after the recovery", c.state.DNS.Problem)
	}
	c.expect("a.test", ip1, ip2)
}

func TestRateLimitPausesAllRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.add("a.test", false, ip1, ip2)
		leader := c.newLeader()
		c.api.BlockedUntil, c.api.Requests = time.Now().Add(95*time.Second), 0
		for range 10 {
			if _, err := leader.Publish(t.Context(), []string{"n1"}); err == nil {
				t.Error("a pass succeeded despite the rate limit")
			}
			time.Sleep(retryDelay)
		}
		if c.api.Requests > 2 || !strings.Contains(c.state.DNS.Problem, "rate limit") {
			t.Errorf("%d requests and problem %q, want one request per zone at most, and the rate limit", c.api.Requests, c.state.DNS.Problem)
		}
		if _, err := leader.Publish(t.Context(), []string{"n1"}); err != nil {
			t.Error(err)
		}
		c.expect("a.test", ip1)
	})
}

func TestFollowerReportsLostAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.deposed, c.api.Requests = true, 0
		follower := c.newLeader()
		go follower.Run(t.Context())
		time.Sleep(accessInterval)
		c.api.Lock()
		if clear(c.api.Zones); c.api.Requests != 1 {
			t.Errorf("%d requests, want 1", c.api.Requests)
		}
		c.api.Unlock()
		time.Sleep(time.Minute)
		if got := follower.Impairments(); len(got) != 1 || !strings.Contains(got[0].Reason, "403") {
			t.Errorf("impairments = %v, want status 403", got)
		}
	})
}
