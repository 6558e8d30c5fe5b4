package proxy

import (
	"io"
	"net/http"
	"testing"
)

// A guessed type would turn a file that a user has uploaded into a page.
func TestResponseWithoutATypeGetsNone(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		const page = "<html><script>alert(1)</script></html>"
		table := untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hinted" {
				w.WriteHeader(http.StatusEarlyHints)
			}
			w.Header()["Content-Type"] = nil
			io.WriteString(w, page)
		}))
		c := pp.start(t, Config{}, table)

		for range 20 { // net/http guesses only if the body overtakes the flush of the header
			for _, path := range []string{"/file", "/hinted"} {
				resp, body := c.get(t, path)
				if got := resp.Header["Content-Type"]; got != nil || body != page {
					t.Fatalf("%s: type %q and body %q, want no type and the container's body", path, got, body)
				}
			}
		}
	})
}
