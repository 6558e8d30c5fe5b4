package cloudflare

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

func TestLoginIsVerified(t *testing.T) {
	type request = api.DNSLoginRequest
	for want, change := range map[string]func(*testCluster, *request){
		"Invalid access token": func(_ *testCluster, r *request) { r.Token += "x" },
		"malformed":            func(_ *testCluster, r *request) { r.Token = "Bearer " + r.Token },
		"unknown DNS provider": func(_ *testCluster, r *request) { r.Provider = r.Token },
		"https URL":            func(_ *testCluster, r *request) { r.URL = "http://gateway.test" },
		`--zone "c.test"`:      func(_ *testCluster, r *request) { r.Zones = []string{"c.test"} },
		"Zone > DNS > Edit":    func(c *testCluster, _ *request) { c.api.ReadOnly = true },
		"0 active zones":       func(c *testCluster, _ *request) { clear(c.api.Zones) },
		"bad [token]": func(c *testCluster, r *request) {
			c.intercept = func(w http.ResponseWriter, _ *http.Request) bool {
				fmt.Fprintf(w, `{"success":false,"errors":[{"code":1,"message":"bad %s"}]}`, r.Token)
				return true
			}
		},
	} {
		c, r := newTestCluster(t), validLogin()
		change(c, &r)
		_, err := c.newLeader().Login(t.Context(), r)
		expectError(t, err, want)
	}
}

func TestLoginSelectsFromAllPagesOfZones(t *testing.T) {
	c, r := newTestCluster(t), validLogin()
	for i := range 100 {
		c.api.Zones[fmt.Sprintf("z%d.test", i)] = nil
	}
	_, err := c.newLeader().Login(t.Context(), r)
	expectError(t, err, "102 active zones")
	r.Zones = []string{"Z99.test."}
	l, err := c.newLeader().Login(t.Context(), r)
	if err != nil || len(l.Zones) != 1 || !strings.HasPrefix(l.Token, "sealed:") || c.dump() != "" {
		t.Errorf("login = %+v, %v, records %q; want one zone, a sealed token and no record", l, err, c.dump())
	}
}

func TestOnlyOwnUnusedTXTRecordsAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "_acme-challenge.a.test"
		c := newTestCluster(t)
		c.state.DNS.Login.Zones[0].NameServers = nil
		c.api.Zones["a.test"] = []testutil.CloudflareRecord{{ID: "1", Type: "TXT", Name: name, Content: "other", Comment: "temporary record of orch cluster c2"}}
		present := func(leader *failoverTarget, host, value string) func() {
			cleanUp, err := leader.Present(t.Context(), host, value)
			if err != nil {
				t.Fatal(err)
			}
			return cleanUp
		}
		old, next := c.newLeader(), c.newLeader()
		present(old, "*.a.test", "repeated")
		present(old, "a.test", "abandoned")
		endWildcard, endApex := present(next, "*.a.test", "repeated"), present(next, "a.test", "apex")
		next.Publish(t.Context(), []string{"n1"})
		c.expect(name, `"apex"`, `"repeated"`, "other")
		endApex()
		c.expect(name, `"repeated"`, "other")
		endWildcard()
		next.Publish(t.Context(), []string{"n1"})
		c.expect(name, "other")
	})
}

func TestPropagationWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, start := []string{"fast", "slow"}, time.Now()
		err := waitForTXT(t.Context(), servers, func(s string) (bool, error) { return s == "fast" || time.Since(start) >= time.Minute, nil })
		if took := time.Since(start); err != nil || took != time.Minute+propagationMargin {
			t.Errorf("waited %s, %v; want to wait for the slow server", took, err)
		}
		expectError(t, waitForTXT(t.Context(), servers, func(s string) (bool, error) { return s == "fast", nil }), "slow does not serve it")
		if err := waitForTXT(t.Context(), servers, func(string) (bool, error) { return false, errors.New("blocked") }); err != nil {
			t.Errorf("with blocked queries: %v, want the order to continue", err)
		}
	})
}

func TestResponseToDeleteNeedsOnlyAResult(t *testing.T) {
	if _, err := new(client).decodeResponse(http.StatusOK, strings.NewReader(`{"result":{"id":"1"}}`), nil); err != nil {
		t.Error(err)
	}
}

func FuzzResponse(f *testing.F) {
	f.Add(200, `{"success":true,"result":[{"type":"A","content":"192.0.2.1","comment":null,"settings":{}}],"result_info":{"total_pages":1}}`)
	f.Add(403, `{"success":true,"errors":[]}`)
	f.Fuzz(func(t *testing.T, status int, body string) {
		var records []record
		if _, err := (&client{token: "token"}).decodeResponse(status, strings.NewReader(body), &records); err == nil && status != http.StatusOK {
			t.Errorf("status %d counts as success", status)
		}
	})
}
