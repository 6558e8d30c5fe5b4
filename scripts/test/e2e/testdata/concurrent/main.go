// Command concurrent is a server that reports its concurrency. /work takes 200 ms, and responds with the number of
// such requests that it was serving when this one arrived. /call passes on the response to /work of the service web.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"sync/atomic"
	"time"
)

func main() {
	var serving atomic.Int64
	http.HandleFunc("/work", func(w http.ResponseWriter, _ *http.Request) {
		atArrival := serving.Add(1)
		time.Sleep(200 * time.Millisecond)
		serving.Add(-1) // before the response, at which the proxy sends the next request
		fmt.Fprint(w, atArrival)
	})

	http.HandleFunc("/call", func(w http.ResponseWriter, _ *http.Request) {
		resp, err := http.Get("http://web:8000/work")
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer resp.Body.Close()

		w.WriteHeader(resp.StatusCode)
		io.Copy(w, resp.Body)
	})

	log.Fatal(http.ListenAndServe(":8000", nil))
}
