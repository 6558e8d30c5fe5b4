// Command task is a server, or a task that exits at once.
//
//	task        listens on port 8000, and exits with code 0 on SIGTERM
//	task CODE   prints a line and exits with that code
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

func main() {
	if len(os.Args) > 1 {
		code, _ := strconv.Atoi(os.Args[1])
		fmt.Println("exiting with", code)
		os.Exit(code)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	go func() { log.Fatal(http.ListenAndServe(":8000", http.NotFoundHandler())) }()
	<-stop
}
