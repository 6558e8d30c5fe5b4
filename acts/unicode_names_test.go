package acts

import (
	"strings"
	"testing"
)

func TestUnicodeEquivalentNamesAreEqual(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	const one, other = "Ren\u00e9", "Rene\u0301"
	user := func(name string) string { return `{"username":"` + name + `","password":"` + testPassword + `"}` }
	for _, x := range []struct {
		method, path, body string
		status             int
		wantText           string
	}{
		{"POST", "/api/v1/users", user(one), 201, "{}"}, {"POST", "/api/v1/users", user(other), 400, "exists"},
		{"POST", "/api/v1/categories", `["` + other + `"]`, 201, "{}"}, {"POST", "/api/v1/categories", `["` + one + `"]`, 400, "exists"},
		{"POST", "/api/v1/acts", actJSON(1, map[string]any{"username": other, "categoryName": one}), 201, "{}"},
		{"POST", "/api/v1/sessions", user(other), 201, "{}"},
		{"GET", "/api/v1/feed?user=" + other + "&category=" + one, "", 200, `"username":"` + one + `","categoryName":"` + other + `"`},
		{"GET", "/api/v1/categories/" + one + "/acts?images=0", "", 200, one},
		{"GET", "/api/v1/categories/" + one + "/acts/size", "", 200, "[1]"},
		{"DELETE", "/api/v1/categories/" + one, "", 200, "{}"}, {"DELETE", "/api/v1/users/" + other, "", 200, "{}"},
	} {
		if status, response, _ := doRequest(t, url, x.method, x.path, x.body); status != x.status ||
			!strings.Contains(response, x.wantText) {
			t.Errorf("%s %s %s: %d %s; want %d %s", x.method, x.path, x.body, status, response, x.status, x.wantText)
		}
	}
}
