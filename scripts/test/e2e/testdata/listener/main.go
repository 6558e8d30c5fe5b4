// Command listener logs each connection to port 3306, and a line each second. SIGUSR1 closes the port.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	closePort := make(chan os.Signal, 1)
	signal.Notify(closePort, syscall.SIGUSR1)

	l, err := net.Listen("tcp", ":3306")
	if err != nil {
		log.Fatal(err)
	}
	go serve(l)

	for ticks := time.Tick(time.Second); ; {
		select {
		case <-closePort:
			l.Close()
		case <-ticks:
			fmt.Println("tick")
		}
	}
}

func serve(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}

		fmt.Println("connection")
		go func() {
			defer conn.Close()
			io.Copy(io.Discard, conn)
		}()
	}
}
