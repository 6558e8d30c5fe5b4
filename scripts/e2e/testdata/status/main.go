// Command status passes its health check, and responds to other requests with the status in STATUS.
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
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
	fmt.Fprintln(os.Stderr, http.ListenAndServe(":8000", nil))
	os.Exit(1)
}
