package proxy

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"
)

func adminWithPassword(t *testing.T, password string) map[string]string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{"admin": string(hash)}
}

func basicCredentials(userAndPassword string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(userAndPassword))
}

// newBusyHashQueue returns a queue whose only slot is taken until the test receives from running.
func newBusyHashQueue() *hashQueue {
	q := newHashQueue()
	q.running = make(chan struct{}, 1)
	q.running <- struct{}{}
	return q
}

func alwaysNeeded() bool { return true }

func TestOnlyVerifiedPasswordsSkipTheHashQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newBasicAuth("s", adminWithPassword(t, "ri:ght"))
		for _, c := range []struct {
			credentials string
			idle, busy  error
		}{
			{"admin:ri:ght", nil, nil},
			{"admin:wrong", a.challenge, errHashingBusy},
			{"other:ri:ght", a.challenge, errHashingBusy},
			{"admin", a.challenge, a.challenge},
		} {
			idle := a.check(t.Context(), newHashQueue(), clientKey{}, basicCredentials(c.credentials))
			busy := a.check(t.Context(), newBusyHashQueue(), clientKey{}, basicCredentials(c.credentials))
			if idle != c.idle || busy != c.busy {
				t.Errorf("%s: got %v, then %v with a busy queue; want %v, then %v", c.credentials, idle, busy, c.idle, c.busy)
			}
		}
		if err := a.check(t.Context(), newBusyHashQueue(), clientKey{}, basicCredentials("admin:ri:ght")); err != nil {
			t.Errorf("after wrong passwords: %v, want the right one to stay cached", err)
		}
	})
}

func TestInvalidHashMatchesNoPassword(t *testing.T) {
	a := newBasicAuth("s", map[string]string{"admin": ""})
	if err := a.check(t.Context(), newHashQueue(), clientKey{}, basicCredentials("admin:")); err != a.challenge {
		t.Errorf("check = %v, want a challenge", err)
	}
}

func TestHashQueueLimitsWaitersAndTheirWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newBusyHashQueue()
		expect := func(ctx context.Context, want error, wait time.Duration) {
			start := time.Now()
			err := q.run(ctx, clientKey{}, alwaysNeeded, func() { t.Error("hashed without a free slot") })
			if waited := time.Since(start); err != want || waited != wait {
				t.Errorf("run = %v after %v, want %v after %v", err, waited, want, wait)
			}
		}
		var waiters sync.WaitGroup
		for range maxHashWaiters {
			waiters.Go(func() { expect(t.Context(), errHashingBusy, maxHashWait) })
		}
		synctest.Wait()
		expect(t.Context(), errHashingBusy, 0)
		waiters.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		expect(ctx, errClientGone, time.Second)
	})
}

func TestHashQueueIsFairAndSkipsNeedlessHashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newBusyHashQueue()
		var flooder, browser clientKey
		for q.shardOf(browser) == q.shardOf(flooder) {
			browser[0]++
		}
		var order []string
		for range 3 {
			go q.run(t.Context(), flooder, alwaysNeeded, func() { order = append(order, "flooder") })
		}
		synctest.Wait()
		verified := false
		for range 3 {
			go q.run(t.Context(), browser, func() bool { return !verified }, func() { order, verified = append(order, "browser"), true })
		}
		synctest.Wait()
		<-q.running
		synctest.Wait()
		if want := []string{"flooder", "browser", "flooder", "flooder"}; !slices.Equal(order, want) {
			t.Errorf("hashes = %v, want %v", order, want)
		}
	})
}

func loginTable(t *testing.T, key string, rows ...Row) Table {
	table := previewTable("", rows...)
	table.Services[0].BasicAuth, table.Services[0].LoginKey = adminWithPassword(t, "right"), []byte(key)
	return table
}

func TestLoginCookieStandsInForThePassword(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "%q %s", r.Header["Cookie"], r.Header.Get("Authorization"))
		})
		first := pp.start(t, Config{}, loginTable(t, "key", row))
		second := pp.start(t, Config{}, loginTable(t, "key", row))
		if resp, _ := first.get(t, "/", "Authorization", basicCredentials("admin:wrong")); len(resp.Cookies()) != 0 {
			t.Errorf("a wrong password got the cookies %v", resp.Cookies())
		}
		resp, _ := first.get(t, "/", "Authorization", basicCredentials("admin:right"))
		set := resp.Cookies()
		if len(set) != 1 || !set[0].HttpOnly || set[0].Secure != pp.secure || set[0].Domain != "" ||
			resp.Header.Get("Cache-Control") != "private" {
			t.Fatalf("header = %v, want one private cookie for this host", resp.Header)
		}
		cookie := set[0].Name + "=" + set[0].Value
		for _, c := range []struct {
			fields []string
			want   string
		}{
			{[]string{"Cookie", cookie}, `[] Bearer app`},
			{[]string{"Cookie", cookie + "; a=1,2; b="}, `["a=1,2; b="] Bearer app`},
			{[]string{"Cookie", "a=1", "Cookie", "orch_login=old; " + cookie, "Cookie", "b=2"},
				`["a=1; b=2"] Bearer app`},
		} {
			resp, got := second.get(t, "/", append(c.fields, "Authorization", "Bearer app")...)
			if got != c.want || len(resp.Cookies()) != 0 {
				t.Errorf("with %q, another node responds %q with %v; want %q", c.fields, got, resp.Cookies(), c.want)
			}
		}
		for _, fields := range [][]string{{"Cookie", cookie}, {"Cookie", cookie, "Authorization", "Bearer app"}} {
			if resp, _ := second.get(t, "/", fields...); resp.Header.Get("Cache-Control") != "private" {
				t.Errorf("with %q: header = %v, want a private response", fields, resp.Header)
			}
		}
		resp, got := pp.start(t, Config{}, loginTable(t, "", row)).get(t, "/",
			"Authorization", basicCredentials("admin:right"), "Cookie", cookie)
		if len(resp.Cookies()) != 0 || !strings.Contains(got, cookie) {
			t.Errorf("a service without a key got %q and set %v, want its cookies untouched", got, resp.Cookies())
		}
	})
}

func TestLoginCookieAdmitsNothingElse(t *testing.T) {
	p := New(Config{}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	allowed, table := netip.MustParseAddr("192.0.2.1"), loginTable(t, "key")
	table.Services[0].Allow = []netip.Prefix{netip.PrefixFrom(allowed, 32)}
	p.SetTable(table)
	var rs requestState
	send := func(host string, from netip.Addr, name, value string) int {
		rs.begin(p, "", "GET", host, "/", time.Now(), nil)
		if err := rs.admit(t.Context(), &peerInfo{addr: from}, headerOf(http.Header{name: {value}}), "/"); err != nil {
			return responseFor(err).status
		}
		return http.StatusOK
	}
	send("a.test", allowed, "Authorization", basicCredentials("admin:right"))
	cookie, _, _ := strings.Cut(strings.TrimPrefix(rs.loginFields, "Set-Cookie: "), ";")
	for _, c := range []struct {
		host, cookie string
		from         netip.Addr
		want         int
	}{
		{"A.test:443", cookie, allowed, 200},
		{"b.test", cookie, allowed, 401},
		{"a.test", cookie + "x", allowed, 401},
		{"a.test", loginCookiePrefix, allowed, 401},
		{"a.test", cookie, allowed.Next(), 403},
	} {
		if got := send(c.host, c.from, "Cookie", c.cookie); got != c.want {
			t.Errorf("%+v: status = %d", c, got)
		}
	}
	changed := table.Services[0]
	changed.LoginKey = []byte("another")
	p.SetTable(Table{Services: []Service{changed}})
	if got := send("a.test", allowed, "Cookie", cookie); got != 401 {
		t.Errorf("with another key: status = %d, want 401", got)
	}
}
