package acts

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// origin is where a request comes from.
type origin struct{ peer, forwardedFor, scheme string }

var visitor = origin{peer: "172.17.0.1", forwardedFor: "203.0.113.9", scheme: "http"}

func (o origin) send(s *Service, method, path, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.RemoteAddr = o.peer + ":40000"
	if o.forwardedFor != "" {
		r.Header.Set("X-Forwarded-For", o.forwardedFor)
		r.Header.Set("X-Forwarded-Proto", o.scheme)
	}

	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

func TestPasswordsFromTheInternetNeedHTTPS(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir(), Accounts: true})
	for i, c := range []struct {
		from    origin
		refused bool
	}{
		{origin{peer: "127.0.0.1"}, false},
		{origin{peer: "[fe80::1%eth0]"}, false},
		{origin{"172.17.0.1", "192.168.1.5", "http"}, false},
		{origin{"172.17.0.1", "100.101.1.5, fd00::1", "http"}, false},
		{origin{"198.51.100.2", "203.0.113.9", "https"}, false},
		{visitor, true},
		{origin{peer: "203.0.113.9"}, true},
		{origin{"172.17.0.1", "2001:db8::1, 10.0.0.1", "http"}, true},
		{origin{"203.0.113.9", "10.0.0.1", "http"}, true},
	} {
		body := credentials(fmt.Sprint("user", i), testPassword)
		for _, path := range []string{"/api/v1/users", "/api/v1/sessions"} {
			w := c.from.send(s, "POST", path, body)
			refused := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "ACTS_PLAIN_HTTP")
			if refused != c.refused || (!refused && w.Code != http.StatusCreated) {
				t.Errorf("POST %s from %+v = %d %s, want refused: %t", path, c.from, w.Code, w.Body, c.refused)
			}
		}

		session := c.from.send(s, "GET", "/api/v1/sessions", "").Body.String()
		if strings.Contains(session, `"needsHttps":true`) != c.refused {
			t.Errorf("session from %+v = %s, want needsHttps: %t", c.from, session, c.refused)
		}
	}

	if w := visitor.send(s, "PUT", "/api/v1/users/user0/password", "{}"); w.Code != http.StatusForbidden {
		t.Errorf("a change of a password = %d, want 403", w.Code)
	}
	node := origin{peer: "198.51.100.2"}
	if w := node.send(s, "POST", usersSessionsPath, credentials("user0", testPassword)); w.Code != 201 {
		t.Errorf("a sign-in that acts forwards from a node with a public address = %d, want 201", w.Code)
	}
}

func TestWhatAVisitorMayDoWithEachSetting(t *testing.T) {
	for name, c := range map[string]struct {
		config        Config
		signUp, crash int
	}{
		"accounts":            {Config{Accounts: true}, 403, 403},
		"accounts, with HTTP": {Config{Accounts: true, PlainHTTP: true}, 201, 403},
		"the original API":    {Config{}, 201, 200},
		"no decision":         {Config{LocalWrites: true}, 403, 403},
	} {
		c.config.Data = t.TempDir()
		s := newTestService(t, c.config)

		got := [...]int{
			visitor.send(s, "GET", "/api/v1/acts/count", "").Code,
			visitor.send(s, "POST", "/api/v1/users", credentials("ann", testPassword)).Code,
			origin{peer: "10.0.0.5"}.send(s, "POST", "/api/v1/users", credentials("bob", testPassword)).Code,
			visitor.send(s, "DELETE", "/api/v1/_count", "").Code,
			visitor.send(s, "POST", "/api/v1/_crash", "").Code,
		}
		if want := [...]int{200, c.signUp, 201, c.crash, c.crash}; got != want {
			t.Errorf("%s: statuses = %v, want %v", name, got, want)
		}
	}
}

func TestProgramWithoutSettingsTakesNoChangesFromTheInternet(t *testing.T) {
	for setting, want := range map[string]int{"ACTS_ACCOUNTS=": 403, "ACTS_ACCOUNTS=false": 201} {
		p := startProcess(t, actsBinary(t), []string{setting}, "--data", t.TempDir())
		r, err := http.NewRequestWithContext(t.Context(), "POST", p.url+"/api/v1/categories", strings.NewReader(`["a"]`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Forwarded-For", visitor.forwardedFor)
		r.Close = true

		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("with %s: status = %d, want %d", setting, resp.StatusCode, want)
		}
	}
}
