package contract

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// signIn signs a user in and returns a header with the session cookie.
func (c *client) signIn(name string) http.Header {
	c.t.Helper()
	resp := c.request("POST", "/api/v1/sessions", toJSON(map[string]string{"username": name, "password": password}))
	cookie, _, _ := strings.Cut(resp.header.Get("Set-Cookie"), ";")
	if resp.status != 201 || resp.body != "{}" || !strings.HasPrefix(cookie, "acts_session=") || len(cookie) < 50 {
		c.t.Fatalf("sign in: %d %s, %q", resp.status, resp.body, cookie)
	}
	return http.Header{"Cookie": {cookie}}
}

// expectAs sends a request with the given session, and checks its status and a substring of its
// body.
func (c *client) expectAs(session http.Header, method, path, body string, status int, want string) {
	c.t.Helper()
	if resp := c.send(method, path, body, session); resp.status != status || !strings.Contains(resp.body, want) {
		c.t.Errorf("%s %s %.80s: %d %.300s; want %d %s", method, path, body, resp.status, resp.body, status, want)
	}
}

// testSessions checks that signing in needs the right password, and that a session started in one
// container is valid in all.
func testSessions(c *client) {
	name := c.createUser("guessed")
	credentials := func(name, password string) string {
		return toJSON(map[string]string{"username": name, "password": password})
	}
	const path = "/api/v1/sessions"
	c.runSteps([]step{
		{"POST", path, credentials(name, strings.Repeat("0", 40)), 403, "username, password"},
		{"POST", path, credentials(c.uniqueName("nobody"), password), 403, "username, password"},
		{"POST", path, credentials(name, "x"), 400, "password"}, {"POST", path, "{", 400, "body"}, {"DELETE", path, "", 200, "{}"},
	})
	c.expectAs(nil, "GET", path, "", 200, `{"accounts":`)
	ann := c.signIn(name)
	for range 3 {
		c.expectAs(ann, "GET", path, "", 200, toJSON(name))
	}
	c.expectAs(ann, "DELETE", path, "", 200, "{}")
	if resp := c.send("GET", path, "", ann); strings.Contains(resp.body, name) {
		c.t.Errorf("still signed in after signing out: %s", resp.body)
	}
	const usersPath = "/api/v1/users/-/sessions" // an alias of path
	c.runSteps([]step{
		{"POST", usersPath, credentials(name, password), 201, "{}"},
		{"POST", usersPath, credentials(c.uniqueName("nobody"), password), 403, "username, password"},
		{"DELETE", usersPath, "", 200, "{}"},
	})
	c.expectAs(nil, "GET", usersPath, "", 200, `{"accounts":`)
	for try := 0; ; try++ {
		resp := c.request("POST", path, credentials(name, strings.Repeat("1", 40)))
		if resp.status == http.StatusTooManyRequests && resp.header.Get("Retry-After") != "" {
			break
		}
		if resp.status != 403 || try > 20 {
			c.t.Fatalf("guess %d: %d %s", try, resp.status, resp.body)
		}
	}
	c.runSteps([]step{{"POST", path, credentials(name, password), 429, "try again"}})
}

// testPasswordChange checks that a change needs the user's session and password, and ends the
// other sessions.
func testPasswordChange(c *client) {
	name, next := c.createUser("changing"), strings.Repeat("C", 40)
	path := "/api/v1/users/" + url.PathEscape(name) + "/password"
	change := func(from, to string) string { return toJSON(map[string]string{"password": from, "newPassword": to}) }
	here, elsewhere := c.signIn(name), c.signIn(name)

	c.expectAs(nil, "PUT", path, change(password, next), 401, "sign in")
	c.expectAs(c.signIn(c.createUser("other")), "PUT", path, change(password, next), 403, "another user")
	c.expectAs(here, "PUT", path, change(next, next), 403, "not your current password")
	c.expectAs(here, "PUT", path, change(password, "short"), 400, "newPassword")
	c.expectAs(elsewhere, "GET", "/api/v1/sessions", "", 200, toJSON(name))

	c.expectAs(here, "PUT", path, change(password, next), 200, "{}")
	c.expectAs(here, "GET", "/api/v1/sessions", "", 200, toJSON(name))
	c.expectAs(elsewhere, "GET", "/api/v1/sessions", "", 200, `{"accounts":`)
	for sent, status := range map[string]int{password: 403, next: 201, strings.ToLower(next): 201} {
		body := toJSON(map[string]string{"username": name, "password": sent})
		c.expectAs(nil, "POST", "/api/v1/sessions", body, status, "")
	}
}

// feedAct is an act as it appears in the feed.
type feedAct struct {
	listedAct
	Voted, Mine bool
}

type feedPage struct {
	Acts []feedAct
	Next string
}

func (c *client) getFeedPage(session http.Header, query string) feedPage {
	c.t.Helper()
	var p feedPage
	resp := c.send("GET", "/api/v1/feed"+query, "", session)
	if resp.status != 200 || json.Unmarshal([]byte(resp.body), &p) != nil || p.Acts == nil {
		c.t.Fatalf("feed%s: %d %.200s", query, resp.status, resp.body)
	}
	return p
}

// testFeed checks that the feed covers all categories, newest first, and that new acts do not
// disturb pagination.
func testFeed(c *client) {
	ann := c.createUser("ann")
	bob := c.createUser("bob")
	g := c.createCategory("green")
	other := c.createCategory("other")
	var created []int64
	share := func(user, category, at string) {
		id := c.newID()
		created = append(created, id)
		c.runSteps([]step{{"POST", "/api/v1/acts", actBody(id, user, category, map[string]any{"timestamp": at}), 201, "{}"}})
	}
	share(ann, g, "01-01-2019:00-00-00")
	share(bob, other, "01-01-2019:00-00-01")
	share(ann, other, "01-01-2018:00-00-00")
	share(ann, g, "01-01-2999:00-00-00") // from a client whose clock is wrong
	share(bob, g, "01-01-2998:00-00-00") // uploaded later, so it sorts first
	expectFeed := func(query string, want ...int) {
		c.t.Helper()
		var got, ids []int64
		for next := ""; ; {
			p := c.getFeedPage(nil, "?limit=1&"+query+"&before="+next)
			for _, a := range p.Acts {
				got = append(got, a.ID)
				if a.Image != "" || a.Voted || a.Mine || a.Upvotes == nil {
					c.t.Errorf("act = %+v, want upvotes, no photo, and neither voted nor mine", a)
				}
			}
			if next = p.Next; next == "" || len(got) > len(want) {
				break
			}
		}
		for _, i := range want {
			ids = append(ids, created[i])
		}
		if !slices.Equal(got, ids) {
			c.t.Errorf("feed of %s: %v, want %v", query, got, ids)
		}
	}
	expectFeed("category="+url.QueryEscape(g), 4, 3, 0)
	expectFeed("user="+url.QueryEscape(ann), 3, 0, 2)
	expectFeed("user="+url.QueryEscape(bob)+"&category="+url.QueryEscape(other), 1)
	expectFeed("user=" + url.QueryEscape(c.uniqueName("nobody")))
	first := c.getFeedPage(nil, "?limit=2")
	share(bob, other, "02-01-2999:00-00-00")
	if p := c.getFeedPage(nil, "?limit=3&before="+first.Next); len(first.Acts) != 2 || first.Acts[0].ID != created[4] ||
		first.Acts[1].ID != created[3] || p.Acts[0].ID == created[3] || p.Acts[0].ID == created[5] {
		c.t.Errorf("feed of all categories: first page %+v, second page %+v", first, p)
	}
	c.runSteps([]step{
		{"GET", "/api/v1/feed?limit=0", "", 400, "limit"},
		{"GET", "/api/v1/feed?limit=101", "", 400, "limit"},
		{"GET", "/api/v1/feed?before=x", "", 400, "before"},
		{"GET", "/api/v1/feed?category=%00", "", 400, "category"},
		{"GET", fmt.Sprintf("/api/v1/feed/%d", c.newID()), "", 404, "actId"}, {"GET", "/api/v1/feed/x", "", 400, "actId"},
	})
}

// testOwners checks that only the owner can edit a caption, and that each user has one vote.
func testOwners(c *client) {
	ann := c.createUser("ann")
	bob := c.createUser("bob")
	g := c.createCategory("green")
	id := c.newID()
	actPath := fmt.Sprintf("/api/v1/feed/%d", id)
	missingPath := fmt.Sprintf("/api/v1/feed/%d", c.newID())
	c.runSteps([]step{
		{"POST", "/api/v1/acts", actBody(id, ann, g, nil), 201, "{}"},
		{"PUT", actPath + "/caption", `{"caption":"x"}`, 401, "sign in"},
		{"PUT", actPath + "/vote", "", 401, "sign in"},
		{"DELETE", actPath + "/vote", "", 401, "sign in"},
	})
	asAnn, asBob := c.signIn(ann), c.signIn(bob)
	c.expectAs(asBob, "PUT", actPath+"/caption", `{"caption":"x"}`, 403, "another user")
	c.expectAs(asAnn, "PUT", actPath+"/caption", `{"caption":7}`, 400, "caption: expected a string, got a number")
	c.expectAs(asAnn, "PUT", missingPath+"/caption", `{"caption":"x"}`, 404, "actId")
	c.expectAs(asAnn, "PUT", actPath+"/caption", `{"caption":"carried \u2603"}`, 200, "{}")
	c.expectAs(asAnn, "PUT", missingPath+"/vote", "", 404, "actId")
	c.expectAs(asAnn, "DELETE", missingPath+"/vote", "", 404, "actId")
	for _, path := range []string{"/caption", "/vote"} {
		c.expectAs(asAnn, "PUT", "/api/v1/feed/x"+path, "{}", 400, "actId")
	}
	c.expectAs(asAnn, "DELETE", "/api/v1/feed/x/vote", "", 400, "actId")
	for _, x := range []struct {
		session http.Header
		method  string
		votes   int
	}{{asAnn, "PUT", 1}, {asAnn, "PUT", 1}, {asBob, "PUT", 2}, {asAnn, "DELETE", 1}, {asAnn, "DELETE", 1}} {
		c.expectAs(x.session, x.method, actPath+"/vote", "", 200, fmt.Sprintf(`{"upvotes":%d}`, x.votes))
	}
	c.expectAs(nil, "GET", actPath, "", 200, `"voted":false,"mine":false}`)
	c.expectAs(asAnn, "GET", actPath, "", 200, `"voted":false,"mine":true}`)
	c.expectAs(asBob, "GET", actPath, "", 200, `"voted":true,"mine":false}`)
	if p := c.getFeedPage(asBob, "?category="+url.QueryEscape(g)); len(p.Acts) != 1 || !p.Acts[0].Voted || p.Acts[0].Mine {
		c.t.Errorf("feed = %+v, want one act that is voted and not mine", p)
	}
	if all := c.listActs(g, ""); len(all) != 1 || all[0].Caption != "carried ☃" || *all[0].Upvotes != 1 {
		c.t.Errorf("category list = %+v, want the new caption and one vote", all)
	}
}
