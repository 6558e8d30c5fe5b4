package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"orch/proxy"
)

// handOver starts a new run that takes over from the current one, and waits until that has exited.
func (d *testNode) handOver() {
	d.t.Helper()
	ended := d.wait
	d.cfg.Relieve = true
	d.start()
	d.cfg.Relieve = false
	ended()
}

func TestHandoverSocketIsOpenAtStart(t *testing.T) {
	for range 10 {
		open := make(chan error, 1)
		d := startNode(t, "n1", nextLoopback(), func(c *Config) {
			c.Started = func() {
				_, err := os.Stat(c.Socket + SocketSuffix)
				open <- err
			}
		})
		if err := <-open; err != nil {
			t.Fatal(err)
		}
		d.stop()
	}
}

// Handovers can be repeated, and no client waits or is refused. A new run with other addresses is
// rejected.
func TestHandoverFailsNoRequest(t *testing.T) {
	m := startServiceManager(t)
	d := startNode(t, "n1", nextLoopback())
	d.handOver() // not in a cluster yet
	if _, err := d.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.waitFor("it serves requests", respondsWith(d.cfg.Addr, 200))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var asked atomic.Int64
	ended := make(chan error, 2)
	for _, kept := range []bool{true, false} {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: !kept}}
		go func() {
			for ctx.Err() == nil {
				resp, err := client.Get("http://" + d.cfg.ProxyAddr + "/-/alive")
				if err == nil {
					resp.Body.Close()
					if resp.StatusCode != 200 {
						err = fmt.Errorf("%s", resp.Status)
					}
				}
				if err != nil {
					ended <- fmt.Errorf("kept %v: %w", kept, err)
					return
				}
				asked.Add(1)
			}
			ended <- nil
		}()
	}
	for range 3 {
		before := asked.Load()
		d.handOver()
		d.waitFor("it serves requests", d.checkReady)
		if asked.Load() == before {
			t.Error("no request was served during the handover")
		}
	}
	stop()
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if err := m.Heard(fmt.Sprintf("MAINPID=%d", os.Getpid())); err != nil {
		t.Error(err)
	}
	if m.Heard("STOPPING=1") == nil {
		t.Error("the service manager was told that the service is stopping")
	}

	elsewhere := d.runConfig()
	elsewhere.Relieve, elsewhere.ProxyAddr = true, d.cfg.Addr+":8481"
	if err := Run(t.Context(), elsewhere); err == nil || !strings.Contains(err.Error(), "systemctl restart orchd") {
		t.Errorf("one with another address: %v", err)
	}
	d.waitFor("it still serves", respondsWith(d.cfg.Addr, 200))
}

// The next release reads these messages when it takes over.
func TestMessagesKeepTheirReleasedFormat(t *testing.T) {
	table := proxy.Table{Index: 7, Away: true, Names: &proxy.Names{}, Services: []proxy.Service{{
		Name: "acts", Routes: []string{"/"}, Mode: "leased", HealthPath: "/h", HealthHost: "x", HealthTimeout: 1, StripPrefix: true, ExposeInternal: true, DebugHeaders: true,
		Uncounted: []string{"/u"}, MaxBody: 2, Timeout: 3,
		Rows: []proxy.Row{{Number: 1, Generation: 2, Node: "n1", Addr: "a", Direct: true, HealthPath: "/i", HealthHost: "y", Draining: true}},
	}}}
	later := proxy.Table{Index: 8, Services: []proxy.Service{{Name: "db", TCP: true, CountAll: true, Page: "<p>", Headers: []proxy.Header{{Name: "a", Value: "b"}}, Redirects: []proxy.Redirect{{From: "/c", To: "/d"}}, Inside: netip.MustParseAddr("169.254.32.2"), Rows: []proxy.Row{{Number: 1, HTTP2: true}}}}}
	inherited := inFlight{Index: 8, Loads: []proxy.RowLoad{{Service: "acts", Number: 1, Generation: 2, InFlight: 3}}, Served: map[string]uint64{"acts": 4}}
	for file, said := range map[string]message{
		"words.json":       {SocketNames: []string{"a"}, SystemdEnv: []string{"b"}, TakeOverPID: 5, Released: true, Table: &table, Serving: true, InFlight: &inherited},
		"words-names.json": {Table: &later},
	} {
		got, err := json.MarshalIndent(said, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		want, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil || string(got)+"\n" != string(want) {
			t.Errorf("%s: %v; got\n%s", file, err, got)
		}
	}
}
