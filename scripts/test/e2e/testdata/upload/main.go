// Command upload stores request bodies in /tmp, and serves the container's files.
//
//	upload          listens on port 8000
//	upload check    is a health check that leaves the file /checked
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
)

func main() {
	if len(os.Args) > 1 {
		if err := os.WriteFile("/checked", []byte("checked"), 0o644); err != nil {
			log.Fatal(err)
		}
		return
	}
	http.Handle("GET /", http.FileServer(http.Dir("/")))
	http.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		f, err := os.CreateTemp("/tmp", "upload")
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		defer f.Close()
		n, err := io.Copy(f, r.Body)
		fmt.Fprint(w, n, err)
	})
	log.Print("listening")
	log.Fatal(http.ListenAndServe(":8000", nil))
}
