package agent

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/host/handover"
)

// HandOver starts a new run that takes over from the current one, and waits until that has exited.
func (tn *testNode) handOver() {
	tn.t.Helper()
	ended := tn.wait
	tn.cfg.TakeOver = true
	tn.start()
	tn.cfg.TakeOver = false
	ended()
}

func TestHandoverSocketIsOpenAtStart(t *testing.T) {
	for range 10 {
		open := make(chan error, 1)
		d := startNode(t, "n1", nextLoopback(), func(c *Config) {
			c.Started = func() {
				_, err := os.Stat(c.Socket + handover.SocketSuffix)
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
	m := startFakeSystemd(t)
	d := startNode(t, "n1", nextLoopback())
	d.handOver() // not in a cluster yet
	if _, err := d.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.waitFor("it serves requests", respondsWith(d.cfg.Addr, 200))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var requests atomic.Int64
	ended := make(chan error, 2)
	for _, keepAlive := range []bool{true, false} {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: !keepAlive}}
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
					ended <- fmt.Errorf("keep-alive %v: %w", keepAlive, err)
					return
				}
				requests.Add(1)
			}
			ended <- nil
		}()
	}
	for range 3 {
		before := requests.Load()
		d.handOver()
		d.waitFor("it serves requests", d.checkReady)
		if requests.Load() == before {
			t.Error("no request was served during the handover")
		}
	}
	stop()
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if err := m.CheckNotified(fmt.Sprintf("MAINPID=%d", os.Getpid())); err != nil {
		t.Error(err)
	}
	if m.CheckNotified("STOPPING=1") == nil {
		t.Error("the service manager was told that the service is stopping")
	}

	elsewhere := d.runConfig()
	elsewhere.TakeOver, elsewhere.ProxyAddr = true, d.cfg.Addr+":8481"
	if err := Run(t.Context(), elsewhere); err == nil || !strings.Contains(err.Error(), "systemctl restart orchd") {
		t.Errorf("takeover with another address: error = %v, want the advice to restart", err)
	}
	d.waitFor("it still serves", respondsWith(d.cfg.Addr, 200))
}
