// Command status passes its health check, and responds to other requests with the status in STATUS.
// If that is "hang", it never responds to them.
package main

import (
	"fmt"
	"net/http"
	"os"
	"strconv"
)

func main() {
	status, _ := strconv.Atoi(os.Getenv("STATUS"))
	http.HandleFunc("/health", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if os.Getenv("STATUS") == "hang" {
			<-r.Context().Done()
			return
		}
		w.WriteHeader(status)
	})
	fmt.Fprintln(os.Stderr, http.ListenAndServe(":8000", nil))
	os.Exit(1)
}
