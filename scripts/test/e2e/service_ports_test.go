package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// db becomes healthy only by reaching itself by name, like the members of a database cluster.
const multiPortDB = `name: db
image: %s
protocol: tcp
container_port: 5432
command: ["5432", "80", "7000"]
env: {NAME: db}
health: {command: [/ports, dial, "db:5432"]}
scale: {min: 1, max: 1}
ports: [{public: 443, container: 7000}, {public: %d, container: 5432, address: 127.0.0.1}, {public: 2222, container: 80}]
` + fastRollout

const multiPortWeb = `name: web
image: %s
container_port: 3000
command: ["3000", "443"]
env: {NAME: web}
scale: {min: 3, max: 3}
ports: [{public: 8900, container: 3000}%s]
` + fastRollout

// Containers on every node reach each port of another service by name, and every node serves the
// published ports. Connections survive the removal of another port and a handover.
func TestEveryPortIsReachable(t *testing.T) {
	runParallel(t)
	if testcluster.ProxyPort() != "80" {
		testutil.Missing(t, "service addresses need root")
	}
	image := testdataImage(t, "ports")
	c, ctx := startClusterWith(t, 3, "", func(n *testcluster.Node) {
		m, err := testutil.NewFakeSystemd(testutil.TempDir(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(m.Close)
		n.Manager = m
	})
	taken, err := net.Listen("tcp", c.Nodes[1].IP+":2222")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	loopback := testutil.ReservePort()
	c.applyFile("db", fmt.Sprintf(multiPortDB, image, loopback))
	c.applyFile("web", fmt.Sprintf(multiPortWeb, image, ", {public: 8901, container: 443}"))
	var rows []testcluster.Row
	for _, n := range c.Nodes {
		if rows, err = n.WaitHealthy(stepContext(t, ctx, 30*time.Second), 4); err != nil {
			t.Fatal(err)
		}
	}
	var dbNode *testcluster.Node
	var open []net.Conn
	for _, n := range c.Nodes {
		for _, row := range rowsOn(rows, n.ID) {
			if row.Service == "db" {
				dbNode = n
				continue
			}
			checkPortsByName(t, ctx, row)
		}
		checkPublishedHTTP(t, n.IP+":8900")
		dialGreeting(t, n.IP+":8901", "web:443")
		open = append(open, dialGreeting(t, n.IP+":443", "db:7000"))
	}
	dialGreeting(t, fmt.Sprint("127.0.0.1:", loopback), "db:5432")
	checkRefused(t, ctx, fmt.Sprint(c.Nodes[0].IP, ":", loopback))
	status, _ := c.Nodes[0].Ctl(ctx, "status") // exits with an error if something is impaired
	if want := "on n2, port 2222 of db cannot be opened"; !strings.Contains(strings.Join(strings.Fields(status), " "), want) || strings.Count(status, "cannot be opened") != 1 {
		t.Errorf("status does not report only %q:\n%s", want, status)
	}

	c.applyFile("web", fmt.Sprintf(multiPortWeb, image, ""))
	if err := dbNode.Reload(); err != nil {
		t.Fatal(err)
	}
	for i, n := range c.Nodes {
		checkRefused(t, ctx, n.IP+":8901")
		checkPublishedHTTP(t, n.IP+":8900")
		dialGreeting(t, n.IP+":443", "db:7000").Close()
		open[i].SetDeadline(time.Now().Add(30 * time.Second))
		fmt.Fprint(open[i], "still here ")
		open[i].(*net.TCPConn).CloseWrite()
		if rest, err := io.ReadAll(open[i]); string(rest) != "still here bye" {
			t.Errorf("connection through %s after the handover on %s: read %q, %v, want the echo", n.ID, dbNode.ID, rest, err)
		}
	}
}

// checkPortsByName connects from inside a container.
func checkPortsByName(t *testing.T, ctx context.Context, from testcluster.Row) {
	t.Helper()
	id, err := testcluster.ContainerID(ctx, from)
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{"db:5432", "db:7000", "db:80", "web:443"} {
		if out, err := testcluster.Docker(ctx, "exec", id, "/ports", "dial", addr); strings.TrimSpace(out) != addr+"\nhello bye" {
			t.Errorf("%s from %s: read %q, %v, want the greeting and the echo", addr, from.Node, out, err)
		}
	}
	if out, err := testcluster.Docker(ctx, "exec", id, "/ports", "dial", "db:7001"); !strings.Contains(fmt.Sprint(out, err), "connect: connection refused") {
		t.Errorf("a closed port from %s: %q, %v, want a refused connection", from.Node, out, err)
	}
}

// dialGreeting connects and checks which service and port respond.
func dialGreeting(t *testing.T, addr, want string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	if line, err := bufio.NewReader(conn).ReadString('\n'); line != want+"\n" {
		t.Fatalf("%s: greeting = %q, %v, want %s", addr, line, err, want)
	}
	return conn
}

func checkPublishedHTTP(t *testing.T, addr string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 30 * time.Second}
	resp, err := client.Get("http://" + addr)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); string(body) != addr+" http" {
		t.Errorf("%s: body = %q, want the Host and the X-Forwarded-Proto of a proxied request", addr, body)
	}
}

func checkRefused(t *testing.T, ctx context.Context, addr string) {
	t.Helper()
	err := testcluster.Poll(stepContext(t, ctx, 10*time.Second), 50*time.Millisecond, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return nil
		}
		conn.Close()
		return fmt.Errorf("%s accepts connections", addr)
	})
	if err != nil {
		t.Error(err)
	}
}
