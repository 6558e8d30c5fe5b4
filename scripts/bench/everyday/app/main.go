// Command app is the only program of the containers of bench-everyday. It starts and stops at once, so that the
// benchmark measures the orchestrator.
//
//	app serve    respond with $VERSION, or with the file that $VERSION_FILE names
//	app print N  add N lines of 100 bytes to the container's log, and then "end" with the time of the first
//	app true     exit
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	var err error
	switch os.Args[1] {
	case "serve":
		fmt.Println("started")
		err = serve(ctx)
	case "print":
		err = printLines(os.Args[2])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve(ctx context.Context) error {
	server := &http.Server{Addr: cmp.Or(os.Getenv("LISTEN"), ":8080")}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mounted, _ := os.ReadFile(os.Getenv("VERSION_FILE")) // most services have none
		fmt.Fprint(w, cmp.Or(string(mounted), os.Getenv("VERSION")))
	})

	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

func printLines(count string) error {
	lines, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	log, err := os.OpenFile("/proc/1/fd/1", os.O_WRONLY, 0)
	if err != nil {
		return err
	}

	w := bufio.NewWriter(log)
	start := time.Now()
	for i := range lines {
		fmt.Fprintf(w, "line %094d\n", i)
	}
	fmt.Fprintln(w, "end", start.UnixNano())
	return errors.Join(w.Flush(), log.Close())
}
