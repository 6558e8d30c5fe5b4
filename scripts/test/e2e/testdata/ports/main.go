// Command ports is a server with several ports, and a client for them.
//
// Each argument is a port. Port 3000 serves HTTP. The others send "$NAME:PORT", echo their input,
// and send "bye" after the client has half-closed. "ports dial ADDR" prints such an exchange,
// and "ports pipe ADDR" connects its input and output to ADDR until the connection ends.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"time"
)

func main() {
	log.SetFlags(0)
	if os.Args[1] == "dial" {
		dial(os.Args[2])
		return
	}
	if os.Args[1] == "pipe" {
		pipe(os.Args[2])
		return
	}
	for _, port := range os.Args[1:] {
		l, err := net.Listen("tcp", ":"+port)
		if err != nil {
			log.Fatal(err)
		}
		go serve(l, port)
	}
	select {}
}

func serve(l net.Listener, port string) {
	if port == "3000" {
		log.Fatal(http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/client" {
				fmt.Fprint(w, r.Header.Get("X-Forwarded-For"), " ", r.Header.Get("Forwarded"))
				return
			}
			fmt.Fprint(w, r.Host, " ", r.Header.Get("X-Forwarded-Proto"))
		})))
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			defer conn.Close()
			fmt.Fprintf(conn, "%s:%s\n", os.Getenv("NAME"), port)
			io.Copy(conn, conn)
			fmt.Fprint(conn, "bye")
		}()
	}
}

func dial(addr string) {
	conn, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.CopyN(os.Stdout, conn, 1); err != nil { // the server speaks first
		log.Fatal(err)
	}
	fmt.Fprint(conn, "hello ")
	conn.(*net.TCPConn).CloseWrite()
	if _, err := io.Copy(os.Stdout, conn); err != nil {
		log.Fatal(err)
	}
}

func pipe(addr string) {
	conn, err := net.DialTimeout("tcp", addr, 30*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		io.Copy(conn, os.Stdin)
		conn.Close()
	}()
	io.Copy(os.Stdout, conn)
}
