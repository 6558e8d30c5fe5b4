// Command served is the service that the engine's contract tests run. It serves HTTP on one port and
// writes log lines. Environment variables control how it exits.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	os.Exit(run())
}

func run() int {
	if len(os.Args) > 1 {
		return command(os.Args[1])
	}
	fmt.Println("line 1: served begins")
	if code, err := strconv.Atoi(os.Getenv("EXIT")); err == nil {
		fmt.Fprintln(os.Stderr, "line 2: requested exit", code)
		return code
	}
	addr := os.Getenv("ACTS_LISTEN")
	if addr == "" {
		addr = ":8000"
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if os.Getenv("DEAF") != "" {
		signal.Ignore(syscall.SIGTERM)
		ctx = context.Background()
	}
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "hello from %s\n", os.Getenv("WHO"))
	})
	http.HandleFunc("/log", func(w http.ResponseWriter, r *http.Request) {
		fmt.Println(r.URL.Query().Get("line"))
	})
	http.HandleFunc("/flood", func(w http.ResponseWriter, r *http.Request) {
		n, _ := strconv.Atoi(r.URL.Query().Get("lines"))
		fmt.Print(strings.Repeat(strings.Repeat("x", 99)+"\n", n))
	})
	http.HandleFunc("/work", func(w http.ResponseWriter, r *http.Request) {
		for end := time.Now().Add(50 * time.Millisecond); time.Now().Before(end); {
		}
	})
	http.HandleFunc("/write", func(w http.ResponseWriter, r *http.Request) {
		path := os.Getenv("DATA") + "/written"
		if err := os.WriteFile(path, []byte("by "+os.Getenv("WHO")), 0o600); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	http.HandleFunc("/file", func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		var err error
		if q.Has("text") {
			err = os.WriteFile(q.Get("path"), []byte(q.Get("text")), 0o644)
		}
		text, rerr := os.ReadFile(q.Get("path"))
		if err := errors.Join(err, rerr); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
		w.Write(text)
	})
	http.HandleFunc("/grow", func(w http.ResponseWriter, r *http.Request) {
		grown := make([]byte, 1<<30)
		for i := 0; i < len(grown); i += 4096 {
			grown[i] = 1
		}
	})
	http.HandleFunc("/env", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, strings.Join(os.Environ(), "\n"))
	})
	server := &http.Server{Addr: addr}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	fmt.Println("line 2: listening on", addr)
	select {
	case err := <-failed:
		fmt.Fprintln(os.Stderr, err)
		return 1
	case <-ctx.Done():
		fmt.Println("last line: told to end")
		server.Close()
		return 0
	}
}

// command implements the commands that the tests exec in a container.
func command(what string) int {
	if what == "echo" {
		n, _ := io.Copy(os.Stdout, os.Stdin)
		fmt.Fprint(os.Stderr, "read ", n)
		return 4
	}
	dir, _ := os.Getwd()
	fmt.Println(what, "of", os.Getenv("WHO"), "in", dir)
	if what == "hang" {
		child := exec.Command(os.Args[0], "sleep")
		child.Stdout = os.Stdout
		child.Start()
	}
	if what == "hang" || what == "sleep" {
		signal.Ignore(syscall.SIGTERM, syscall.SIGHUP)
		<-time.After(time.Hour)
	}
	code, _ := strconv.Atoi(what)
	return code
}
