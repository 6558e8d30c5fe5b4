// Command aliases shows which service a name leads to.
//
//	aliases serve WORD NAME...   binds to each NAME, and serves WORD on port 8000
//	aliases expect NAME=WORD...  fails unless each NAME serves its WORD; without one, it must not resolve
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

func main() {
	if os.Args[1] == "serve" {
		for _, name := range os.Args[3:] {
			if _, err := net.Listen("tcp", name+":0"); err != nil {
				log.Fatal(err)
			}
		}
		log.Fatal(http.ListenAndServe(":8000", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, os.Args[2]) })))
	}
	for _, arg := range os.Args[2:] {
		name, want, _ := strings.Cut(arg, "=")
		if got := get(name); got != want {
			log.Fatalf("%s serves %q, want %q", name, got, want)
		}
	}
}

// get waits until the service has a healthy container, and returns what it serves. It returns "" if
// the name does not exist.
func get(name string) string {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		response, err := http.Get("http://" + name + ":8000/")
		if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && dnsErr.IsNotFound {
			return ""
		}
		if err == nil {
			body, _ := io.ReadAll(response.Body) // a truncated body fails the comparison
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return string(body)
			}
			err = fmt.Errorf("%s: %s", response.Status, body)
		}
		if time.Now().After(deadline) {
			log.Fatal(err)
		}
	}
}
