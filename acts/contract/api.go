package contract

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// pixelPNG is a PNG of one pixel.
const pixelPNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="

// maxPhoto is the default limit of a decoded photo, in bytes.
const maxPhoto = 10 << 20

func testUsers(c *client) {
	if c.request("GET", "/api/v1/users", "").status == 204 {
		c.runSteps([]step{{"GET", "/api/v1/users", "{}", 204, ""}}) // a body of {} is accepted
	}
	ann := c.createUser("ann")
	slash := c.createUser("a/b ü %2F?")
	credentials := func(name, password any) string {
		return toJSON(map[string]any{"username": name, "password": password})
	}
	c.runSteps([]step{
		{"POST", "/api/v1/users", credentials(ann, password), 400, "username"},
		{"POST", "/api/v1/users", credentials(ann, strings.ToUpper(password)), 400, "username"},
		{"POST", "/api/v1/users", credentials(c.uniqueName("x"), password[1:]), 400, "password"},
		{"POST", "/api/v1/users", credentials(c.uniqueName("x"), password+"0"), 400, "password"},
		{"POST", "/api/v1/users", credentials(c.uniqueName("x"), strings.Replace(password, "a", "g", 1)), 400, "password"},
		{"POST", "/api/v1/users", credentials(c.uniqueName("x"), 7), 400, "password: expected the SHA-1 of the password as 40 hex digits, got a number"},
		{"POST", "/api/v1/users", credentials("", password), 400, "username"},
		{"POST", "/api/v1/users", `{"username":"x"}`, 400, "password"},
		{"POST", "/api/v1/users", `{"password":"` + password + `"}`, 400, "username"},
		{"POST", "/api/v1/users", toJSON(map[string]any{"USERNAME": c.uniqueName("x"), "password": password}), 400, "username: missing"}, // fields are case-sensitive
		{"POST", "/api/v1/users", credentials(nil, password), 400, "username: expected a string, got null"},
		{"POST", "/api/v1/users", credentials(".", password), 400, "username"},
		{"POST", "/api/v1/users", `{"username":"x","username":"y","password":"` + password + `"}`, 400, "username: duplicate field"},
		{"POST", "/api/v1/users", ``, 400, "body"},
		{"POST", "/api/v1/users", `{`, 400, "body"},
		{"POST", "/api/v1/users", `[]`, 400, "body"},
		{"POST", "/api/v1/users", credentials(c.uniqueName("x"), password) + "{}", 400, "body"},
		{"DELETE", "/api/v1/users/" + url.PathEscape(c.uniqueName("nobody")), "", 400, "username"},
	})
	resp := c.request("GET", "/api/v1/users", "")
	var names []string
	listed := resp.status == 200 && json.Unmarshal([]byte(resp.body), &names) == nil
	hasCreated := slices.Contains(names, ann) && slices.Contains(names, slash)
	if !listed || !hasCreated || slices.Contains(names, c.uniqueName("x")) {
		c.t.Errorf("users: %d %.300s", resp.status, resp.body)
	}
	upper := c.createUser("ANN") // names are case-sensitive
	c.runSteps([]step{
		{"DELETE", "/api/v1/users/" + url.PathEscape(upper), "{}", 200, "{}"},
		{"DELETE", "/api/v1/users/" + url.PathEscape(upper), "", 400, "username"},
		{"DELETE", "/api/v1/users/" + url.PathEscape(slash), "", 200, "{}"},
	})
}

func testCategories(c *client) {
	if c.request("GET", "/api/v1/categories", "").status == 204 {
		c.runSteps([]step{{"GET", "/api/v1/categories", "{}", 204, ""}}) // a body of {} is accepted
	}
	green := c.createCategory("green ü/%")
	path := "/api/v1/categories/" + url.PathEscape(green)
	c.runSteps([]step{
		{"POST", "/api/v1/categories", toJSON([]string{green}), 400, "category"},
		{"POST", "/api/v1/categories", `[]`, 400, "exactly one"},
		{"POST", "/api/v1/categories", `["a","b"]`, 400, "exactly one"},
		{"POST", "/api/v1/categories", `[""]`, 400, "category: must not be empty"},
		{"POST", "/api/v1/categories", `[7]`, 400, "category: expected a string, got a number"},
		{"POST", "/api/v1/categories", `[null]`, 400, "category: expected a string, got null"},
		{"POST", "/api/v1/categories", `["."]`, 400, "category: \".\" cannot be used in a URL"}, // browsers resolve it in a path
		{"POST", "/api/v1/categories", `[".."]`, 400, "category: \"..\" cannot be used in a URL"},
		{"POST", "/api/v1/categories", `["a"`, 400, "body: unexpected end of JSON"},
		{"POST", "/api/v1/categories", `["a"] []`, 400, "body: unexpected data after"},
		{"POST", "/api/v1/categories", `{"a":1}`, 400, "body"},
		{"POST", "/api/v1/categories", `"a"`, 400, "body"},
		{"GET", path + "/acts", "", 204, ""},
		{"GET", path + "/acts", "{}", 204, ""},
		{"GET", path + "/acts/size", "", 200, "[0]"},
		{"GET", path + "/acts?start=1&end=1", "", 400, "out of bounds"},
		{"GET", "/api/v1/categories/" + c.uniqueName("none") + "/acts", "", 400, c.uniqueName("none")},
		{"GET", "/api/v1/categories/" + c.uniqueName("none") + "/acts?start=1&end=1", "", 400, c.uniqueName("none")},
		{"GET", "/api/v1/categories/" + c.uniqueName("none") + "/acts/size", "", 400, c.uniqueName("none")},
		{"DELETE", "/api/v1/categories/" + c.uniqueName("none"), "", 400, c.uniqueName("none")},
	})
	resp := c.request("GET", "/api/v1/categories", "")
	var sizes map[string]int64
	if resp.status != 200 || json.Unmarshal([]byte(resp.body), &sizes) != nil {
		c.t.Fatalf("categories: %d %.300s", resp.status, resp.body)
	}
	if n, ok := sizes[green]; !ok || n != 0 {
		c.t.Errorf("category %q: %d, %t", green, n, ok)
	}
	c.runSteps([]step{{"DELETE", path, "{}", 200, "{}"}, {"DELETE", path, "", 400, "category"}})
}

func testUploads(c *client) {
	u, g := c.createUser("ann"), c.createCategory("green")
	id := c.newID()
	invalid := func(edits map[string]any, field string) step {
		return step{"POST", "/api/v1/acts", actBody(c.newID(), u, g, edits), 400, field}
	}
	c.runSteps([]step{
		{"POST", "/api/v1/acts", actBody(id, u, g, nil), 201, "{}"},
		{"POST", "/api/v1/acts", actBody(id, u, g, nil), 400, "actId"},
		invalid(map[string]any{"actId": -1}, "actId"),
		invalid(map[string]any{"actId": "7x"}, "actId"),
		invalid(map[string]any{"actId": 1.5}, "actId"),
		invalid(map[string]any{"actId": json.Number("9223372036854775808")}, "actId"), invalid(map[string]any{"actId": nil}, "actId"),
		invalid(map[string]any{"username": c.uniqueName("nobody")}, "username"), invalid(map[string]any{"username": nil}, "username"),
		invalid(map[string]any{"categoryName": c.uniqueName("none")}, "categoryName"),
		invalid(map[string]any{"categoryName": nil}, "categoryName"),
		invalid(map[string]any{"timestamp": "31-02-2019:00-00-00"}, "timestamp"),
		invalid(map[string]any{"timestamp": "1-1-2019:00-00-00"}, "timestamp"),
		invalid(map[string]any{"timestamp": "01-01-2019:00-00-24"}, "timestamp"),
		invalid(map[string]any{"timestamp": "01-01-2019:60-00-00"}, "timestamp"),
		invalid(map[string]any{"timestamp": "2019-01-01T00:00:00Z"}, "timestamp"), invalid(map[string]any{"timestamp": nil}, "timestamp"),
		invalid(map[string]any{"caption": nil}, "caption"),
		invalid(map[string]any{"imgB64": "aGVsbG8"}, "imgB64"),
		invalid(map[string]any{"imgB64": "aGVsbG9="}, "imgB64"),
		invalid(map[string]any{"imgB64": "aGVs\nbG8="}, "imgB64"),
		invalid(map[string]any{"imgB64": "aGVs-_8="}, "imgB64"),
		invalid(map[string]any{"imgB64": "data:image/png;base64," + pixelPNG}, "imgB64"),
		invalid(map[string]any{"imgB64": nil}, "imgB64"),
		invalid(map[string]any{"upvotes": 0}, "upvotes"), invalid(map[string]any{"caption": 7}, "caption: expected a string, got a number"),
		invalid(map[string]any{"colour": "red"}, "colour: unknown field"),
		invalid(map[string]any{"caption": nil, "Caption": "helped"}, "Caption: unknown field"),
		{"POST", "/api/v1/acts", actBody(c.newID(), u, g, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(make([]byte, maxPhoto+3))}), 413, "imgB64"},
		{"POST", "/api/v1/acts", "", 400, "body"}, {"POST", "/api/v1/acts", "[]", 400, "body"},
		{"GET", "/api/v1/categories/" + url.PathEscape(g) + "/acts/size", "", 200, "[1]"},
	})
	big := c.newID() + 1<<61 // 64 bits
	status, body := 201, "{}"
	if c.opts.Strict {
		status, body = 400, "imgB64"
	}
	c.runSteps([]step{
		{"POST", "/api/v1/acts", actBody(big, u, g, map[string]any{"caption": ""}), 201, "{}"},
		{"POST", "/api/v1/acts", actBody(c.newID(), u, g, map[string]any{"imgB64": "aGVsbG8="}), status, body}, // not an image
	})
	first := c.listActs(g, "")
	i := slices.IndexFunc(first, func(a listedAct) bool { return a.ID == big })
	if i < 0 || !first[i].isAsUploaded(u, g) {
		c.t.Errorf("list = %+v, want the act with the 64-bit ID as uploaded", first)
	}
}

// isAsUploaded reports whether a has the timestamp and photo that actBody sends, and no votes.
func (a listedAct) isAsUploaded(user, category string) bool {
	if a.Username != user || a.Category != category {
		return false
	}
	if a.Timestamp != "28-02-2019:05-04-03" || a.Image != pixelPNG {
		return false
	}
	return a.Upvotes != nil && *a.Upvotes == 0
}

func testLists(c *client) {
	u, g := c.createUser("ann"), c.createCategory("green")
	path := "/api/v1/categories/" + url.PathEscape(g) + "/acts"
	for i := range 101 {
		if i == 100 {
			c.runSteps([]step{{"GET", path + "/size", "", 200, "[100]"}})
			if got := c.listActs(g, ""); len(got) != 100 {
				c.t.Errorf("listed %d acts, want 100", len(got))
			}
		}
		c.runSteps([]step{{"POST", "/api/v1/acts", actBody(c.newID(), u, g, nil), 201, "{}"}})
	}
	c.runSteps([]step{
		{"GET", path, "", 413, "start"},
		{"GET", path + "?start=1&end=101", "", 413, "100"},
		{"GET", path + "?start=1&end=102", "", 400, "out of bounds"}, // checked before 413
		{"GET", path + "?start=0&end=1", "", 400, "out of bounds"},
		{"GET", path + "?start=5&end=4", "", 400, "out of bounds"},
		{"GET", path + "?start=-1&end=1", "", 400, "out of bounds"},
		{"GET", path + "?start=x&end=1", "", 400, "start"},
		{"GET", path + "?start=1&end=1.5", "", 400, "end"},
		{"GET", path + "?start=1", "", 400, "end"},
		{"GET", path + "?end=1", "", 400, "start"},
		{"GET", path + "?start=1;end=2", "", 400, "query"},
		{"GET", path + "?start=%zz&end=%zz", "", 400, "query"},
		{"GET", path + "/size", "{}", 200, "[101]"},
	})
	if got := c.listActs(g, "?start=2&end=101"); len(got) != 100 || got[99].ID != c.nextID-100 {
		c.t.Errorf("acts 2 to 101 = %v, want the oldest 100", actIDs(got))
	}
	if got := c.listActs(g, "?start=1&end=2&images=0"); len(got) != 2 || got[0].Image != "" {
		c.t.Errorf("list with images=0 = %+v, want two acts without photos", got)
	}
}

// testOrder checks that acts are sorted by parsed time, newest first, and that ties go to the
// latest insert.
func testOrder(c *client) {
	u, g := c.createUser("ann"), c.createCategory("green")
	var created []int64
	for _, at := range []string{"01-01-2019:00-00-00", "02-01-2018:00-00-00", "01-01-2019:00-00-00", "01-01-2019:59-59-23"} {
		id := c.newID()
		created = append(created, id)
		c.runSteps([]step{{"POST", "/api/v1/acts", actBody(id, u, g, map[string]any{"timestamp": at}), 201, "{}"}})
	}
	c.expectIDs(g, "", created[3], created[2], created[0], created[1])
	c.expectIDs(g, "?start=2&end=3", created[2], created[0])
	c.expectIDs(g, "?start=4&end=4", created[1])
}

func testVotes(c *client) {
	u, g := c.createUser("ann"), c.createCategory("green")
	id := c.newID()
	c.runSteps([]step{
		{"POST", "/api/v1/acts", actBody(id, u, g, nil), 201, "{}"},
		{"POST", "/api/v1/acts/upvote", fmt.Sprintf("[%d]", id), 200, "{}"},
		{"POST", "/api/v1/acts/upvote", fmt.Sprintf("[%d]", id), 200, "{}"},
		{"POST", "/api/v1/acts/upvote", fmt.Sprintf("[%d]", c.newID()), 400, "actId"},
		{"POST", "/api/v1/acts/upvote", `["x"]`, 400, "actId"},
		{"POST", "/api/v1/acts/upvote", `[1.5]`, 400, "actId"}, {"POST", "/api/v1/acts/upvote", `[9223372036854775808]`, 400, "actId"},
		{"POST", "/api/v1/acts/upvote", `[]`, 400, "exactly one"},
		{"POST", "/api/v1/acts/upvote", `[1,2]`, 400, "exactly one"},
		{"POST", "/api/v1/acts/upvote", `1`, 400, "body"},
		{"POST", "/api/v1/acts/upvote", ``, 400, "body"},
	})
	if all := c.listActs(g, ""); len(all) != 1 || *all[0].Upvotes != 2 {
		c.t.Errorf("list = %+v, want one act with two votes", all)
	}
}

// testCascades checks that deleting a category deletes its acts, that the ID of a deleted act can
// be reused, and that deleting a user keeps the user's acts.
func testCascades(c *client) {
	u := c.createUser("ann")
	g := c.createCategory("green")
	other := c.createCategory("other")
	a, b := c.newID(), c.newID()
	path := func(id int64) string { return fmt.Sprintf("/api/v1/acts/%d", id) }
	c.runSteps([]step{
		{"POST", "/api/v1/acts", actBody(a, u, g, nil), 201, "{}"},
		{"POST", "/api/v1/acts", actBody(b, u, other, nil), 201, "{}"},
		{"DELETE", "/api/v1/categories/" + url.PathEscape(g), "", 200, "{}"},
		{"DELETE", path(a), "", 400, "actId"},
		{"POST", "/api/v1/acts", actBody(a, u, other, nil), 201, "{}"},
		{"DELETE", path(a), "{}", 200, "{}"},
		{"DELETE", path(a), "", 400, "actId"},
		{"DELETE", "/api/v1/acts/x", "", 400, "actId"},
		{"DELETE", "/api/v1/acts/99999999999999999999", "", 400, "actId"},
		{"DELETE", "/api/v1/users/" + url.PathEscape(u), "", 200, "{}"},
		{"POST", "/api/v1/acts", actBody(c.newID(), u, other, nil), 400, "username"},
	})
	c.expectIDs(other, "", b)
	count := c.request("GET", "/api/v1/acts/count", "")
	var n []int64
	if count.status != 200 || json.Unmarshal([]byte(count.body), &n) != nil || len(n) != 1 || n[0] < 1 {
		c.t.Errorf("count: %d %s", count.status, count.body)
	}
}

// testMethods checks that 405 takes precedence over body and existence checks, and that literal
// paths win over parameters.
func testMethods(c *client) {
	for _, s := range []struct{ method, path, allow string }{
		{"PUT", "/api/v1/users", "POST"}, {"GET", "/api/v1/users/nobody", "DELETE"}, {"POST", "/api/v1/users/nobody", "DELETE"},
		{"PUT", "/api/v1/categories", "POST"},
		{"GET", "/api/v1/categories/none", "DELETE"},
		{"POST", "/api/v1/categories/none/acts", "GET"},
		{"DELETE", "/api/v1/categories/none/acts/size", "GET"}, {"GET", "/api/v1/acts", "POST"}, {"DELETE", "/api/v1/acts/upvote", "POST"},
		{"GET", "/api/v1/acts/upvote", "POST"},
		{"DELETE", "/api/v1/acts/count", "GET"},
		{"POST", "/api/v1/acts/count", "GET"},
		{"PATCH", "/api/v1/acts/7", "DELETE"},
	} {
		resp := c.request(s.method, s.path, "not even JSON")
		if resp.status != http.StatusMethodNotAllowed || !strings.Contains(resp.header.Get("Allow"), s.allow) ||
			!strings.Contains(errorMessage(resp), s.method) {
			c.t.Errorf("%s %s: %d, Allow %q, %s", s.method, s.path, resp.status, resp.header.Get("Allow"), resp.body)
		}
	}
	c.runSteps([]step{
		{"GET", "/api/v1/none", "", 404, "/api/v1/none"},
		{"GET", "/api/v1/categories/", "", 404, "/api/v1/categories/"},
		{"GET", "/api/v2/users", "", 404, "/api/v2/users"},
	})
	if resp := c.request("GET", "/", ""); resp.status != 200 {
		c.t.Errorf("GET /: %d", resp.status)
	}
	for _, path := range []string{"/api/v1/acts", "/api/v1/users", "/api/v1/categories"} {
		resp := c.send("OPTIONS", path, "", http.Header{"Origin": {"http://elsewhere.example"}, "Access-Control-Request-Method": {"POST"}})
		if resp.status >= 300 || resp.header.Get("Access-Control-Allow-Origin") != "*" ||
			!strings.Contains(resp.header.Get("Access-Control-Allow-Methods"), "POST") {
			c.t.Errorf("OPTIONS %s: %d %v", path, resp.status, resp.header)
		}
	}
}

// testContentTypes checks that a body declared as another type is not parsed as JSON. A missing
// Content-Type, as the first clients sent, and the defaults of curl and fetch are treated as JSON.
func testContentTypes(c *client) {
	green := c.uniqueName("green")
	c.t.Cleanup(func() { c.request("DELETE", "/api/v1/categories/"+url.PathEscape(green), "") })
	for _, path := range []string{"/api/v1/users", "/api/v1/categories", "/api/v1/acts", "/api/v1/acts/upvote"} {
		for _, kind := range []string{"text/html", "multipart/form-data; boundary=b", "image/jpeg", "application/json; charset", "json"} {
			resp := c.send("POST", path, toJSON([]string{green}), http.Header{"Content-Type": {kind}})
			if resp.status != http.StatusUnsupportedMediaType || !strings.Contains(errorMessage(resp), "Content-Type") ||
				!strings.Contains(errorMessage(resp), "application/json") {
				c.t.Errorf("POST %s as %q: %d %.200s", path, kind, resp.status, resp.body)
			}
		}
	}
	for _, header := range []http.Header{
		{"Content-Type": nil},
		{"Content-Type": {"Application/JSON"}},
		{"Content-Type": {"application/json;charset=UTF-8"}},
		{"Content-Type": {"application/x-www-form-urlencoded"}},
		{"Content-Type": {"text/plain;charset=UTF-8"}},
	} {
		if resp := c.send("POST", "/api/v1/categories", toJSON([]string{green}), header); resp.status != 201 {
			c.t.Errorf("POST with %v: %d %.200s", header, resp.status, resp.body)
		}
		c.runSteps([]step{{"DELETE", "/api/v1/categories/" + url.PathEscape(green), "", 200, "{}"}})
	}
}

// testInternals checks that each service counts its requests, both from clients and from the other
// service.
func testInternals(c *client) {
	if !c.opts.Internals {
		c.t.Skip("the internal routes are not reachable")
	}
	u, g := c.createUser("ann"), c.createCategory("green")
	bases := []string{c.base}
	acts := "[4]"
	users := ""
	if c.opts.Users != "" {
		bases = append(bases, c.opts.Users)
		acts = "[3]"
		users = "[2]"
	}
	each := func(steps ...step) {
		c.t.Helper()
		for _, base := range bases {
			x := *c
			x.base = base
			x.runSteps(steps)
		}
	}
	each(step{"GET", "/api/v1/_health", "", 200, ""}, step{"DELETE", "/api/v1/_count", "", 200, "{}"},
		step{"GET", "/api/v1/_count", "", 200, "[0]"})
	c.runSteps([]step{
		{"GET", "/api/v1/categories/" + url.PathEscape(g) + "/acts/size", "", 200, "[0]"},
		{"GET", "/api/v1/none", "", 404, "/api/v1/none"}, {"POST", "/api/v1/users", "{", 400, "body"},
		{"POST", "/api/v1/acts", actBody(c.newID(), u, g, nil), 201, "{}"},
	})
	c.request("GET", "/", "") // not an API request, so not counted
	each(step{"GET", "/api/v1/_health", "", 200, ""})
	c.runSteps([]step{{"GET", "/api/v1/_count", "", 200, acts}})
	if c.opts.Users != "" {
		x := *c
		x.base = c.opts.Users
		x.runSteps([]step{{"GET", "/api/v1/_count", "", 200, users}})
	}
	each(step{"DELETE", "/api/v1/_count", "", 200, "{}"}, step{"GET", "/api/v1/_count", "", 200, "[0]"})
}
