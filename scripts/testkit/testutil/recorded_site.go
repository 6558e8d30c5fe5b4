package testutil

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
)

// RecordedSite is the image and the only argument of the services in the recorded data directories of releases.
const RecordedSite = "site"

// ServeRecordedSite serves as such a service on the process engine, until it fails. It responds with the
// variables VERSION and PASSWORD, and with the file in its volume that PUT has written.
func ServeRecordedSite() error {
	file := filepath.Join(os.Getenv("DATA"), "photo")
	http.HandleFunc("PUT /", func(w http.ResponseWriter, r *http.Request) {
		content, err := io.ReadAll(r.Body)
		if err == nil {
			err = os.WriteFile(file, content, 0o644)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	http.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		content, _ := os.ReadFile(file) // the health checks begin before it exists
		fmt.Fprintf(w, "%s %s %s", os.Getenv("VERSION"), os.Getenv("PASSWORD"), content)
	})

	return http.ListenAndServe(os.Getenv("ACTS_LISTEN"), nil)
}
