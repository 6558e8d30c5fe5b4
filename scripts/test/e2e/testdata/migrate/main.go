// Command migrate is a service with a before command that never finishes.
//
//	migrate        prints $BANNER and listens on port 8000
//	migrate NAME   prints that NAME began, waits for SIGTERM, and takes a second to clean up
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) == 1 {
		fmt.Print(os.Getenv("BANNER"))
		log.Fatal(http.ListenAndServe(":8000", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	fmt.Println(os.Args[1], "began")
	<-stop
	time.Sleep(time.Second)
	fmt.Println(os.Args[1], "cleaned up")
}
