package api

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// clientForStatusOf returns the client of a node whose status has a note of that many MiB.
func clientForStatusOf(t *testing.T, mebibytes int) *Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"notes": ["`)
		for part := strings.Repeat("x", 1<<20); mebibytes > 0; mebibytes-- {
			io.WriteString(w, part)
		}
		io.WriteString(w, `"]}`)
	}))
	t.Cleanup(server.Close)
	c := NewClient(server.Listener.Addr().String(), nil)
	t.Cleanup(c.Close)
	return c
}

func TestLargeResponseIsReadWhole(t *testing.T) {
	s, err := clientForStatusOf(t, 17).Status(t.Context())
	if err != nil || len(s.Notes) != 1 || len(s.Notes[0]) != 17<<20 {
		t.Errorf("status has %d notes, %v; want one of 17 MiB", len(s.Notes), err)
	}
}

func TestResponseAboveTheLimitSaysSo(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	_, err := clientForStatusOf(t, maxResponseSize>>20).Status(t.Context())
	var refusal *Error
	if !errors.As(err, &refusal) || refusal.Code != "too_large" || !strings.Contains(err.Error(), "limit of 256 MiB") {
		t.Errorf("error = %v, want too_large with the limit", err)
	}
}

// handlerTransport serves requests without a network.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	h(response, r)
	return response.Result(), nil
}

func clientOf(h http.HandlerFunc) *Client {
	return &Client{http: &http.Client{Transport: handlerTransport(h)}, base: "http://" + SocketHost}
}
