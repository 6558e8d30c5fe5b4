// Command consumer behaves like a queue worker, or like a server that has not declared its port.
package main

import (
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	listen := flag.String("listen", "", "NETWORK,ADDRESS on which to serve HTTP")
	delay := flag.Duration("delay", 0, "time before it listens")
	job := flag.Duration("job", 0, "time from SIGTERM to the exit; SIGUSR1 shortens it")
	saved := flag.String("saved", "", "file to create before the exit")
	crash := flag.Bool("crash", false, "exit with code 1 after two seconds")
	flag.Parse()

	stop, finish := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	signal.Notify(finish, syscall.SIGUSR1)

	// A worker has sockets too: an endpoint on loopback, and a client of statsd.
	serve("tcp", "127.0.0.1:9100")
	if _, err := net.ListenPacket("udp", ":0"); err != nil {
		log.Fatal(err)
	}

	if network, addr, ok := strings.Cut(*listen, ","); ok {
		time.AfterFunc(*delay, func() { serve(network, addr) })
	}
	if *crash {
		time.AfterFunc(2*time.Second, func() { os.Exit(1) })
	}

	fmt.Println("started")
	<-stop
	fmt.Println("finishing the job")
	time.AfterFunc(*job, func() { finish <- syscall.SIGUSR1 })
	<-finish

	if *saved != "" {
		if err := os.WriteFile(*saved, nil, 0o644); err != nil {
			log.Fatal(err)
		}
	}
}

func serve(network, addr string) {
	if network == "unix" {
		os.Remove(addr)
	}

	l, err := net.Listen(network, addr)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println("listening on", addr)
	go http.Serve(l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
}
