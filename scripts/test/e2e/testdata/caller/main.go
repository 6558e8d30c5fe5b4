// Command caller shows which addresses a container can call.
//
//	caller serve WORD [ADDR...]  serves WORD on the ports 8000 and 9000, and keeps calling each ADDR
//	caller failures              prints the calls of serve that have failed since its first success
//	caller expect ADDR=WORD...   fails unless each ADDR serves its WORD; without one, it must be refused at once
//	caller expect ADDR=dropped   also accepts that the connection times out
//	caller reset ADDR            fails unless a request to ADDR ends in a reset
//	caller hold ADDR             sends requests on one connection, and succeeds when that is ended
//	caller time ADDR             prints the median time of a request, on a new connection and on an open one
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

func main() {
	switch args := os.Args[2:]; os.Args[1] {
	case "serve":
		serve(args[0], args[1:])
	case "failures":
		text, err := get("127.0.0.1:8000", "/failures")
		check(err)
		fmt.Print(text)
	case "expect":
		for _, arg := range args {
			addr, want, _ := strings.Cut(arg, "=")
			check(expect(addr, want))
		}
	case "reset":
		if text, err := get(args[0], "/"); !errors.Is(err, syscall.ECONNRESET) {
			log.Fatalf("%s serves %q, with the error %v; want a reset", args[0], text, err)
		}
	case "hold":
		conn := dial(args[0])
		for range 1200 {
			if _, err := request(conn, "/"); err != nil {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		log.Fatal("the connection is still served")
	case "time":
		conn := dial(args[0])
		addr := conn.RemoteAddr().String()
		fmt.Println(median(func() (string, error) { return get(addr, "/") }), median(func() (string, error) { return request(conn, "/") }))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func dial(addr string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	check(err)
	return conn
}

func serve(word string, callees []string) {
	var mu sync.Mutex
	var failures string
	for _, addr := range callees {
		go func() {
			for worked := false; ; time.Sleep(50 * time.Millisecond) {
				_, err := get(addr, "/")
				mu.Lock()
				if worked = worked || err == nil; worked && err != nil {
					failures += fmt.Sprintln(time.Now().Format(time.StampMilli), err)
				}
				mu.Unlock()
			}
		}()
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, word) })
	http.HandleFunc("/failures", func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		io.WriteString(w, failures)
	})
	go http.ListenAndServe(":9000", nil)
	log.Fatal(http.ListenAndServe(":8000", nil))
}

// expect allows for a service that is starting, but tries a forbidden address only once.
func expect(addr, want string) error {
	if want == "" || want == "dropped" {
		timeout := 30 * time.Second
		if want == "dropped" {
			timeout = 2 * time.Second
		}
		_, err := net.DialTimeout("tcp", addr, timeout)
		if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() && want == "dropped" {
			return nil
		}
		if dnsErr, ok := errors.AsType[*net.DNSError](err); ok && dnsErr.IsNotFound || errors.Is(err, syscall.ECONNREFUSED) {
			return nil
		}
		return fmt.Errorf("connecting to %s: error = %v, want an unknown name or a refusal", addr, err)
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		got, err := get(addr, "/")
		switch {
		case err == nil && got != want:
			return fmt.Errorf("%s serves %q, want %q", addr, got, want)
		case err == nil || time.Now().After(deadline):
			return err
		}
	}
}

func get(addr, path string) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, 30*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return request(conn, path)
}

func request(conn net.Conn, path string) (string, error) {
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: caller\r\n\r\n", path)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

// median returns the median time of a call in nanoseconds.
func median(call func() (string, error)) int64 {
	times := make([]int64, 500)
	for i := range times {
		start := time.Now()
		_, err := call()
		check(err)
		times[i] = time.Since(start).Nanoseconds()
	}
	slices.Sort(times)
	return times[len(times)/2]
}
