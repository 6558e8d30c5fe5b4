package proxy

import (
	"bytes"
	"net/http"
	"strconv"
	"testing"
)

func TestSlowDownloadFreesItsWorker(t *testing.T) {
	body := randomBytes(24 << 20) // more than the socket buffers hold
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		written := make(chan error, 1)
		row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/length" {
				w.Header().Set("Content-Length", strconv.Itoa(len(body)))
			}
			_, err := w.Write(body)
			written <- err
		})
		c := pp.start(t, Config{SpoolDir: t.TempDir()}, bufferedTable(row))

		for _, path := range []string{"/length", "/chunks"} {
			resp := c.send(t, "GET", path, nil)
			if err := await(t, written, "the end of the response, before the client reads it"); err != nil {
				t.Fatal(err)
			}
			if got := readText(t, resp.Body); !bytes.Equal([]byte(got), body) {
				t.Errorf("%s: the client got %d bytes that differ from the %d sent", path, len(got), len(body))
			}
		}
	})
}
