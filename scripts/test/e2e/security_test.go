package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// listenAddrs returns the TCP addresses that a process listens on, according to /proc.
func listenAddrs(t *testing.T, pid int) []string {
	t.Helper()
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		t.Fatal(err)
	}
	own := map[string]bool{}
	for _, fd := range fds {
		if to, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", pid, fd.Name())); err == nil && strings.HasPrefix(to, "socket:[") {
			own[strings.Trim(to, "socket:[]")] = true
		}
	}
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", pid))
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) < 10 || f[3] != "0A" || !own[f[9]] { // 0A: LISTEN
			continue
		}
		host, port, _ := strings.Cut(f[1], ":")
		ip, err := hex.DecodeString(host)
		if err != nil || len(ip) != 4 {
			t.Fatal(line)
		}
		n, err := strconv.ParseUint(port, 16, 16)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, fmt.Sprintf("%d.%d.%d.%d:%d", ip[3], ip[2], ip[1], ip[0], n))
	}
	return out
}

// sendRaw sends bytes to addr from a source address, and returns what it receives until the peer
// closes or a short deadline expires.
func sendRaw(t *testing.T, from net.IP, addr string, payload []byte) []byte {
	t.Helper()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Timeout: 5 * time.Second}).Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(2 * time.Second))
	c.Write(payload)
	b, _ := io.ReadAll(io.LimitReader(c, 4096)) // EOF, a reset and a timeout all mean no response
	return b
}

// statusOverTLS sends an HTTP request over TLS and returns the status, or 0 if there is no
// response.
func statusOverTLS(from net.IP, addr string, config *tls.Config, method, path string) int {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		d := tls.Dialer{NetDialer: &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}, Config: config}
		return d.DialContext(ctx, "tcp", addr)
	}
	c := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	req, err := http.NewRequest(method, "http://"+addr+path, strings.NewReader("{}"))
	if err != nil {
		return -1
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}

// selfSignedTLS returns a TLS configuration with a self-signed certificate that trusts any server.
func selfSignedTLS(t *testing.T) *tls.Config {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	c, err := pki.JoinTLSConfig(key, [32]byte{}, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	c.VerifyConnection = nil
	return c
}

// foreignCATLS returns a TLS configuration whose certificate names the given cluster but comes from
// a different CA.
func foreignCATLS(t *testing.T, cluster, node string) *tls.Config {
	t.Helper()
	ca, err := pki.NewCA(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Sign(pki.Identity{Cluster: cluster, Node: node}, key.Public(), time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair := tls.Certificate{Certificate: [][]byte{cert.Raw, ca.Cert.Raw}, PrivateKey: key, Leaf: cert}
	return &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}
}

// The test probes every port of a node from another address, in every way that needs no cluster
// certificate. Only the proxy may respond.
func TestOnlyProxyServesUnauthenticatedClients(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 2, actsSpec(1, 1))
	n := c.Nodes[0]
	if _, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	s, err := n.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	from := net.ParseIP(testutil.ReserveNetwork() + ".1")
	garbage := make([]byte, 2048)
	rand.Read(garbage)
	ports := listenAddrs(t, n.Pid())
	if len(ports) < 5 {
		t.Fatalf("the node listens only on %v", ports)
	}
	public := net.JoinHostPort(n.IP, testcluster.ProxyPort())
	for _, addr := range ports {
		host, port, _ := net.SplitHostPort(addr)
		get := []byte("GET /v1/ps HTTP/1.1\r\nHost: " + addr + "\r\nConnection: close\r\n\r\n")
		switch {
		case strings.HasPrefix(host, "169.254."): // only for this machine and its containers; agent/network/firewall blocks everyone else
			continue
		case addr == public:
			if b := sendRaw(t, from, addr, get); !bytes.HasPrefix(b, []byte("HTTP/1.1 ")) {
				t.Errorf("response of the proxy = %q, want HTTP", b)
			}
			continue
		case port == "7483":
			if ip := net.ParseIP(host); !ip.IsLoopback() {
				t.Errorf("metrics listen on %s, want loopback", addr)
			}
			continue
		}
		for name, payload := range map[string][]byte{"HTTP": get, "noise": garbage, "the HTTP/2 preface": []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), "zeros": make([]byte, 512)} {
			// The server may reject the data with a TLS alert, which is 7 bytes.
			if b := sendRaw(t, from, addr, payload); len(b) > 7 {
				t.Errorf("%s responded to %s with %q", addr, name, b)
			}
		}
		for _, path := range []string{"/v1/ps", "/v1/status", "/v1/trust", "/v1/token", "/v1/snapshot", "/v1/logs?service=acts", "/v1/node/report", "/metrics", "/"} {
			for name, config := range map[string]*tls.Config{
				"no certificate":                               {MinVersion: tls.VersionTLS13, InsecureSkipVerify: true},
				"another cluster's certificate":                foreignCATLS(t, strings.Repeat("ab", 16), "n2"),
				"another CA's certificate with our cluster ID": foreignCATLS(t, s.ClusterID, "n2"),
			} {
				if code := statusOverTLS(from, addr, config, "GET", path); code != 0 {
					t.Errorf("%s%s with %s: %d", addr, path, name, code)
				}
			}
			// The API rejects a self-signed certificate with an explanation. Raft does not respond
			// at all.
			if code := statusOverTLS(from, addr, selfSignedTLS(t), "GET", path); code != 0 && (code != 403 && code != 404 || port != "7480") {
				t.Errorf("%s%s with a self-signed certificate: %d", addr, path, code)
			}
		}
		for _, path := range []string{"/v1/propose", "/v1/services", "/v1/init", "/v1/people", "/v1/suspect"} {
			if code := statusOverTLS(from, addr, selfSignedTLS(t), "POST", path); code != 0 && code != 403 {
				t.Errorf("POST %s%s with a self-signed certificate: %d", addr, path, code)
			}
		}
	}
}

// scrapeMetrics returns a node's metrics as text.
func scrapeMetrics(n *testcluster.Node) (string, error) {
	resp, err := http.Get("http://" + net.JoinHostPort(n.IP, "7483") + "/metrics")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

// metricValue returns the value of one metric of a node.
func metricValue(t *testing.T, n *testcluster.Node, name string) float64 {
	t.Helper()
	text, err := scrapeMetrics(n)
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^` + name + ` ([0-9.e+]+)$`).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no %s in\n%s", name, text)
	}
	v, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// The test sends idle connections, garbage on every port, forged gossip, oversized gossip with the
// cluster's own ID, and 10,000 joins with forged tokens. The leader must stay, requests must
// succeed, a legitimate node must be able to join meanwhile, the log must stay short, and nothing
// may leak.
func TestClusterSurvivesHostileTraffic(t *testing.T) {
	runParallel(t)
	limitHeavyTests(t)
	// The disk that the three nodes share may stall for longer than the lan profile's election
	// timeout.
	c, ctx := startCluster(t, 3, actsSpec(2, 2), "--profile=cloud")
	n := c.Nodes[0]
	if _, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 2); err != nil {
		t.Fatal(err)
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	before := raftTerm(t, ctx, leader)
	goroutines, memory := metricValue(t, leader, "go_goroutines"), metricValue(t, leader, "process_resident_memory_bytes")
	token, err := n.Ctl(ctx, "token", "show", "-q")
	if err != nil {
		t.Fatal(err)
	}
	load, stop := context.WithCancel(ctx)
	var l testcluster.Load
	var loading sync.WaitGroup
	served := c.Nodes[1]
	loading.Go(func() { l.Run(load, served, "/api/v1/categories", 5*time.Millisecond) })

	var idle []net.Conn
	for _, port := range []string{"7480", "7481", "7482"} {
		for i := range 200 {
			conn, err := net.Dial("tcp", net.JoinHostPort(leader.IP, port))
			if err != nil {
				t.Fatal(err)
			}
			idle = append(idle, conn)
			if i%2 == 0 {
				garbage := make([]byte, 64)
				rand.Read(garbage)
				conn.Write(garbage)
			}
		}
	}
	udp, err := net.Dial("udp", net.JoinHostPort(leader.IP, "7482"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5000 {
		packet := make([]byte, 1+i%1200)
		rand.Read(packet)
		packet[0] = byte(i % 16) // memberlist's message types, and some invalid ones
		udp.Write(packet)
	}
	udp.Close()

	from := net.ParseIP(testutil.ReserveNetwork() + ".1")
	s, err := leader.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	waitForGossip := sendOversizedGossip(t, leader, from, s.ClusterID)
	waitForFlood := floodJoins(t, ctx, leader, from, 10_000)
	late := testcluster.AddNode(c.Cluster, "n4", leader.IP[:strings.LastIndex(leader.IP, ".")]+".44")
	if err := late.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := late.JoinWithToken(ctx, leader, token); err != nil {
		t.Errorf("legitimate join: %s", out)
	}
	checkValidTokenIsRateLimited(t, ctx, leader, from, token)
	began := time.Now()
	got := waitForFlood()
	t.Logf("%d forged joins were rejected within %s after the legitimate one", got, time.Since(began).Round(time.Millisecond))
	if n := waitForGossip(); n > 0 {
		t.Errorf("the node read all 4 MiB of gossip from %d unauthenticated connections", n)
	}
	for _, conn := range idle {
		conn.Close()
	}
	stop()
	loading.Wait()
	if failed := l.Failures(); len(failed) > 0 || l.OK.Load() < 50 {
		t.Errorf("%d requests, %d failed: %+v", l.OK.Load(), len(failed), failed[:min(3, len(failed))])
	}
	if after := raftTerm(t, ctx, leader); after != before {
		t.Errorf("the leader was lost: term %d, then %d", before, after)
	}
	if lines := strings.Count(leader.Log(100_000), "connections refused"); lines < 1 || lines > 5 {
		t.Errorf("%d log lines about rejected connections, want 1 to 5", lines)
	}
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 100*time.Millisecond, func() error {
		out, err := leader.Ctl(ctx, "nodes")
		if err != nil || strings.Count(out, "alive") != 4 || strings.Contains(out, "intruder") {
			return fmt.Errorf("%v\n%s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 100*time.Millisecond, func() error {
		if now := metricValue(t, leader, "go_goroutines"); now > goroutines+60 {
			return fmt.Errorf("%v goroutines, %v before", now, goroutines)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	if now := metricValue(t, leader, "process_resident_memory_bytes"); now > memory+256<<20 {
		t.Errorf("%.0f MiB, %.0f before", now/(1<<20), memory/(1<<20))
	}
}

// sendOversizedGossip starts sending 4 MiB of gossip on each of 100 connections. The sender has no
// key but knows the cluster ID, which a node's certificate reveals. The returned function waits
// until all connections are done and returns how many sent all their data.
func sendOversizedGossip(t *testing.T, n *testcluster.Node, from net.IP, cluster string) func() int64 {
	t.Helper()
	const size = 4 << 20
	// The label, the type of an encrypted message, and its length.
	header := append([]byte{244, byte(len(cluster))}, cluster...)
	payload := append(binary.BigEndian.AppendUint32(append(header, 10), size), make([]byte, size)...)
	var sent atomic.Int64
	var wg sync.WaitGroup
	for range 100 {
		conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).Dial("tcp", net.JoinHostPort(n.IP, "7482"))
		if err != nil {
			t.Fatal(err)
		}
		conn.(*net.TCPConn).SetWriteBuffer(64 << 10) // buffered data must not count as read
		wg.Go(func() {
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(time.Minute))
			if _, err := conn.Write(payload); err == nil {
				sent.Add(1)
			}
		})
	}
	return func() int64 { wg.Wait(); return sent.Load() }
}

// checkValidTokenIsRateLimited checks that even a valid token is rejected, without being examined,
// from the address of a flood.
func checkValidTokenIsRateLimited(t *testing.T, ctx context.Context, n *testcluster.Node, from net.IP, token string) {
	t.Helper()
	good, err := pki.ParseToken(strings.TrimSpace(token))
	if err != nil {
		t.Fatal(err)
	}
	flooder := api.NewClient(n.IP+":7480", transportFrom(t, from))
	defer flooder.Close()
	_, err = flooder.Admit(ctx, api.AdmitRequest{Node: fsm.Node{ID: "n5"}, Secret: good.Secret[:], Now: time.Now().UnixMilli(), Protocol: 1})
	if !errors.Is(err, api.ErrTooMany) || !strings.Contains(err.Error(), "wait ") {
		t.Errorf("valid token from the flooding address: %v, want ErrTooMany", err)
	}
}

// transportFrom returns a transport that connects from an address with a self-signed certificate.
func transportFrom(t *testing.T, from net.IP) *http.Transport {
	config := selfSignedTLS(t)
	return &http.Transport{MaxIdleConnsPerHost: 1, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return (&tls.Dialer{NetDialer: &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}, Config: config}).DialContext(ctx, "tcp", addr)
	}}
}

// floodJoins starts sending joins with forged tokens from an address. The returned function waits
// until all are rejected, or for a minute, and returns the number rejected. Only the joins of two
// rate limit windows may have their token examined.
func floodJoins(t *testing.T, ctx context.Context, n *testcluster.Node, from net.IP, total int64) func() int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	var left, refused, examined atomic.Int64
	left.Store(total)
	var wg sync.WaitGroup
	for range 16 {
		transport := transportFrom(t, from)
		wg.Go(func() {
			defer transport.CloseIdleConnections()
			c := api.NewClient(n.IP+":7480", transport)
			for i := 0; left.Add(-1) >= 0 && ctx.Err() == nil; i++ {
				q := api.AdmitRequest{Node: fsm.Node{ID: "intruder"}, Secret: bytes.Repeat([]byte{byte(i)}, 16),
					Now: time.Now().UnixMilli(), Protocol: 1}
				_, err := c.Admit(ctx, q)
				switch {
				case errors.Is(err, api.ErrTooMany):
					refused.Add(1)
				case errors.Is(err, fsm.ErrRefused):
					refused.Add(1)
					examined.Add(1)
				case err == nil:
					t.Error("a forged token was accepted")
				}
				if i%100 == 99 {
					transport.CloseIdleConnections() // forces a new handshake
				}
			}
		})
	}
	return func() int64 {
		defer cancel()
		wg.Wait()
		if n := refused.Load(); n < total && ctx.Err() == nil {
			t.Errorf("%d of %d joins were rejected", n, total)
		}
		if n := examined.Load(); n < 1 || n > 60 {
			t.Errorf("%d tokens were examined, want 1 to 60", n)
		}
		return refused.Load()
	}
}
