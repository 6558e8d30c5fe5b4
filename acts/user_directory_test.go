package acts

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// TestListContains covers whitespace, escapes and invalid lists.
func TestListContains(t *testing.T) {
	for _, x := range []struct {
		list, name string
		known      bool
		fails      bool
	}{
		{`["ann","bob"]`, "bob", true, false},
		{` [ "ann" ,` + "\n\t" + `"bob" ] `, "ann", true, false},
		{`["ann"]`, "an", false, false},
		{`["ann"]`, "annn", false, false},
		{`[]`, "ann", false, false},
		{`["a\"n\\\/\u00fc\ud83c\udf33"]`, "a\"n\\/ü🌳", true, false},
		{`["ü🌳"]`, "ü🌳", true, false},
		{`["\n"]`, "\n", true, false},
		{`["ann","bob"`, "carl", false, true},
		{`["ann`, "ann", false, true},
		{``, "ann", false, true},
		{`{"ann":1}`, "ann", false, true},
		{`[1]`, "1", false, true},
		{`["a" "b"]`, "b", false, true},
		{`["a",]`, "b", false, true},
		{`["\q"]`, "q", false, true},
		{`["\u12"]`, "b", false, true},
		{`<html>`, "ann", false, true},
	} {
		known, err := listContains(bufio.NewReader(strings.NewReader(x.list)), x.name)
		if known != x.known || (err != nil) != x.fails {
			t.Errorf("%q in %s: %t, %v", x.name, x.list, known, err)
		}
	}
}

func TestLongNameDoesNotHideOthers(t *testing.T) {
	// The limit is reached at each position of an escape sequence in turn.
	for padding := range 12 {
		long := strings.Repeat("x", padding) + strings.Repeat(`\\\"\u003c,`, 20_000)
		list := `["` + long + `","ann", "` + long + `","` + long + `","bob","` + long + `"]`
		for name, want := range map[string]bool{"ann": true, "bob": true, "": false, "carl": false} {
			known, err := listContains(bufio.NewReader(strings.NewReader(list)), name)
			if known != want || err != nil {
				t.Errorf("padding %d: %q is known: %t, %v; want %t", padding, name, known, err, want)
			}
		}
	}
}

func TestLongNameIsFoundOrSkippedInLittleMemory(t *testing.T) {
	const length = 4 << 20
	list := `["` + strings.Repeat("x", length) + `","` + strings.Repeat(`\u003c`, 100_000) + `"]`
	if known, err := listContains(bufio.NewReader(strings.NewReader(list)), strings.Repeat("<", 100_000)); !known {
		t.Errorf("the long name was not found: %v", err)
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	known, err := listContains(bufio.NewReader(strings.NewReader(list)), "ann")
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; known || err != nil || n > length/2 {
		t.Errorf("known = %t, %v after allocating %d bytes; want false and at most %d", known, err, n, length/2)
	}
}

func TestUserListErrorNamesCause(t *testing.T) {
	const invalid, truncated = "response is not a list of usernames", ": unexpected end of JSON"
	long := `["` + strings.Repeat("x", 100_000)
	for list, want := range map[string]string{
		``: invalid + truncated, `[`: invalid + truncated, `["a",`: invalid + truncated, `["a`: invalid + truncated,
		long: invalid + truncated, long + `"`: invalid + truncated,
		`<html>`: invalid, `[null]`: invalid, `[["a"]]`: invalid, `["a",]`: invalid, long + `" "a"]`: invalid,
	} {
		if _, err := listContains(bufio.NewReader(strings.NewReader(list)), "b"); fmt.Sprint(err) != want {
			t.Errorf("%.20s: error = %v, want %s", list, err, want)
		}
	}

	for cause, want := range map[error]string{
		io.ErrUnexpectedEOF: "cannot connect", context.DeadlineExceeded: "no response within 3s",
	} {
		body := io.MultiReader(strings.NewReader(`["a`), iotest.ErrReader(cause))
		if _, err := listContains(bufio.NewReader(body), "b"); redactUsersError(err).Error() != want {
			t.Errorf("after %v: error = %v, want %s", cause, redactUsersError(err), want)
		}
	}
}

// FuzzListContains compares listContains with encoding/json.
func FuzzListContains(f *testing.F) {
	f.Add([]byte(`["ann","b\u00fc\ud83c\udf33"]`), "bü🌳")
	f.Add([]byte(`["a", "\\\"/"]`), `\"/`)
	f.Fuzz(func(t *testing.T, list []byte, name string) {
		known, err := listContains(bufio.NewReader(strings.NewReader(string(list))), name)
		var all []string
		if json.Unmarshal(list, &all) != nil || all == nil || strings.ContainsRune(name, '�') || strings.Contains(string(list), "null") {
			return
		}
		if err != nil || known != slices.Contains(all, name) {
			t.Errorf("%q in %s: %t, %v", name, list, known, err)
		}
	})
}

// startLargeUsersService starts a users service whose list is about mib MiB long and ends with ann.
func startLargeUsersService(t *testing.T, mib int, origins chan<- string) string {
	names := strings.Repeat(`"0123456789abcde",`, 1<<16) // 18 times 64 KiB
	return startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origins <- r.Header.Get("Origin")
		io.WriteString(w, "[")
		for range mib {
			io.WriteString(w, names)
		}
		io.WriteString(w, `"ann"]`)
	})).URL
}

// TestLargeUserListIsStreamed checks that a lookup does not buffer the list, and that it sends the
// Origin header.
func TestLargeUserListIsStreamed(t *testing.T) {
	origins := make(chan string, 10)
	p := newRemoteUsers(startLargeUsersService(t, 4, origins))
	defer p.http.CloseIdleConnections()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if _, err := p.resolveUser(t.Context(), "ann", "http://acts.example"); err != nil {
		t.Errorf("ann: %v", err)
	}
	if _, err := p.resolveUser(t.Context(), "nobody", "http://acts.example"); err == nil || !strings.Contains(err.Error(), "username") {
		t.Errorf("nobody: %v", err)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 4<<20 {
		t.Errorf("two lookups in a list of 4.7 MB allocated %d bytes, want at most 4 MiB", n)
	}
	if o := <-origins; o != "http://acts.example" {
		t.Errorf("Origin %q", o)
	}
}

// TestOriginIsSentToUsersService checks that the origin is the configured one, or else the address
// that the client used.
func TestOriginIsSentToUsersService(t *testing.T) {
	origins := make(chan string, 10)
	users := startLargeUsersService(t, 1, origins)
	for _, x := range []struct{ given, host, proto, forwarded, want string }{
		{"https://acts.example", "inside:8000", "", "", "https://acts.example"},
		{"", "acts.example:8080", "", "", "http://acts.example:8080"},
		{"", "inside:8000", "https", "acts.example", "https://acts.example"},
		{"", "inside:8000", "http", "evil.example/path?x", "null"},
	} {
		s := newTestService(t, Config{Data: t.TempDir(), UsersURL: users, Serve: ServeActs, Origin: x.given})
		r := httptest.NewRequest("POST", "/api/v1/acts", strings.NewReader(actJSON(1, nil)))
		r.Host = x.host
		r.Header.Set("X-Forwarded-Proto", x.proto)
		if x.forwarded != "" {
			r.Header.Set("X-Forwarded-Host", x.forwarded)
		}
		s.ServeHTTP(httptest.NewRecorder(), r)
		if got := <-origins; got != x.want {
			t.Errorf("%+v: Origin %q", x, got)
		}
	}
}

func TestServeModeFollowsFlags(t *testing.T) {
	valid := Config{Listen: ":0", Data: t.TempDir(), MaxPhoto: DefaultMaxPhoto, MaxStorage: 1}
	for _, x := range []struct{ serve, users, origin, want, wantErr string }{
		{"", "", "", ServeAll, ""},
		{"", "http://users:80", "", ServeActs, ""},
		{ServeActs, "http://users:80", "https://acts.example", ServeActs, ""},
		{ServeAll, "http://users:80", "", ServeAll, "--users-url"},
		{ServeActs, "", "", ServeActs, "--users-url"},
		{"", "users:80", "", ServeActs, "--users-url"},
		{"", "", "acts.example", ServeAll, "--origin"},
		{"", "", "http://acts.example/page", ServeAll, "--origin"},
		{"none", "", "", "none", "--serve"},
	} {
		c := valid
		c.Serve, c.UsersURL, c.Origin = x.serve, x.users, x.origin
		c.Serve = c.serveMode()
		err := c.Validate()
		if c.Serve != x.want || (err == nil) != (x.wantErr == "") || x.wantErr != "" && !strings.Contains(fmt.Sprint(err), x.wantErr) {
			t.Errorf("%+v: serves %q, %v", x, c.Serve, err)
		}
	}
}
