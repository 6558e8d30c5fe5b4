// Command streamserver serves long-lived requests (a WebSocket and a slow download) for end-to-end
// tests. It listens on $LISTEN, or on port 8080 by default.
package main

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/coder/websocket"
)

// A download consists of chunks that are sent at a fixed interval.
const (
	chunks        = 60
	chunkSize     = 1 << 10
	chunkInterval = 50 * time.Millisecond
)

func main() {
	http.HandleFunc("GET /stream/health", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /stream/socket", echo)
	http.HandleFunc("GET /stream/download", download)
	fmt.Fprintln(os.Stderr, http.ListenAndServe(cmp.Or(os.Getenv("LISTEN"), ":8080"), nil))
	os.Exit(1)
}

// echo sends each WebSocket message back.
func echo(w http.ResponseWriter, r *http.Request) {
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has written the error response
	}
	defer c.CloseNow()
	for {
		kind, b, err := c.Read(r.Context())
		if err != nil || c.Write(r.Context(), kind, b) != nil {
			return
		}
	}
}

func download(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Length", fmt.Sprint(chunks*chunkSize))
	tick := time.NewTicker(chunkInterval)
	defer tick.Stop()
	for range chunks {
		fmt.Fprint(w, strings.Repeat("x", chunkSize))
		http.NewResponseController(w).Flush()
		select {
		case <-r.Context().Done():
			return
		case <-tick.C:
		}
	}
}
