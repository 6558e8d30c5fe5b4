package connection_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/root/clitest"
)

// startConnectProxy starts a proxy for the user ci with the password s3cret. It connects only to the
// values of routes.
func startConnectProxy(t *testing.T, routes map[string]string) (addr string, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if r.Header.Get("Proxy-Authorization") != "Basic Y2k6czNjcmV0" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if r.Method != http.MethodConnect || routes[r.Host] == "" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		client, _, _ := w.(http.Hijacker).Hijack()
		relay(client, routes[r.Host], "HTTP/1.1 200 OK\r\n\r\n")
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), requests
}

func relay(client net.Conn, to, greeting string) {
	defer client.Close()
	node, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	io.WriteString(client, greeting)
	go func() { io.Copy(node, client); node.Close() }()
	io.Copy(client, node)
}

// listenLocally returns the address of a listener on 127.0.0.1 as 0.0.0.0:PORT. That leads to the same
// listener, but is not exempt from proxies.
func listenLocally(t *testing.T, handle func(net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go handle(conn)
		}
	}()
	return strings.Replace(l.Addr().String(), "127.0.0.1", "0.0.0.0", 1)
}

func TestProxyIsUsedOnlyAfterDirectConnectionsFail(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	resolver := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = resolver })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("no name server")
	}}
	node, _ := clitest.StartRealNode(t)
	if _, err := clitest.Run(t, "--addr", node.Socket, "api", "public", "on", "--host", node.Requests.TLSAddr); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "ci.bundle")
	if _, err := clitest.Run(t, "--addr", node.Socket, "grant", "ci", "--role", "read", "--out", file); err != nil {
		t.Fatal(err)
	}
	granted, _ := os.ReadFile(file)
	b, err := connection.ReadBundle(granted)
	if err != nil {
		t.Fatal(err)
	}
	const name = "orch.test:443"
	open := listenLocally(t, func(conn net.Conn) { relay(conn, node.APIAddr, "") })
	blocked := listenLocally(t, func(conn net.Conn) { conn.Close() })
	proxy, requests := startConnectProxy(t, map[string]string{name: node.Requests.TLSAddr, blocked: node.APIAddr})
	login := "http://ci:s3cret@" + proxy

	for title, c := range map[string]struct {
		public, addrs        []string
		addr, proxy, noProxy string
		usesProxy            bool
		wantErr              string
	}{
		"direct":               {addrs: []string{open}, proxy: login},
		"second node":          {public: []string{blocked}, addrs: []string{open}, proxy: login},
		"direct with --addr":   {addrs: []string{blocked}, addr: open, proxy: login},
		"blocked":              {addrs: []string{blocked}, proxy: login, usesProxy: true},
		"blocked with --addr":  {addrs: []string{open}, addr: blocked, proxy: login, usesProxy: true},
		"name without DNS":     {public: []string{name}, addrs: []string{"orch.test:7480"}, proxy: login, usesProxy: true},
		"proxy without scheme": {addrs: []string{blocked}, proxy: "ci:s3cret@" + proxy, usesProxy: true},
		"NO_PROXY":             {addrs: []string{name}, proxy: login, noProxy: ".test", wantErr: "is reachable"},
		"wrong password":       {addrs: []string{blocked}, proxy: "http://ci:s3cret2@" + proxy, usesProxy: true, wantErr: "407"},
		"SOCKS":                {addrs: []string{blocked}, proxy: "socks5://" + proxy, wantErr: "expected http or https"},
	} {
		t.Run(title, func(t *testing.T) {
			b.PublicAddrs, b.Addrs = c.public, c.addrs
			content, _ := json.Marshal(b)
			for key, value := range map[string]string{connection.BundleVariable: string(content), "ORCH_ADDR": c.addr,
				"HTTPS_PROXY": c.proxy, "NO_PROXY": c.noProxy, "https_proxy": "", "no_proxy": ""} {
				t.Setenv(key, value)
			}
			before := requests.Load()
			out, err := clitest.Run(t, "node", "ls")
			if c.wantErr == "" && (err != nil || !strings.Contains(out, "n1")) {
				t.Errorf("node ls = %q, %v, want the node", out, err)
			}
			if c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr) || strings.Contains(err.Error(), "s3cret")) {
				t.Errorf("error = %v, want %q and no password", err, c.wantErr)
			}
			if used := requests.Load() > before; used != c.usesProxy {
				t.Errorf("the proxy was used: %t, want %t", used, c.usesProxy)
			}
		})
	}
}
