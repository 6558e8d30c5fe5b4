// Command dependent is a server whose health check needs a database, which /up and /down simulate. That is down
// at first, so a fresh container does no better than the others. /checked waits for the next health check.
// After SIGTERM, /exit ends the program; before, it responds with 409.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

func main() {
	var up atomic.Bool
	http.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/up", func(http.ResponseWriter, *http.Request) { up.Store(true) })
	http.HandleFunc("/down", func(http.ResponseWriter, *http.Request) { up.Store(false) })

	checked := make(chan struct{})
	http.HandleFunc("/checked", func(http.ResponseWriter, *http.Request) { <-checked })
	http.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case checked <- struct{}{}:
		default:
		}

		if !up.Load() {
			log.Print("no database")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})

	signaled, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	http.HandleFunc("/exit", func(w http.ResponseWriter, _ *http.Request) {
		if signaled.Err() == nil {
			w.WriteHeader(http.StatusConflict)
			return
		}

		w.Header().Set("Content-Length", "0")
		w.(http.Flusher).Flush()
		os.Exit(0)
	})

	log.Print(http.ListenAndServe(":8000", nil))
}
