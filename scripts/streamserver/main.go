// Command streamserver is a service whose requests last, for tests of what happens to them. It
// listens at $LISTEN, else on port 8080.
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

// A download is so many pieces, and so long from one to the next.
const (
	chunks        = 60
	chunkSize     = 1 << 10
	chunkInterval = 50 * time.Millisecond
)

func main() {
	http.HandleFunc("GET /talk/health", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /talk/socket", echo)
	http.HandleFunc("GET /talk/download", download)
	fmt.Fprintln(os.Stderr, http.ListenAndServe(cmp.Or(os.Getenv("LISTEN"), ":8080"), nil))
	os.Exit(1)
}

// echo says again what it is told.
func echo(w http.ResponseWriter, r *http.Request) {
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // it has answered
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
