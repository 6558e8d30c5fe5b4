// Command owner shows which service a name resolves to.
//
//	owner serve WORD     appends WORD to /data/owner, and serves that file on port 8000
//	owner idle           listens on port 8000
//	owner expect WORDS   fails unless db and db.orch serve WORDS, by /etc/hosts and by DNS
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

func main() {
	switch os.Args[1] {
	case "serve":
		before, _ := os.ReadFile("/data/owner") // the volume may be new
		words := strings.TrimSpace(string(before) + " " + os.Args[2])
		check(os.WriteFile("/data/owner", []byte(words), 0o644))
		http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, words) })
		fallthrough
	case "idle":
		check(http.ListenAndServe(":8000", nil))
	case "expect":
		for how, addr := range map[string]string{
			"db in /etc/hosts": lookupHostsFile("db"), "db.orch in /etc/hosts": lookupHostsFile("db.orch"),
			"db by UDP": lookupDNS("db", "udp"), "db.orch by UDP": lookupDNS("db.orch", "udp"), "db by TCP": lookupDNS("db", "tcp"),
			"db by the resolver": "db",
		} {
			if got := get(addr); got != os.Args[2] {
				log.Fatalf("%s is %s, which serves %q, want %q", how, addr, got, os.Args[2])
			}
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func lookupHostsFile(name string) string {
	hosts, err := os.ReadFile("/etc/hosts")
	check(err)
	var addrs []string
	for line := range strings.Lines(string(hosts)) {
		if fields := strings.Fields(line); slices.Contains(fields, name) {
			addrs = append(addrs, fields[0])
		}
	}
	if len(addrs) != 1 {
		log.Fatalf("/etc/hosts has %s at %q, want one address", name, addrs)
	}
	return addrs[0]
}

// lookupDNS queries the container's first DNS server, which is the node's, for a name in the zone orch.
func lookupDNS(name, network string) string {
	conf, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	check(err)
	client := dns.Client{Net: network, Timeout: 30 * time.Second}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion(conf.NameList(name)[0], dns.TypeA), net.JoinHostPort(conf.Servers[0], "53"))
	check(err)
	if len(reply.Answer) != 1 {
		log.Fatalf("unexpected DNS response for %s: %v", name, reply)
	}
	return reply.Answer[0].(*dns.A).A.String()
}

// get waits until the service at an address has a healthy container, and returns what it serves.
func get(host string) string {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		response, err := http.Get("http://" + host + ":8000/")
		if err == nil {
			body, _ := io.ReadAll(response.Body) // a truncated body fails the comparison
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return string(body)
			}
			err = fmt.Errorf("%s: %s", response.Status, body)
		}
		if time.Now().After(deadline) {
			log.Fatal(err)
		}
	}
}
