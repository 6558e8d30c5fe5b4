package ui

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func loginBody(link string) string {
	_, secret, _ := strings.Cut(link, "#login=")
	return `{"secret":"` + secret + `"}`
}

func TestLinkWorksOnceAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, fsm.RoleRead)
		first, second := loginBody(c.server.NewLink()), loginBody(c.server.NewLink())
		c.expect("401 Unauthorized", "POST /api/login", `{}`)
		c.expect("too large", "POST /api/login", strings.Repeat(" ", maxBody)+first)
		c.expect(c.server.token, "POST /api/login", first, "Authorization", "")
		c.expect("press Enter", "POST /api/login", first)
		time.Sleep(oneTimeLifetime)
		c.expect("press Enter", "POST /api/login", second)
	})
}

func TestOwnerLinkRefusesOtherUsers(t *testing.T) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{}, listener)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: s.routes()}}
	server.Start()
	defer server.Close()
	for url, want := range map[string]int{s.NewOwnerLink(): 200, s.issueLink(link{restricted: true, uid: os.Geteuid() + 1}): 401} {
		response, err := server.Client().Post(server.URL+"/api/login", "application/json", strings.NewReader(loginBody(url)))
		if err != nil {
			t.Fatal(err)
		}
		if response.Body.Close(); response.StatusCode != want {
			t.Errorf("status = %d, want %d", response.StatusCode, want)
		}
	}
}

func TestTokenHostAndOriginAreChecked(t *testing.T) {
	withCluster(t, fsm.RoleAdmin, func(t *testing.T, c *testCluster) {
		private := []string{"GET /api/snapshot", "GET /api/logs", "GET /api/v1/events", "GET /api/v1/services/web/configuration",
			"POST /api/preview", "POST /api/run"}
		for _, route := range private {
			c.expect("401 Unauthorized", route, "", "Authorization", "")
			c.expect("401 Unauthorized", route, "", "Authorization", "Bearer "+newSecret())
		}
		for _, route := range append(private, "GET /", "POST /api/login") {
			c.expect("invalid host", route, "", "Host", "localhost.test:7490")
			c.expect("invalid origin", route, "", "Origin", "http://127.0.0.1:8080")
			c.expect("invalid origin", route, "", "Origin", "null")
		}
		c.expect("200 OK", "GET /api/snapshot", "", "Host", "localhost:9000", "Origin", "http://localhost:9000")
		page := c.open("GET /", "")
		defer page.Body.Close()
		if got := page.Header.Get("Content-Security-Policy"); !strings.Contains(got, "default-src 'none'") || strings.Contains(got, "unsafe") {
			t.Errorf("CSP = %q, want a strict one", got)
		}
	})
}

func TestOnlyListedRoutesAreForwarded(t *testing.T) {
	withCluster(t, fsm.RoleAdmin, func(t *testing.T, c *testCluster) {
		for _, path := range []string{"services/web", "token", "snapshot", "volumes/data/export", "jobs/../token"} {
			c.expect("404 Not Found", "GET /api/v1/"+path, "")
		}
		c.expect("405 Method", "POST /api/v1/certificates", "")
		c.expect("no_such_service", "GET /api/v1/services/web%3F/revisions", "")
		c.expect("env.PASSWORD", "GET /api/v1/services/web/revisions", "")
		c.expect("no_such_project", "GET /api/v1/projects/shop/deployments", "")
		c.expect("404 Not Found", "GET /api/v1/projects/shop/checkpoints/1", "")
		c.expect("200 OK []", "GET /api/v1/events?since=999", "")
		if got := call[[]api.Event](c, "GET /api/v1/events?follow=1", ""); len(got) != len(c.View().Events) {
			t.Errorf("got %d events, want %d", len(got), len(c.View().Events))
		}
	})
}
