package acts

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// dialServer opens a connection for writing raw requests.
func dialServer(t testing.TB, url string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(30 * time.Second))
	return c.(*net.TCPConn)
}

// uploadHeader returns the request header for an upload of n bytes.
func uploadHeader(n int) string {
	return fmt.Sprintf("POST /api/v1/acts HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", n)
}

// TestStalledBodyTimesOut checks for a 408 and a closed connection, for small and large bodies.
func TestStalledBodyTimesOut(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	s.bodyIdleTimeout = 200 * time.Millisecond
	url := startServer(t, s).URL
	for _, x := range []struct {
		path string
		n    int
	}{
		{"/api/v1/acts", 1000},
		{"/api/v1/acts", 5 << 20},
		{"/api/v1/acts/upvote", 1000},
		{"/api/v1/users", 1000},
		{"/api/v1/categories", 1000},
	} {
		c := dialServer(t, url)
		fmt.Fprint(c, strings.Replace(uploadHeader(x.n), "/api/v1/acts", x.path, 1)+strings.Repeat(" ", x.n/2))
		from := bufio.NewReader(c)
		resp, err := http.ReadResponse(from, nil)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusRequestTimeout || !strings.Contains(string(b), "too slow") || !resp.Close {
			t.Errorf("%s, %d bytes: %s %s, closed: %t", x.path, x.n, resp.Status, b, resp.Close)
		}
		if _, err := from.ReadByte(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s, %d bytes: the connection is still open: %v", x.path, x.n, err)
		}
	}
	for _, start := range []string{"POST /nothing", "PUT /api/v1/acts", "GET /api/v1/categories", "DELETE /api/v1/acts/1", "POST /api/v1/_crash", "GET /"} { // no handler reads these bodies
		c := dialServer(t, url)
		fmt.Fprint(c, start+" HTTP/1.1\r\nHost: a\r\nContent-Length: 10\r\n\r\n")
		from := bufio.NewReader(c)
		if resp, err := http.ReadResponse(from, nil); err == nil {
			io.Copy(io.Discard, resp.Body)
		}
		if _, err := from.ReadByte(); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: the connection is still open: %v", start, err)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "uploads", "*")); len(left) > 0 {
		t.Errorf("files left behind: %v", left)
	}
}

// TestStalledReaderIsDisconnected covers lists and photos. Each request on a connection gets its
// own deadline.
func TestStalledReaderIsDisconnected(t *testing.T) {
	t.Parallel()
	s := newTestService(t, Config{Data: t.TempDir()})
	s.metrics.writeTimeout = 400 * time.Millisecond
	done := make(chan string, 10)
	url := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			done <- r.URL.Path
			if e := recover(); e != nil {
				panic(e)
			}
		}()
		s.ServeHTTP(w, r)
	})).URL
	seedUserAndCategory(t, url)
	addLinkedActs(t, s, 3, randomBytes(1, maxPhoto), "helped")
	for len(done) > 0 {
		<-done
	}
	for _, path := range []string{"/api/v1/categories/green/acts", "/api/v1/acts/1/image"} {
		c := dialServer(t, url)
		from := bufio.NewReader(c)
		for range 2 { // a deadline must not carry over to the next request
			fmt.Fprint(c, "GET /api/v1/_health HTTP/1.1\r\nHost: a\r\n\r\n")
			if resp, err := http.ReadResponse(from, nil); err != nil || resp.StatusCode != 200 {
				t.Fatalf("%v, %v", resp, err)
			}
			<-done
		}
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: a\r\n\r\n", path)
		select {
		case <-done:
		case <-time.After(20 * time.Second):
			t.Fatalf("%s: the handler is still waiting for the stalled client", path)
		}
		resp, err := http.ReadResponse(from, nil)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := io.Copy(io.Discard, resp.Body); !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: read %d bytes, then %v; want a truncated response", path, n, err)
		}
	}
	if n := counterValue(t, s, "acts_requests_total", "code=499"); n != 2 {
		t.Errorf("requests counted as 499 = %v, want 2", n)
	}
}

func TestClientDisconnectCountsAs499(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	path := addLinkedActs(t, s, 1, orientedJPEG(t, 80, 60, 1), "")[0] + "?w=64"
	s.imageSlot <- struct{}{} // block all thumbnails
	c := dialServer(t, url)
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: a\r\n\r\n", path)
	c.Close()
	const route = "route=/api/v1/acts/{actId}/image"
	testutil.WaitFor(t, "the request is counted", func() bool { return counterValue(t, s, "acts_requests_total", route) >= 1 })
	if n := counterValue(t, s, "acts_requests_total", "code=499"); n != 1 {
		t.Errorf("requests counted as 499 = %v, want 1", n)
	}
}

// TestSIGTERMFinishesInFlightRequests also checks that the process stops accepting connections, and
// exits with status 0 without waiting out the grace period.
func TestSIGTERMFinishesInFlightRequests(t *testing.T) {
	metrics := testutil.ReserveAddr()
	p := startProcess(t, actsBinary(t), nil, "--data", t.TempDir(), "--metrics", metrics)
	seedUserAndCategory(t, p.url)
	http.DefaultClient.CloseIdleConnections()
	body := actWithRandomPhoto(1, 500<<10)
	c := dialServer(t, p.url)
	fmt.Fprint(c, uploadHeader(len(body))+body[:len(body)/2])
	// At shutdown, net/http drops a request whose header it has not read yet.
	testutil.WaitFor(t, "the request is in flight", func() bool {
		_, text, _ := doRequest(t, "http://"+metrics, "GET", "/metrics", "")
		return strings.Contains(text, "\nacts_requests_in_flight 1\n")
	})
	p.cmd.Process.Signal(syscall.SIGTERM)
	testutil.WaitFor(t, "the process stops listening", func() bool {
		x, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err == nil {
			x.Close()
		}
		return err != nil
	})
	fmt.Fprint(c, body[len(body)/2:])
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || resp.StatusCode != 201 {
		t.Errorf("in-flight request: %v, %v; want 201", resp, err)
	}
	p.wait()
	if len(p.problems) > 0 { // the end of the grace period is logged as a warning
		t.Errorf("shutdown logged %q, want no warnings", p.problems)
	}
}

// TestMetricsAreLabelledByRoute also checks that metrics are served only on their own port.
func TestMetricsAreLabelledByRoute(t *testing.T) {
	t.Parallel()
	addr := testutil.ReserveAddr()
	p := startProcess(t, actsBinary(t), nil, "--data", t.TempDir(), "--metrics", addr)
	seedUserAndCategory(t, p.url)
	for _, path := range []string{"/api/v1/acts/1/image", "/api/v1/acts/2/image", "/api/v1/nothing", "/metrics"} {
		if status, _, _ := doRequest(t, p.url, "GET", path, ""); status != 404 {
			t.Errorf("%s: %d", path, status)
		}
	}
	doRequest(t, p.url, "BREW", "/api/v1/users", "")
	status, text, _ := doRequest(t, "http://"+addr, "GET", "/metrics", "")
	if status != 200 {
		t.Fatal(status)
	}
	for _, want := range []string{
		`acts_requests_total{code="201",method="POST",route="/api/v1/users"} 1`,
		`acts_requests_total{code="404",method="GET",route="/api/v1/acts/{actId}/image"} 2`,
		`acts_requests_total{code="404",method="GET",route=""} 2`,
		`acts_requests_total{code="405",method="other",route="/api/v1/users"} 1`,
		`acts_request_duration_seconds_count{route="/api/v1/categories"} 1`,
		`acts_requests_in_flight 0`, "go_goroutines ", "process_resident_memory_bytes ",
	} {
		if !strings.Contains(text, "\n"+want) {
			t.Errorf("the metrics do not contain %s", want)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
	if status, _, _ := doRequest(t, "http://"+addr, "GET", "/api/v1/users", ""); status != 404 {
		t.Errorf("API request on the metrics port = %d, want 404", status)
	}
	http.DefaultClient.CloseIdleConnections()
}
