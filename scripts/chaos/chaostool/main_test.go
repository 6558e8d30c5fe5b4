package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/chaos/observed"
)

// TestVisit: a client tells of each request, of those that fail too, and lets go of a machine that
// is lost, with what is in flight there.
func TestVisit(t *testing.T) {
	held := make(chan struct{})
	serve := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Orch-Container", "chaos/1")
		w.Header().Set("X-Orch-Turn", "5 leased")
		if r.Host != "chaos.example.com" {
			http.Error(w, "no such host", http.StatusNotFound)
		}
	}
	well := httptest.NewServer(http.HandlerFunc(serve))
	defer well.Close()
	hangs := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-held }))
	defer hangs.Close()
	defer close(held)

	visits := func(host string, enough func(observed.Request) bool, commands ...string) {
		t.Helper()
		in, command := io.Pipe()
		out, told := io.Pipe()
		done := make(chan error, 1)
		go func() {
			done <- run(t.Context(), []string{"visit", host}, in, told)
			told.Close()
		}()
		for _, o := range commands {
			io.WriteString(command, o+"\n")
		}
		lines := json.NewDecoder(out)
		for {
			var r observed.Request
			if err := lines.Decode(&r); err != nil {
				t.Fatalf("it ended, and has not told what was to come: %v", err)
			}
			if enough(r) {
				break
			}
		}
		command.Close()
		io.Copy(io.Discard, out)
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	a, b := strings.TrimPrefix(well.URL, "http://"), strings.TrimPrefix(hangs.URL, "http://")
	visits("chaos.example.com", func(r observed.Request) bool {
		return r.To == a && r.Code == 200 && !r.Failed() && r.Container == "chaos/1" && r.Turn == "5 leased" && r.Took > 0
	}, a)
	visits("other.example.com", func(r observed.Request) bool { return strings.Contains(r.Fault, "404 Not Found: no such host") }, a)
	visits("chaos.example.com", func(r observed.Request) bool { return r.To == b && r.Fault == observed.FaultMachineLost }, a+" "+b, a)
}

// TestPress: a load is one only where the proxy bears it.
func TestPress(t *testing.T) {
	var asked atomic.Int64
	serve := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		io.Copy(io.Discard, r.Body)
	}))
	defer serve.Close()
	refuse := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") }))
	defer refuse.Close()
	for kind, l := range stressLoads {
		l.connections = 10
		before := asked.Load()
		if err := l.run(t.Context(), serve.Listener.Addr().String(), "chaos.example.com", 3*time.Second); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		if n := asked.Load() - before; n < 10 {
			t.Errorf("%s: %d requests by 10 clients", kind, n)
		}
	}
	if err := (stressLoad{10, requestInLoop}).run(t.Context(), refuse.Listener.Addr().String(), "chaos.example.com", time.Second); err == nil {
		t.Error("a server that closes every connection bore it")
	}
}

func TestUsage(t *testing.T) {
	for says, args := range map[string][]string{"usage": {"visit"}, `"much"`: {"press", "much", "127.0.0.1:1", "h", "1s"}} {
		if err := run(t.Context(), args, strings.NewReader(""), io.Discard); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v: %v", args, err)
		}
	}
}
