// Package contract tests the API behaviour that clients of SelfieLessActs rely on. It runs against
// any base URL: a single process, several behind a proxy, with or without a separate users service.
//
// It creates users, categories and acts with unique names and deletes them afterwards. Behind a
// proxy, consecutive requests reach different containers, so the tests also check that a write to
// one container is visible in the next.
package contract

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

// Options describe the service under test.
type Options struct {
	// Internals is set if /api/v1/_health and /api/v1/_count are reachable and the service has no
	// other clients.
	Internals bool
	// Users is the base URL of a container of a separate users service, for testing its internal
	// routes. It is empty if one service serves both APIs.
	Users string
	// Strict is set if the service rejects files that are not images (--strict-images).
	Strict bool
}

// Run tests the service at base, such as http://127.0.0.1:8000, against the contract.
func Run(t *testing.T, base string, o Options) {
	c := &client{
		t:      t,
		base:   base,
		opts:   o,
		http:   &http.Client{Timeout: 30 * time.Second},
		prefix: fmt.Sprintf("contract-%x-", time.Now().UnixNano()),
		nextID: time.Now().UnixMilli(),
	}
	defer c.http.CloseIdleConnections()
	for _, part := range []struct {
		name string
		run  func(*client)
	}{
		{"users", testUsers}, {"categories", testCategories}, {"uploads", testUploads}, {"lists", testLists}, {"order", testOrder},
		{"votes", testVotes},
		{"cascades", testCascades},
		{"images", testImages},
		{"sessions", testSessions},
		{"password change", testPasswordChange},
		{"feed", testFeed},
		{"owners", testOwners},
		{"methods", testMethods},
		{"content types", testContentTypes},
		{"internals", testInternals},
	} {
		t.Run(part.name, func(t *testing.T) {
			x := *c
			x.t = t
			part.run(&x)
			c.nextID = x.nextID
		})
	}
}

// client holds the state of one test run.
type client struct {
	t      *testing.T
	base   string
	opts   Options
	http   *http.Client
	prefix string
	nextID int64
}

func (c *client) uniqueName(s string) string { return c.prefix + s }

func (c *client) newID() int64 { c.nextID++; return c.nextID }

// response is an HTTP response with its body read.
type response struct {
	status int
	body   string
	header http.Header
}

func (c *client) request(method, path, body string) response {
	c.t.Helper()
	return c.send(method, path, body, nil)
}

func (c *client) send(method, path, body string, header http.Header) response {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json; charset=utf-8")
	}
	maps.Copy(req.Header, header)
	resp, err := c.http.Do(req)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	result := response{resp.StatusCode, string(bytes.TrimSpace(b)), resp.Header}
	c.checkResponseShape(method, path, result)
	return result
}

// checkResponseShape checks what all API responses have in common: they allow cross-origin reads,
// and they are JSON unless they have no body.
func (c *client) checkResponseShape(method, path string, resp response) {
	c.t.Helper()
	path, _, _ = strings.Cut(path, "?")
	if !strings.HasPrefix(path, "/api/") {
		return
	}
	if got := resp.header.Get("Access-Control-Allow-Origin"); got != "*" {
		c.t.Errorf("%s %s: %d with Access-Control-Allow-Origin %q, want *", method, path, resp.status, got)
	}
	if isBodyless(method, path, resp.status) {
		if resp.body != "" {
			c.t.Errorf("%s %s: %d with a body, want none: %.100s", method, path, resp.status, resp.body)
		}
		return
	}
	if resp.status < 300 && (strings.HasSuffix(path, "/image") || strings.HasSuffix(path, ".yaml")) {
		return
	}
	if resp.status >= 400 && errorMessage(resp) == "" {
		c.t.Errorf("%s %s: %d with body %.100s, want a JSON error", method, path, resp.status, resp.body)
	}
	if got := resp.header.Get("Content-Type"); got != "application/json" || !json.Valid([]byte(resp.body)) {
		c.t.Errorf("%s %s: %d as %q, want JSON: %.100s", method, path, resp.status, got, resp.body)
	}
}

// isBodyless reports whether an API response must have no body.
func isBodyless(method, path string, status int) bool {
	if status == http.StatusNoContent || status == http.StatusNotModified || method == http.MethodHead {
		return true
	}
	return path == "/api/v1/_health" && status == http.StatusOK
}

// step is a request and its expected response. For a success, want is the whole body. For an error,
// it is a substring of the message, which must name the field.
type step struct {
	method, path, body string
	status             int
	want               string
}

func (c *client) runSteps(steps []step) {
	c.t.Helper()
	for _, s := range steps {
		resp := c.request(s.method, s.path, s.body)
		ok := resp.status == s.status
		switch {
		case s.status == http.StatusNoContent:
			ok = ok && resp.body == ""
		case s.status < 300:
			ok = ok && resp.body == s.want
		default:
			ok = ok && s.want != "" && strings.Contains(errorMessage(resp), s.want)
		}
		if !ok {
			c.t.Errorf("%s %s %.80s: %d %.300s; want %d %s", s.method, s.path, s.body, resp.status, resp.body, s.status, s.want)
		}
	}
}

// errorMessage returns the message of a JSON error response, or "" for any other response.
func errorMessage(resp response) string {
	var e struct {
		Error struct {
			Message string `json:"message"`
		} `json:"error"`
	}
	if json.Unmarshal([]byte(resp.body), &e) != nil || !strings.HasPrefix(resp.header.Get("Content-Type"), "application/json") {
		return ""
	}
	return e.Error.Message
}

func toJSON(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

const password = "0123456789abcdef0123456789ABCDEF01234567"

func (c *client) createUser(name string) string {
	c.t.Helper()
	name = c.uniqueName(name)
	c.runSteps([]step{{"POST", "/api/v1/users", toJSON(map[string]string{"username": name, "password": password}), 201, "{}"}})
	c.t.Cleanup(func() { c.request("DELETE", "/api/v1/users/"+url.PathEscape(name), "") })
	return name
}

func (c *client) createCategory(name string) string {
	c.t.Helper()
	name = c.uniqueName(name)
	c.runSteps([]step{{"POST", "/api/v1/categories", toJSON([]string{name}), 201, "{}"}})
	c.t.Cleanup(func() { c.request("DELETE", "/api/v1/categories/"+url.PathEscape(name), "") })
	return name
}

// actBody returns the body of an upload. edits replace fields, and a nil value removes one.
func actBody(id int64, user, category string, edits map[string]any) string {
	m := map[string]any{
		"actId":        id,
		"username":     user,
		"timestamp":    "28-02-2019:05-04-03",
		"caption":      "helped",
		"categoryName": category,
		"imgB64":       pixelPNG,
	}
	for k, v := range edits {
		m[k] = v
		if v == nil {
			delete(m, k)
		}
	}
	return toJSON(m)
}

// listedAct is an act as it appears in a list.
type listedAct struct {
	ID        int64  `json:"actId"`
	Username  string `json:"username"`
	Timestamp string `json:"timestamp"`
	Caption   string `json:"caption"`
	Category  string `json:"categoryName"`
	Image     string `json:"imgB64"`
	Upvotes   *int64 `json:"upvotes"`
}

func (c *client) listActs(category, query string) []listedAct {
	c.t.Helper()
	resp := c.request("GET", "/api/v1/categories/"+url.PathEscape(category)+"/acts"+query, "")
	var all []listedAct
	if resp.status != 200 || json.Unmarshal([]byte(resp.body), &all) != nil {
		c.t.Errorf("list %s%s: %d %.200s", category, query, resp.status, resp.body)
	}
	return all
}

func actIDs(all []listedAct) []int64 {
	var out []int64
	for _, a := range all {
		out = append(out, a.ID)
	}
	return out
}

func (c *client) expectIDs(category, query string, want ...int64) {
	c.t.Helper()
	if got := actIDs(c.listActs(category, query)); !slices.Equal(got, want) {
		c.t.Errorf("%s%s lists %v, want %v", category, query, got, want)
	}
}
