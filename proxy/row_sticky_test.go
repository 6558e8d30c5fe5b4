package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// startStickyRows starts two rows that respond with their number. A request for /hold never ends.
func startStickyRows(t *testing.T, pp protocolPair) (rows []Row) {
	for number := 1; number <= 2; number++ {
		rows = append(rows, pp.startRow(t, number, func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("Cache-Control", "max-age=60")
			w.Header().Set("Set-Cookie", "app=1")
			fmt.Fprint(w, number)
			if r.URL.Path == "/hold" {
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}
		}))
	}
	return rows
}

func stickyTable(keys string, rows ...Row) Table {
	table := untimedTable(rows...)
	for key := range strings.FieldsSeq(keys) {
		table.Services[0].StickyKeys = append(table.Services[0].StickyKeys, []byte(key))
	}
	return table
}

// visit returns the row that serves a request with cookie, and the new sticky cookie, if any.
func (c *optionClient) visit(t *testing.T, cookie string) (row, newCookie string) {
	t.Helper()
	resp, row := c.get(t, "/", "Cookie", "a=b", "Cookie", "c=d; "+cookie)
	for _, set := range resp.Cookies() {
		if set.Name == "orch-acts" {
			newCookie = set.Name + "=" + set.Value
		}
	}
	return row, newCookie
}

// cookieOfRow returns the cookie that another node, which has only that row, sets.
func cookieOfRow(t *testing.T, pp protocolPair, key string, row Row) string {
	t.Helper()
	_, cookie := pp.start(t, Config{}, stickyTable(key, row)).visit(t, "")
	if cookie == "" {
		t.Fatal("the first response has no sticky cookie")
	}
	return cookie
}

func TestStickyCookieWorksThroughAnotherNode(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		rows := startStickyRows(t, pp)
		cookie := cookieOfRow(t, pp, "key", rows[1])
		rows[1].Generation++
		c := pp.start(t, Config{}, stickyTable("key", rows...))
		for range 3 {
			if row, set := c.visit(t, cookie); row != "2" || set != "" {
				t.Errorf("row %s set cookie %q, want row 2 and no cookie", row, set)
			}
		}
		resp := c.send(t, "POST", "/", strings.NewReader(strings.Repeat("x", 256<<10)), "Cookie", cookie)
		readText(t, resp.Body)
		expectResponseFields(t, resp, 200, "Set-Cookie", "app=1", "Cache-Control", "max-age=60")
	})
}

func TestStickyCookieAttributes(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := stickyTable("key", startStickyRows(t, pp)[0])
		for _, trusted := range [][]netip.Prefix{nil, {netip.PrefixFrom(loopbackIP, 32)}} {
			c := pp.start(t, Config{TrustedProxies: trusted}, table)
			_, want := c.visit(t, "")
			if want += "; Path=/; HttpOnly"; pp.secure || trusted != nil {
				want += "; Secure; SameSite=None"
			}
			resp, _ := c.get(t, "/", "X-Forwarded-Proto", "https")
			expectResponseFields(t, resp, 200, "Set-Cookie", "app=1, "+want, "Cache-Control", "max-age=60, private")
		}
	})
}

func TestOnlySignedCookiesSelectARow(t *testing.T) {
	var pp protocolPair
	rows := startStickyRows(t, pp)
	valid := cookieOfRow(t, pp, "new", rows[1])
	c := pp.start(t, Config{}, stickyTable("new old", rows...))
	for _, forged := range []string{"orch-acts=2", "orch-acts=", valid + "A", "x" + valid, cookieOfRow(t, pp, "other", rows[1])} {
		testutil.WaitFor(t, forged+" is load balanced", func() bool {
			row, set := c.visit(t, forged)
			return row == "1" && set != ""
		})
	}
	old := cookieOfRow(t, pp, "old", rows[1])
	for range 2 {
		if row, set := c.visit(t, old); row != "2" || set != valid {
			t.Errorf("with the old key: row %s set %q, want row 2 and %q", row, set, valid)
		}
	}
}

func TestStickyClientLeavesUnavailableRow(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		rows := startStickyRows(t, pp)
		first, second := cookieOfRow(t, pp, "key", rows[0]), cookieOfRow(t, pp, "key", rows[1])
		for name, change := range map[string]func(*testProxy, *Row){
			"draining":    func(_ *testProxy, r *Row) { r.Draining = true },
			"degraded":    func(_ *testProxy, r *Row) { r.Fallback = true },
			"unreachable": func(_ *testProxy, r *Row) { r.Addr = testutil.ReserveAddr() },
			"ejected":     func(p *testProxy, _ *Row) { p.ejectFor(2, time.Hour) },
		} {
			c, changed := pp.start(t, Config{}, stickyTable("key", rows...)), rows[1]
			change(c.proxy, &changed)
			c.proxy.SetTable(stickyTable("key", rows[0], changed))
			if row, set := c.visit(t, second); row != "1" || set != first {
				t.Errorf("%s: row %s set %q, want row 1 and %q", name, row, set, first)
			}
		}
	})
}

func TestStickyClientDoesNotLeaveBusyRow(t *testing.T) {
	pp := protocolPair{clientHTTP2: true}
	rows := startStickyRows(t, pp)
	cookie := cookieOfRow(t, pp, "key", rows[1])
	c := pp.start(t, Config{MaxInFlight: 1, Hold: 10 * time.Millisecond}, stickyTable("key", rows...))
	c.send(t, "GET", "/hold", nil, "Cookie", cookie)
	resp, _ := c.get(t, "/", "Cookie", cookie)
	expectResponseFields(t, resp, 503, "Set-Cookie", "")
}
