package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// As docs/aws.md says, a machine that stops responding is removed from DNS after half a minute.
func TestDNSReturnsOnlyHealthyMachines(t *testing.T) {
	source, err := os.ReadFile("../../../../deploy/aws/dns.tf")
	if err != nil {
		t.Fatal(err)
	}
	all := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	n, err := newFakeRoute53(source, "acts.example.com", all)
	if err != nil {
		t.Fatal(err)
	}
	resolve := func(name string, kind uint16) (ips []string, code int) {
		records, code := n.lookup(dns.Question{Name: name, Qtype: kind, Qclass: dns.ClassINET})
		for _, a := range records {
			ips = append(ips, a.(*dns.A).A.String())
		}
		slices.Sort(ips)
		return ips, code
	}
	synctest.Test(t, func(t *testing.T) {
		var lost sync.Map // URLs
		ctx, end := context.WithCancel(t.Context())
		defer end()
		for _, r := range n.records {
			go r.check.run(ctx, func(_ context.Context, url string) error {
				if _, ok := lost.Load(url); ok {
					return errors.New("no response")
				}
				return nil
			})
		}
		after := func(wait time.Duration, what string, want ...string) {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			if got, code := resolve("Acts.example.com.", dns.TypeA); code != dns.RcodeSuccess || !slices.Equal(got, want) {
				t.Errorf("%s: addresses = %v, %s; want %v", what, got, dns.RcodeToString[code], want)
			}
		}
		after(15*time.Second, "all are healthy", all...)
		lost.Store("http://10.0.0.2:80/-/alive", nil)
		after(20*time.Second, "one is lost", all...)
		after(10*time.Second, "one has been lost for half a minute", "10.0.0.1", "10.0.0.3")
		lost.Clear()
		after(30*time.Second, "it is back", all...)
		for _, ip := range all {
			lost.Store("http://"+ip+":80/-/alive", nil)
		}
		after(time.Minute, "all are lost", all...)
	})
	for _, q := range []struct {
		name string
		kind uint16
		code int
	}{{"acts.example.com.", dns.TypeAAAA, dns.RcodeSuccess}, {"example.org.", dns.TypeA, dns.RcodeNameError}} {
		if ips, code := resolve(q.name, q.kind); len(ips) > 0 || code != q.code {
			t.Errorf("%s %s: %v, %s", dns.TypeToString[q.kind], q.name, ips, dns.RcodeToString[code])
		}
	}
}
