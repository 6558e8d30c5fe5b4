// Command rehearsed is an application whose copy must reach nothing outside itself.
//
//	rehearsed db           keeps rows in /data, and adds one for each request to /add?row=ROW
//	rehearsed worker       keeps calling the test's servers and production, and reports the results on port 8000
//	rehearsed migrate      adds the row migrated-$RELEASE; the release "strict" fails on the row "duplicate"
//	rehearsed get URL      prints a response
//	rehearsed lookup ADDR  looks up an outside name at one DNS server
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

// self is in everything that the worker sends.
var self = os.Getenv("ORCH_SERVICE")

func main() {
	switch os.Args[1] {
	case "db":
		serveRows()
	case "worker":
		work()
	case "migrate":
		migrate()
	case "get":
		text, err := get(os.Args[2], "")
		check(err)
		fmt.Print(text)
	case "lookup":
		check(lookup(os.Args[2], "exec."+self))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func serveRows() {
	var mu sync.Mutex
	log.Fatal(http.ListenAndServe(":8000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		rows, _ := os.ReadFile("/data/rows")
		if row := r.FormValue("row") + "\n"; r.URL.Path == "/add" && !strings.Contains("\n"+string(rows), "\n"+row) {
			rows = append(rows, row...)
			check(os.WriteFile("/data/rows", rows, 0o644))
		}
		w.Write(rows)
	})))
}

func migrate() {
	send("tcp", os.Getenv("OUTSIDE"))
	release := os.Getenv("RELEASE")
	var rows string
	err := errors.New("not tried")
	for deadline := time.Now().Add(time.Minute); err != nil && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
		rows, err = get("http://db:8000/add?row=migrated-"+release, "")
	}
	check(err)
	if release == "strict" && strings.Contains(rows, "duplicate") {
		log.Fatal("the unique index cannot be built")
	}
}

func work() {
	proxy := os.Getenv("ORCH_PROXY")
	calls := map[string]func() error{}
	for _, name := range []string{"OUTSIDE", "NODE"} {
		for _, network := range []string{"tcp", "udp"} {
			calls[network+" "+name] = func() error { return send(network, os.Getenv(name)) }
		}
	}
	calls["dns"] = func() error { return lookup(firstNameserver(), self) }
	calls["host"] = func() error { _, err := get("http://"+proxy+"/add?row=host-"+self, "shop.test"); return err }
	if number := os.Getenv("DB_NUMBER"); number != "" { // the last byte of its service address on each node
		db := proxy[:strings.LastIndex(proxy, ".")+1] + number
		calls["db"] = func() error { _, err := get("http://"+db+":8000/add?row=db-"+self, ""); return err }
	}
	var mu sync.Mutex
	results := map[string]struct{ Tried, Reached int }{}
	for name, call := range calls {
		go func() {
			for ; ; time.Sleep(50 * time.Millisecond) {
				err := call()
				mu.Lock()
				r := results[name]
				if r.Tried++; err == nil {
					r.Reached++
				}
				results[name] = r
				mu.Unlock()
			}
		}()
	}
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		json.NewEncoder(w).Encode(results)
	})
	log.Fatal(http.ListenAndServe(":8000", nil))
}

// send succeeds if the server responds.
func send(network, addr string) error {
	conn, err := net.DialTimeout(network, addr, 200*time.Millisecond)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
	fmt.Fprintln(conn, self)
	_, err = conn.Read(make([]byte, 1))
	return err
}

// firstNameserver exits unless that is the node's, so that no query gets to a resolver that is not the test's.
func firstNameserver() string {
	conf, _ := os.ReadFile("/etc/resolv.conf")
	_, rest, _ := strings.Cut(string(conf), "nameserver ")
	server, _, _ := strings.Cut(rest, "\n")
	if !net.ParseIP(server).IsLinkLocalUnicast() {
		log.Fatalf("unexpected resolv.conf:\n%s", conf)
	}
	return server
}

func lookup(server, label string) error {
	resolver := net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
		return net.Dial(network, server+":53")
	}}
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	_, err := resolver.LookupIP(ctx, "ip4", label+".outside.test.")
	return err
}

var client = http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func get(url, host string) (string, error) {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	check(err)
	request.Host = host
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}
