package proxy

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/proxy/http1"
)

const (
	chunkedHeader  = okLine + "Transfer-Encoding: chunked\r\n\r\n"
	chunkedOK      = chunkedHeader + "2\r\nok\r\n0\r\n\r\n"
	noContent      = "HTTP/1.1 204 No Content\r\n\r\n"
	secondResponse = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret"
)

func okWith(fields string) string { return okLine + fields + "Content-Length: 2\r\n\r\nok" }

// repairedResponses are malformed, but their ends are unambiguous.
var repairedResponses = []forwardedCase{
	{"a folded line", okWith("X: a\r\n b\r\n\tc\r\n"), okWith("X: a   b  \tc\r\n")},
	{"a NUL", okWith("X: a\x00b\r\n"), okWith("X: a b\r\n")},
	{"a bare CR", okWith("X: a\rSet-Cookie: b\r\n"), okWith("X: a Set-Cookie: b\r\n")},
	{"a space before the colon", okWith("X : a\r\n"), okWith("X: a\r\n")},
	{"lines that are no fields", okWith("no colon\r\nX Y: z\r\n: a\r\nX: a\r\n"), okWith("X: a\r\n")},
	{"bare LF everywhere", "HTTP/1.1 200 OK\nX: a\nContent-Length: 2\n\nok", okWith("X: a\r\n")},
	{"a bare LF after the status", "HTTP/1.1 200 OK\nContent-Length: 2\r\n\r\nok", okWith("")},
	{"a bare LF after a field", okWith("X: a\n"), okWith("X: a\r\n")},
	{"a bare LF for the empty line", okLine + "Content-Length: 2\r\n\nok", okWith("")},
	{"spaces before the status", "HTTP/1.1   200 OK\r\nContent-Length: 2\r\n\r\nok", okWith("")},
	{"no space before the reason", "HTTP/1.1 200OK\r\nContent-Length: 2\r\n\r\nok", okWith("")},
	{"a NUL in the reason", "HTTP/1.1 204 No\x00Content\r\n\r\n", noContent},
	{"empty lines before it", "\r\n\n" + okWith(""), okWith("")},
	{"a 103 with a length", "HTTP/1.1 103 Early Hints\r\nContent-Length: 2\r\n\r\n" + okWith(""), "HTTP/1.1 103 Early Hints\r\n\r\n" + okWith("")},

	{"a 204 with a length", "HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n", noContent},
	{"a 204 with a length and a body", "HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\nhello", noContent},
	{"a 204 with chunks", "HTTP/1.1 204 No Content\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", noContent},
	{"a 204 with invalid framing", "HTTP/1.1 204 No Content\r\nContent-Length: -1\r\nTransfer-Encoding: chunked\r\n\r\n", noContent},
	{"a 204 with a body", noContent + "hello", noContent},
	{"a 304 with a body", "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\nhello", "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n"},
	{"a newline after its end", okWith("") + "\n", okWith("")},
	{"a response after its end", okWith("") + secondResponse, okWith("")},
	{"a response after one without a body", emptyResponse + secondResponse, emptyResponse},
	{"a response after the last chunk", chunkedOK + secondResponse, chunkedOK},

	{"spaces after a chunk size", chunkedHeader + "2 \t\r\nok\r\n0 ;a\r\n\r\n", chunkedOK},
	{"bare LF in chunks", chunkedHeader + "2\nok\n0;a\n\n", chunkedOK},
	{"a bad trailer", chunkedHeader + "2\r\nok\r\n0\r\nX : a\r\n\r\n", chunkedOK},
}

// TestWireRepairedResponses checks that the client gets a valid response, and that the connection to the row ends.
func TestWireRepairedResponses(t *testing.T) {
	var cases []wireCase
	for _, c := range repairedResponses {
		steps := []upstreamStep{{expect: forwardedGet, reply: c.sent}}
		cases = append(cases, wireCase{name: c.name, sent: getRequest, row: steps, want: c.forwarded, closesUpstream: true})
	}

	for reply, want := range map[string]string{okWith(""): okLine + "Content-Length: 2\r\n\r\n", chunkedOK: okLine + "\r\n"} {
		steps := []upstreamStep{{expect: forwardedHead, reply: reply}}
		cases = append(cases, wireCase{name: "a body after HEAD", sent: headRequest, row: steps, want: want, closesUpstream: true})
	}

	cookies := okWith(strings.Repeat("Set-Cookie: a=b\r\n", 140))
	steps := []upstreamStep{{expect: forwardedGet, reply: cookies}}
	runWireCases(t, append(cases, wireCase{name: "140 cookies are valid", sent: getRequest, row: steps, want: cookies}))
}

// TestRepairedResponsesForEveryClient covers the paths that decode a body: HTTP/2 clients, and compression.
func TestRepairedResponsesForEveryClient(t *testing.T) {
	text := strings.Repeat("x", 40<<10)
	replies := []string{
		"HTTP/1.1 200 OK\nContent-Type: text/plain\nContent-Length: 40960\n\n" + text + secondResponse,
		okLine + "Content-Type: text/plain\r\nContent-Length: 40960\r\n\r\n" + text + secondResponse,
		okLine + "Content-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\na000 \n" + text + "\n0\n\n" + secondResponse,
	}

	forEachPairThat(t, func(pp protocolPair) bool { return !pp.rowHTTP2 }, func(t *testing.T, pp protocolPair) {
		for _, compress := range []bool{false, true} {
			for _, reply := range replies {
				table := withKeepAlive(untimedTable(scriptedRow(t, 1, func(c *scriptedConn) {
					for c.readHeader() != "" {
						c.send(reply)
					}
				})))
				table.Services[0].Compress = compress
				c := pp.start(t, Config{}, table)
				c.transport.DisableCompression = false

				for range 2 {
					if resp, body := c.get(t, "/"); body != text || resp.Uncompressed != compress {
						t.Errorf("compress %t: got %s with %d bytes, want the text alone",
							compress, resp.Status, len(body))
					}
				}

				c.transport.CloseIdleConnections()
				c.proxy.stop()
			}
		}
	})
}

// TestLateBodyDoesNotFailTheNextRequest has a body that nothing announces, and that arrives after the next request.
func TestLateBodyDoesNotFailTheNextRequest(t *testing.T) {
	const lateBody = `{"deleted":true}`
	first := upstreamStep{expect: forwardedGet, reply: noContent}
	runWireCases(t, []wireCase{{
		name: "GET", sent: getRequest, want: noContent, more: []clientStep{{getRequest, okWith("")}},
		row: []upstreamStep{first, {expect: forwardedGet, reply: lateBody}, {expect: forwardedGet, reply: okWith(""), newConn: true}},
	}})
}

// poisoningRow sends a chosen reply to /first. If that was not exactly one valid response, it answers the next
// request on the connection with secondResponse, as if the rest of the reply had come late.
type poisoningRow struct {
	mu      sync.Mutex
	reply   []byte
	isClean bool
	replied []*net.TCPConn
}

func (r *poisoningRow) serve(c *scriptedConn) {
	c.SetDeadline(time.Time{})
	defer closeWithReset(c.TCPConn)

	next := okWith("")
	for {
		request, err := http.ReadRequest(c.in)
		if err != nil {
			return
		}
		if request.URL.Path != "/first" {
			c.send(next)
			continue
		}

		r.mu.Lock()
		c.Write(r.reply)
		r.replied = append(r.replied, c.TCPConn)
		if !r.isClean {
			next = secondResponse
		}
		r.mu.Unlock()
	}
}

func (r *poisoningRow) setReply(method string, reply []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reply, r.isClean, r.replied = reply, isOneCleanResponse(method, reply), nil
}

// endReplies ends a reply for whose rest the proxy is still waiting.
func (r *poisoningRow) endReplies() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.replied {
		c.CloseWrite()
	}
}

// readOneResponse parses b with net/http, and returns its final response and the number of bytes after that.
func readOneResponse(method string, b []byte) (resp *http.Response, rest int, err error) {
	in := bufio.NewReaderSize(bytes.NewReader(b), len(b)+http1.MaxTrailer)
	for resp == nil || resp.StatusCode < 200 {
		if resp, err = http.ReadResponse(in, &http.Request{Method: method}); err != nil {
			return nil, 0, err
		}
	}

	_, err = io.Copy(io.Discard, resp.Body)
	return resp, in.Buffered(), err
}

// isOneCleanResponse reports whether nothing can follow a reply, in net/http's opinion.
func isOneCleanResponse(method string, reply []byte) bool {
	resp, rest, err := readOneResponse(method, reply)
	if err != nil || rest > 0 {
		return false
	}

	announcesBody := strings.Trim(resp.Header.Get("Content-Length"), "0") != "" || len(resp.TransferEncoding) > 0
	hasNoBody := method == http.MethodHead || http1.StatusForbidsBody(resp.StatusCode)
	return !hasNoBody || !announcesBody
}

// paddedLengthRE matches the known difference "equal response Content-Length values spelled differently".
var paddedLengthRE = regexp.MustCompile(`(?i)content-length:[ \t]*0[0-9]`)

// FuzzResponseIsolation checks that, whatever a row sends, its client gets at most one valid response, and the next
// client gets nothing of it.
func FuzzResponseIsolation(f *testing.F) {
	for _, c := range badResponses {
		f.Add([]byte(c.sent), false)
	}
	for _, c := range repairedResponses {
		f.Add([]byte(c.sent), false)
		f.Add([]byte(c.forwarded), false)
		f.Add([]byte(c.forwarded), true)
	}
	f.Add([]byte(okLine+"Content-Length: 38\r\n\r\n"), true)

	row := &poisoningRow{}
	table := withKeepAlive(untimedTable(scriptedRow(f, 1, row.serve)))
	table.Services[0].HealthPath = ""
	p := startProxyWith(f, Config{Node: "n1", DialTimeout: testTimeout, Hold: time.Millisecond}, &turnCounter{}, table)

	f.Fuzz(func(t *testing.T, reply []byte, head bool) {
		if len(reply) > responseBufferSize/2 || paddedLengthRE.Match(reply) {
			return // a longer reply may arrive in parts, and no proxy can foresee bytes after a valid response
		}

		method := http.MethodGet
		if head {
			method = http.MethodHead
		}
		row.setReply(method, reply)

		first := exchangeOnce(t, p, method+" /first", row.endReplies)
		_, rest, err := readOneResponse(method, first)
		isCut := err == io.ErrUnexpectedEOF || (err != nil && strings.Contains(err.Error(), "unexpected EOF"))
		if !isCut && (err != nil || rest > 0) {
			t.Fatalf("%q reaches its client as %q: %v, with %d bytes left over", reply, first, err, rest)
		}

		if second := exchangeOnce(t, p, "GET /second", func() {}); !bytes.HasSuffix(second, []byte("\r\n\r\nok")) {
			t.Fatalf("after %q to %s, another client got %q", reply, method, second)
		}
	})
}

// exchangeOnce returns all that a new client receives for one request. It calls whileWaiting now and then.
func exchangeOnce(t *testing.T, p *testProxy, request string, whileWaiting func()) []byte {
	c := dialWire(t, p)
	defer closeWithReset(c)
	io.WriteString(c, request+" HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")

	received := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(c) // the caller judges what has arrived
		received <- b
	}()

	for tick := time.Tick(20 * time.Millisecond); ; {
		select {
		case b := <-received:
			return b
		case <-tick:
			whileWaiting()
		}
	}
}
