package proxy

import (
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// recordsOf makes a proxy send its records to the result.
func recordsOf(cfg *Config) <-chan RecordedRequest {
	recorded := make(chan RecordedRequest, 100)
	cfg.RecordRequest = func(r RecordedRequest) {
		r.Method, r.Host, r.Target = strings.Clone(r.Method), strings.Clone(r.Host), strings.Clone(r.Target)
		r.ID = strings.Clone(r.ID)
		recorded <- r
	}
	return recorded
}

// wantReason returns the next record that has a reason. A busy machine may record other requests as slow.
func wantReason(t *testing.T, recorded <-chan RecordedRequest, status int, setting string) RecordedRequest {
	t.Helper()
	r := await(t, recorded, "a record")
	for r.Reason == "" {
		r = await(t, recorded, "a record with a reason")
	}

	if r.Status != status || !strings.Contains(r.Reason, setting) {
		t.Errorf("record = %+v, want status %d and a reason with %q", r, status, setting)
	}
	return r
}

func TestEveryLimitThatRefusesHasAReason(t *testing.T) {
	refusesNothing := map[limitKind]bool{ // their requests go on, or end for another reason
		limitIdle: true, limitQuietTime: true, limitDial: true, limitRetry: true, limitEncoders: true,
		limitBuffer: true,
	}
	for limit := noLimit + 1; limit < numLimits; limit++ {
		if namesSetting := strings.HasSuffix(limitReasons[limit], ")"); namesSetting == refusesNothing[limit] {
			t.Errorf("the reason for %s is %q, want one that ends with the setting", limitNames[limit], limitReasons[limit])
		}
	}
}

func TestRefusalsNameTheirSetting(t *testing.T) {
	elsewhere := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	cases := []struct {
		setting, target string
		status          int
		service         string
		edit            func(*Service)
	}{
		{"(deny.addresses)", "/", 403, "acts", func(s *Service) { s.DenyAddresses = parsePrefixes("127.0.0.0/8") }},
		{"(allow)", "/", 403, "acts", func(s *Service) { s.Allow = elsewhere }},
		{"(basic_auth)", "/", 401, "acts", func(s *Service) { s.BasicAuth = map[string]string{"ann": "x"} }},
		{"(max_body)", "/", 413, "acts", func(s *Service) { s.MaxBody = 1 }},
		{"(expose_internal)", "/api/v1/_elastic", 403, "acts", func(*Service) {}},
		{"(--max-target)", "/" + strings.Repeat("x", 200), 414, "acts", func(*Service) {}},
		{"(--hold)", "/", 503, "acts", func(s *Service) { s.Rows = nil }},
		{"(routes)", "/", 404, "", func(s *Service) { s.Routes = []string{"/shop"} }},
		{"(hosts)", "/", 404, "", func(s *Service) { s.Routes = []string{"shop.example/"} }},
	}

	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		row := pp.startRow(t, 1, func(http.ResponseWriter, *http.Request) {})
		for _, c := range cases {
			table := untimedTable(row)
			c.edit(&table.Services[0])
			cfg := Config{Hold: time.Millisecond, MaxTarget: 100}
			recorded := recordsOf(&cfg)

			resp := pp.start(t, cfg, table).send(t, "POST", c.target, strings.NewReader("body"))
			r := wantReason(t, recorded, c.status, c.setting)
			if resp.StatusCode != c.status || r.Service != c.service || r.Target != c.target || r.Method != "POST" {
				t.Errorf("%s: status %d with record %+v, want %d for %q", c.setting, resp.StatusCode, r, c.status, c.service)
			}
			if r.Failed != (c.status >= 500) {
				t.Errorf("%s: record = %+v, want only a 5xx to be a failure", c.setting, r)
			}
		}
	})
}

func TestMalformedRequestIsRecordedUnderItsService(t *testing.T) {
	table := untimedTable(startBackend(t, 1, nil))
	table.Services[0].Routes = []string{"shop.example/cart"}
	cfg := Config{MaxHeaderBytes: 1 << 10, HeaderTimeout: 100 * time.Millisecond}
	recorded := recordsOf(&cfg)
	p := startWithConfig(t, cfg, table)

	const start = "GET /cart?id=1 HTTP/1.1\r\nHost: shop.example\r\n"
	cart := RecordedRequest{Service: "acts", Method: "GET", Host: "shop.example", Target: "/cart?id=1"}
	for _, c := range []struct {
		sent, reason string
		status       int
		want         RecordedRequest
	}{
		{start + "Cookie: " + strings.Repeat("x", 2<<10) + "\r\n\r\n", "(--max-head)", 431, cart},
		{start + "Content-Length: x\r\n\r\n", "Content-Length", 400, cart},
		{start, "(--head-timeout)", 408, cart},
		{"password=secret&a=b c\r\n\r\n", "request line", 400, RecordedRequest{}},
	} {
		dialProxy(t, p).send(c.sent)
		got := wantReason(t, recorded, c.status, c.reason)
		if c.want.Status, c.want.Reason = got.Status, got.Reason; got != c.want {
			t.Errorf("record = %+v, want %+v", got, c.want)
		}
	}
}

func TestRejectedResponsesNameTheRule(t *testing.T) {
	for reply, reason := range map[string]string{
		"\x00\x00\x00\x04\x00\x00\x00\x00\x00":                                "protocol: http2",
		"\x15\x03\x01\x00\x02\x02\x46":                                        "protocol: tcp",
		okWith("Transfer-Encoding: chunked\r\n"):                              "both Content-Length and Transfer-Encoding",
		okLine + strings.Repeat("Transfer-Encoding: chunked\r\n", 2) + "\r\n": "repeated",
		chunkedHeader + "zz\r\n":                                              "malformed chunk",
	} {
		var cfg Config
		recorded := recordsOf(&cfg)
		row := scriptedRow(t, 1, func(c *scriptedConn) {
			c.readHeader()
			c.send(reply)
		})

		resp, body := protocolPair{}.start(t, cfg, untimedTable(row)).get(t, "/")
		r := wantReason(t, recorded, http.StatusBadGateway, reason)
		if !r.Failed || r.Number != 1 || resp.StatusCode != http.StatusBadGateway || strings.Contains(body, reason) {
			t.Errorf("%q: response %s %q with record %+v, want a 502 that keeps its reason to itself", reply, resp.Status, body, r)
		}
	}
}

func TestCutResponsesHaveAReason(t *testing.T) {
	begin := func(w http.ResponseWriter) {
		io.WriteString(w, "begun")
		http.NewResponseController(w).Flush()
	}
	silent := func(w http.ResponseWriter, r *http.Request) {
		begin(w)
		<-r.Context().Done()
	}
	endless := func(w http.ResponseWriter, _ *http.Request) {
		for chunk := make([]byte, 64<<10); ; {
			if _, err := w.Write(chunk); err != nil {
				return
			}
		}
	}

	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		request := func(cfg Config, serve http.HandlerFunc) (*http.Response, <-chan RecordedRequest) {
			recorded := recordsOf(&cfg)
			return pp.start(t, cfg, untimedTable(pp.startRow(t, 1, serve))).send(t, "GET", "/", nil), recorded
		}

		_, recorded := request(Config{ResponseIdleTimeout: 100 * time.Millisecond}, silent)
		wantReason(t, recorded, http.StatusOK, "(--quiet-timeout)")

		_, recorded = request(Config{BodyTimeout: time.Second, MinBodyRate: 1 << 30}, endless)
		wantReason(t, recorded, http.StatusOK, "(--body-timeout)")

		received := make(chan struct{})
		_, recorded = request(Config{}, func(w http.ResponseWriter, _ *http.Request) {
			begin(w)
			<-received
			panic(http.ErrAbortHandler)
		})
		close(received)
		wantReason(t, recorded, http.StatusOK, "response cut: the container")
	})
}

func TestOrdinaryRequestsHaveNoReason(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/stream" {
				http.NewResponseController(w).Flush()
				<-r.Context().Done()
				return
			}
			w.WriteHeader(http.StatusForbidden)
		}))
		table.Services[0].Redirects = []Redirect{{From: "/old", To: "/new"}}
		cfg := Config{HalfCloseTimeout: time.Millisecond}
		recorded := recordsOf(&cfg)
		c := pp.start(t, cfg, table)

		c.get(t, "/old")
		c.send(t, "GET", "/stream", nil).Body.Close()
		c.transport.CloseIdleConnections()
		testutil.WaitFor(t, "the stream ends", func() bool { return len(c.proxy.InFlight()) == 0 })
		c.proxy.stop()

		for len(recorded) > 0 {
			if r := <-recorded; r.Reason != "" {
				t.Errorf("record = %+v, want no reason for the container's refusal, a redirect or a client that leaves", r)
			}
		}
	})
}

func TestRefusedConnectionsHaveAReason(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].Allow = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	cfg := Config{MaxConns: 1}
	recorded := recordsOf(&cfg)
	p := startWithConfig(t, cfg, table)

	expectReset(t, addServiceListener(t, p, "db"))
	if r := wantReason(t, recorded, http.StatusForbidden, "(allow)"); r.Service != "db" || r.Method != "TCP" {
		t.Errorf("record = %+v, want a connection to db", r)
	}

	dialProxy(t, p)
	dialProxy(t, p)
	wantReason(t, recorded, http.StatusServiceUnavailable, "(--max-connections)")
}

func TestShutdownIsNotBlamedOnTheContainer(t *testing.T) {
	arrived := make(chan struct{})
	table := untimedTable(startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
	}))
	cfg := Config{DrainTimeout: time.Millisecond}
	recorded := recordsOf(&cfg)
	p := startWithConfig(t, cfg, table)

	dialProxy(t, p).send(getRequest)
	await(t, arrived, "the request")
	awaitStop(t, p)
	wantReason(t, recorded, http.StatusGatewayTimeout, "orchd stopped")
}

func TestUploadThatCutsItsResponseNamesItsLimit(t *testing.T) {
	table := untimedTable(scriptedRow(t, 1, func(c *scriptedConn) {
		c.readHeader()
		c.send(chunkedHeader + "2\r\nok\r\n")
		io.Copy(io.Discard, c)
	}))
	table.Services[0].MaxBody = 4
	var cfg Config
	recorded := recordsOf(&cfg)

	c := dialProxy(t, startWithConfig(t, cfg, table))
	c.send("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n")
	c.readHeader()
	c.send("5\r\nhello\r\n")
	wantReason(t, recorded, http.StatusOK, "response cut: the request body is too large (max_body)")
}
