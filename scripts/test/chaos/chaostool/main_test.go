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

	"orch/scripts/test/chaos/observed"
)

// The clients report successful and failed requests, and cancel those in flight to a lost machine.
func TestClientsReportEveryRequest(t *testing.T) {
	held := make(chan struct{})
	serve := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Orch-Container", "chaos/1")
		w.Header().Set("X-Orch-Turn", "5 leased")
		if r.Host != "chaos.example.com" {
			http.Error(w, "no such host", http.StatusNotFound)
		}
	}
	healthy := httptest.NewServer(http.HandlerFunc(serve))
	defer healthy.Close()
	hangs := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-held }))
	defer hangs.Close()
	defer close(held)

	expectReport := func(host string, matches func(observed.Request) bool, commands ...string) {
		t.Helper()
		in, command := io.Pipe()
		out, stdout := io.Pipe()
		done := make(chan error, 1)
		go func() {
			done <- run(t.Context(), []string{"visit", host}, in, stdout)
			stdout.Close()
		}()
		for _, o := range commands {
			io.WriteString(command, o+"\n")
		}
		lines := json.NewDecoder(out)
		for {
			var r observed.Request
			if err := lines.Decode(&r); err != nil {
				t.Fatalf("the output ended before the expected report: %v", err)
			}
			if matches(r) {
				break
			}
		}
		command.Close()
		io.Copy(io.Discard, out)
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	a, b := strings.TrimPrefix(healthy.URL, "http://"), strings.TrimPrefix(hangs.URL, "http://")
	expectReport("chaos.example.com", func(r observed.Request) bool {
		return r.To == a && r.Code == 200 && !r.Failed() && r.Container == "chaos/1" && r.Turn == "5 leased" && r.Took > 0
	}, a)
	expectReport("other.example.com", func(r observed.Request) bool { return strings.Contains(r.Fault, "404 Not Found: no such host") }, a)
	expectReport("chaos.example.com", func(r observed.Request) bool { return r.To == b && r.Fault == observed.FaultMachineLost }, a+" "+b, a)
}

func TestStressLoadNeedsLastingConnections(t *testing.T) {
	const maxResponses = 1000 // later requests are held, so that the clients do not keep a core busy
	for kind, l := range stressLoads {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			serve := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				n := requests.Add(1)
				io.Copy(io.Discard, r.Body)
				if n > maxResponses {
					<-r.Context().Done()
				}
			}))
			defer serve.Close()
			l.connections = 10
			if err := l.run(t.Context(), serve.Listener.Addr().String(), "chaos.example.com", 3*time.Second); err != nil {
				t.Error(err)
			}
			if n := requests.Load(); n < 10 {
				t.Errorf("10 clients sent only %d requests", n)
			}
		})
	}
	t.Run("closing server", func(t *testing.T) {
		closing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") }))
		defer closing.Close()
		if err := (stressLoad{10, requestInLoop}).run(t.Context(), closing.Listener.Addr().String(), "chaos.example.com", time.Second); err == nil {
			t.Error("the load succeeded against a server that closes every connection")
		}
	})
}

func TestInvalidArgumentsAreRejected(t *testing.T) {
	for want, args := range map[string][]string{"usage": {"visit"}, `"much"`: {"press", "much", "127.0.0.1:1", "h", "1s"}} {
		if err := run(t.Context(), args, strings.NewReader(""), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("run(%v) = %v, want a usage error", args, err)
		}
	}
}
