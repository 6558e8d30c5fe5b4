package proxy

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

var testClients sync.Map // by test

// testClient returns the test's own client. With a shared one, closing its idle connections can fail
// the request of another test.
func testClient(t testing.TB) *http.Client {
	if c, found := testClients.Load(t); found {
		return c.(*http.Client)
	}
	c, found := testClients.LoadOrStore(t, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: 10 * time.Second})
	if !found {
		t.Cleanup(c.(*http.Client).CloseIdleConnections)
	}
	return c.(*http.Client)
}

func doRequest(t *testing.T, method, url, body string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := testClient(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(testClient(t).CloseIdleConnections)
	return resp, string(b)
}
