// Command notes keeps lines of text in /data/notes, for the tests of volumes.
//
//	notes           serves GET /notes and POST /notes?TEXT on port 8000
//	notes add TEXT  appends a line
//	notes list      prints all lines
//	notes env NAME  prints a variable
//
// The server listens after START_DELAY, if that is set. It exits if NOTES_URL starts with "invalid".
// After SIGTERM the server creates /data/stopping and does not exit while /data/hold exists.
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const (
	notesFile    = "/data/notes"
	holdFile     = "/data/hold"
	stoppingFile = "/data/stopping"
)

func main() {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == "add":
		err = add(os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == "hold": // like a long job that has written something
		if err = add(os.Args[2]); err == nil {
			time.Sleep(10 * time.Minute)
		}
	case len(os.Args) == 2 && os.Args[1] == "list":
		var notes []byte
		notes, err = list()
		fmt.Print(string(notes))
	case len(os.Args) == 3 && os.Args[1] == "env":
		fmt.Printf("%s=%s.\n", os.Args[2], os.Getenv(os.Args[2]))
	case strings.HasPrefix(os.Getenv("NOTES_URL"), "invalid"):
		err = fmt.Errorf("cannot connect to %s", os.Getenv("NOTES_URL"))
	default:
		err = serve()
	}
	if err != nil {
		log.Fatal(err)
	}
}

func add(text string) error {
	f, err := os.OpenFile(notesFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, text)
	return errors.Join(err, f.Sync(), f.Close())
}

func list() ([]byte, error) {
	notes, err := os.ReadFile(notesFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return notes, err
}

func serve() error {
	delay, _ := time.ParseDuration(os.Getenv("START_DELAY"))
	time.Sleep(delay)
	if url := os.Getenv("ORCH_PUBLIC_URL"); url != "" {
		log.Print("serving ", url)
	}
	http.HandleFunc("GET /{$}", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /notes", func(w http.ResponseWriter, _ *http.Request) {
		notes, err := list()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
		w.Write(notes)
	})
	http.HandleFunc("POST /notes", func(w http.ResponseWriter, r *http.Request) {
		if err := add(r.URL.RawQuery); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	failed := make(chan error, 1)
	go func() { failed <- http.ListenAndServe(":8000", nil) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return awaitRelease()
	}
}

// awaitRelease returns once holdFile does not exist. The server still takes requests meanwhile.
func awaitRelease() error {
	for tick := time.Tick(10 * time.Millisecond); ; <-tick {
		if _, err := os.Stat(holdFile); err != nil {
			return nil
		}
		if err := os.WriteFile(stoppingFile, nil, 0o600); err != nil {
			return err
		}
	}
}
