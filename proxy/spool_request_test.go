package proxy

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"orch/scripts/testkit/testutil"
)

// bufferedTable returns a table whose service buffers, and has no limit on its bodies.
func bufferedTable(rows ...Row) Table {
	table := untimedTable(rows...)
	table.Services[0].Buffer, table.Services[0].MaxBody = true, 0
	return table
}

// describeBody responds with the body's announced length and its hash.
func describeBody(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%d %x", r.ContentLength, sha256.Sum256(body))
}

func TestUploadWithoutLengthArrivesWithOne(t *testing.T) {
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		c := pp.start(t, Config{SpoolDir: t.TempDir()}, bufferedTable(pp.startRow(t, 1, describeBody)))
		for _, size := range []int{1, maxInlineBody, maxInlineBody + 1, maxSpooledMemory, 3<<20 + 1} {
			body := randomBytes(size)
			resp := c.send(t, "POST", "/", io.MultiReader(bytes.NewReader(body))) // hides the length
			if got, want := readText(t, resp.Body), fmt.Sprintf("%d %x", size, sha256.Sum256(body)); got != want {
				t.Errorf("the container got %s, want %s", got, want)
			}
		}
	})
}

func TestFormArrivesWithALengthAfterAPause(t *testing.T) {
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		c := pp.start(t, Config{}, bufferedTable(pp.startRow(t, 1, describeBody)))
		body := io.MultiReader(strings.NewReader("a=1"), pause{t, c.proxy.Proxy}, strings.NewReader("&b=2"))

		resp := c.send(t, "POST", "/", body, "Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
		if got, want := readText(t, resp.Body), fmt.Sprintf("7 %x", sha256.Sum256([]byte("a=1&b=2"))); got != want {
			t.Errorf("the container got %s, want %s", got, want)
		}
	})
}

// pause is an empty reader that takes longer than a live stream may pause.
type pause struct {
	t     *testing.T
	proxy *Proxy
}

func (p pause) Read([]byte) (int, error) {
	awaitSweep(p.t, p.proxy, 2*maxReadAheadPause)
	return 0, io.EOF
}

func TestSlowUploadOccupiesNoContainer(t *testing.T) {
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		c := pp.start(t, Config{}, bufferedTable(pp.startRow(t, 1, describeBody)))
		body, upload := io.Pipe()
		req, _ := http.NewRequestWithContext(t.Context(), "POST", c.url, body)
		req.ContentLength = 4
		responses := make(chan *http.Response, 1)
		go func() {
			resp, _ := c.transport.RoundTrip(req)
			responses <- resp
		}()

		io.WriteString(upload, "ab")
		testutil.WaitFor(t, "the body is being read", func() bool { return c.proxy.bufferMemory.used.Load() > 0 })
		awaitSweep(t, c.proxy.Proxy, sweepInterval)
		if rows := c.proxy.InFlight(); len(rows) > 0 {
			t.Errorf("in flight = %+v during the upload, want nothing", rows)
		}

		io.WriteString(upload, "cd")
		upload.Close()
		resp := await(t, responses, "the response")
		defer resp.Body.Close()
		if got, want := readText(t, resp.Body), fmt.Sprintf("4 %x", sha256.Sum256([]byte("abcd"))); got != want {
			t.Errorf("the container got %s, want %s", got, want)
		}
	})
}

func TestHeldBodyIsRetriedWhereItsMethodAllows(t *testing.T) {
	body := randomBytes(2 << 20)
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		for method, want := range map[string]int{"PUT": http.StatusOK, "POST": http.StatusBadGateway} {
			var died atomic.Bool
			dieOnce := func(w http.ResponseWriter, r *http.Request) {
				if !died.Swap(true) {
					io.Copy(io.Discard, r.Body)
					panic(http.ErrAbortHandler)
				}
				describeBody(w, r)
			}
			table := bufferedTable(pp.startRow(t, 1, dieOnce), pp.startRow(t, 2, dieOnce))

			resp := pp.start(t, Config{SpoolDir: t.TempDir()}, table).send(t, method, "/", bytes.NewReader(body))
			isWhole := strings.HasSuffix(readText(t, resp.Body), fmt.Sprintf("%x", sha256.Sum256(body)))
			if resp.StatusCode != want || isWhole != (want == http.StatusOK) {
				t.Errorf("%s: status = %d, whole body = %t, want %d", method, resp.StatusCode, isWhole, want)
			}
		}
	})
}

func TestHeldBodyKeepsItsTrailersAndTheNextRequest(t *testing.T) {
	p := startWithConfig(t, Config{}, bufferedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Got", r.URL.Path+" "+string(body)+r.Trailer.Get("X-Sum"))
	})))

	c := dialProxy(t, p)
	c.send("POST /1 HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n")
	c.expect("HTTP/1.1 100 Continue\r\n\r\n")
	c.send("2\r\nab\r\n0\r\nX-Sum: 7\r\n\r\nGET /2 HTTP/1.1\r\nHost: h\r\n\r\n")
	for _, want := range []string{"Got: /1 ab7\r\n", "Got: /2\r\n"} {
		if header := c.readHeader(); !strings.Contains(header, want) {
			t.Errorf("response = %q, want %q", header, want)
		}
	}
}

func TestRefusedUploadIsNotRead(t *testing.T) {
	table := bufferedTable(startBackend(t, 1, nil))
	table.Services[0].Allow = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}

	c := dialProxy(t, startWithConfig(t, Config{}, table))
	c.send("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n")
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 403 ") {
		t.Errorf("response = %q, want 403 without 100 Continue", header)
	}
}
