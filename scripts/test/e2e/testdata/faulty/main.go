// Command faulty is a server that a request can make faulty. After /fail, it responds with 500 to all but its
// health check. After /stall, its health check takes 3 s, as in an overload.
// /reused responds with 409 on a reused connection.
package main

import (
	"context"
	"log"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

type usedKey struct{}

func main() {
	var failing, stalled atomic.Bool
	http.HandleFunc("/fail", func(http.ResponseWriter, *http.Request) { failing.Store(true) })
	http.HandleFunc("/stall", func(http.ResponseWriter, *http.Request) { stalled.Store(true) })
	http.HandleFunc("/health", func(_ http.ResponseWriter, r *http.Request) {
		if !stalled.Load() {
			return
		}

		select {
		case <-r.Context().Done():
		case <-time.After(3 * time.Second):
		}
	})
	http.HandleFunc("/reused", func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(usedKey{}).(*atomic.Bool).Swap(true) {
			w.WriteHeader(http.StatusConflict)
		}
	})
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		if failing.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})

	server := http.Server{Addr: ":8000", ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, usedKey{}, new(atomic.Bool))
	}}
	log.Fatal(server.ListenAndServe())
}
