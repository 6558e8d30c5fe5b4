// Command talker prints numbered lines, which name its container and $VERSION, until SIGTERM. Its last line
// says how many there were.
//
//	talker          does that, and listens on port 8000
//	talker LINES    also prints that many lines of an access log, after a second
package main

import (
	"bufio"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	go func() { log.Fatal(http.ListenAndServe(":8000", http.NotFoundHandler())) }()
	id := fmt.Sprintf("%s-%08x", os.Getenv("VERSION"), rand.Uint32())
	fmt.Println("long", strings.Repeat("x", 40000), "end")
	for n, tick := 1, time.Tick(50*time.Millisecond); ; n++ {
		select {
		case <-tick:
			if fmt.Println("line", id, n); n == 20 && len(os.Args) > 1 {
				printAccessLog(os.Args[1])
			}
		case <-stop:
			fmt.Println("last", id, n)
			return
		}
	}
}

func printAccessLog(count string) {
	lines, _ := strconv.Atoi(count)
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	for i := range lines {
		fmt.Fprintf(out, "access %d GET /items/%d 200 %d ms request=%016x\n", i, rand.IntN(1e5), rand.IntN(300), rand.Uint64())
	}
}
