package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/host/handover"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// handoverDB has a replica on each node. Port 7000 is undeclared.
const handoverDB = `name: db
image: IMAGE
protocol: tcp
container_port: 5432
command: ["5432", "7000"]
env: {NAME: db}
scale: {min: %d}
drain: 1s
ports: [{public: 5433, container: 5432}]
volumes: [{name: db, target: /data, scope: replica}]
` + fastRollout

func useFakeSystemd(t *testing.T, n *testcluster.Node) {
	manager, err := testutil.NewFakeSystemd(testutil.TempDir(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(manager.Close)
	n.Manager = manager
}

// startHandoverCluster starts nodes that can be reloaded, and returns the rows of handoverDB.
func startHandoverCluster(t *testing.T, nodes int, flags []string) (*cluster, []testcluster.Row) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "service addresses need root")
	}
	c := newVolumeCluster(t, nodes, testdataImage(t, "ports"), func(n *testcluster.Node) {
		useFakeSystemd(t, n)
		n.ExtraArgs = append(n.ExtraArgs, flags...)
	})

	c.apply(fmt.Sprintf(handoverDB, nodes))
	return c, c.awaitHealthy("db", nodes)
}

// echoConn is an open connection to testdata/ports.
type echoConn struct {
	name string
	in   *bufio.Reader
	out  io.Writer
}

func (e echoConn) checkOpen() error {
	fmt.Fprintln(e.out, "ping")
	if line, err := e.in.ReadString('\n'); line != "ping\n" {
		return fmt.Errorf("%s: read %q, %v, want the echo", e.name, line, err)
	}
	return nil
}

func (c *cluster) newEchoConn(name string, in io.Reader, out io.Writer) echoConn {
	c.t.Helper()
	e := echoConn{name, bufio.NewReader(in), out}
	if _, err := e.in.ReadString('\n'); err != nil {
		c.t.Fatalf("%s: read the greeting: %v", name, err)
	}
	return e
}

// connectFrom connects from inside a container. It bypasses 'orchctl exec', which a reload ends.
func (c *cluster) connectFrom(row testcluster.Row, addr string) echoConn {
	c.t.Helper()
	id, err := testcluster.ContainerID(c.ctx, row)
	c.must(err)

	cmd := exec.CommandContext(c.ctx, "docker", "exec", "-i", id, "/ports", "pipe", addr)
	out, err := cmd.StdinPipe()
	c.must(err)
	in, err := cmd.StdoutPipe()
	c.must(err)
	c.must(cmd.Start())
	c.t.Cleanup(func() {
		out.Close()
		cmd.Wait()
	})
	return c.newEchoConn(addr+" from "+row.Node, in, out)
}

func (c *cluster) connectPublished(n *testcluster.Node) echoConn {
	c.t.Helper()
	var conn net.Conn
	c.await("the published port is open", func() (err error) {
		conn, err = net.Dial("tcp", n.IP+":5433")
		return err
	})
	c.t.Cleanup(func() { conn.Close() })

	deadline, _ := c.ctx.Deadline()
	conn.SetDeadline(deadline)
	return c.newEchoConn("the published port of "+n.ID, conn, conn)
}

func (c *cluster) expectOpen(when string, conns ...echoConn) {
	c.t.Helper()
	for _, conn := range conns {
		if err := conn.checkOpen(); err != nil {
			c.t.Fatalf("%s: %v", when, err)
		}
	}
}

func (c *cluster) expectOpenFor(d time.Duration, when string, conns ...echoConn) {
	c.t.Helper()
	began := time.Now()
	c.await("the connections outlive the longest drain", func() error {
		c.expectOpen(when, conns...)
		if age := time.Since(began); age < d {
			return fmt.Errorf("they have lasted only %s", age)
		}
		return nil
	})
}

func (c *cluster) awaitEnd(conn echoConn) {
	c.t.Helper()
	c.await(conn.name+" ends", func() error {
		if conn.checkOpen() == nil {
			return errors.New("it is still open")
		}
		return nil
	})
}

// Connections outlive two reloads of the caller's node and of the callee's, and drains still
// wait for them. The third reload ends them, and no old process outlives the newest.
func TestReloadCutsNoConnection(t *testing.T) {
	runParallelIdle(t)
	const drain = 8 * time.Second
	flags, streamSpec := streamService(t, 1, drain)
	c, rows := startHandoverCluster(t, 2, flags)
	c.applyFile("stream", streamSpec)
	c.awaitHealthy("stream", 1)
	caller, callee := c.node(rows[0].Node), c.node(rows[1].Node)

	conns := []echoConn{c.connectPublished(caller), c.connectPublished(caller), c.connectPublished(callee)}
	for _, addr := range []string{"db:5432", "db:5432", "db-1:5432", "db-2:5432", "db-1:7000", "db-2:7000"} {
		conns = append(conns, c.connectFrom(rows[0], addr))
	}
	sessions := []*echoSession{startEchoSession(t, c.ctx, c, caller), startEchoSession(t, c.ctx, c, callee)}

	for i, n := range []*testcluster.Node{callee, caller, callee, caller} {
		c.must(n.Reload())
		c.expectOpenFor(drain+2*time.Second, fmt.Sprintf("after reload %d, of %s", i+1, n.ID), conns...)
		c.must(errors.Join(sessions[0].checkOpen(), sessions[1].checkOpen()))
	}

	restarted := time.Now()
	c.ctl("restart", "stream", "--wait", "0")
	if lasted := (<-sessions[0].ended).Sub(restarted); lasted < drain-time.Second {
		t.Errorf("a WebSocket was closed %s after the restart, want the drain timeout of %s", lasted, drain)
	}
	if events := c.ctl("events"); strings.Contains(events, "outdated state") {
		t.Errorf("a drain waited for a process with an old table:\n%s", events)
	}

	recent := c.connectPublished(caller)
	c.must(caller.Reload())
	c.awaitEnd(conns[0])
	c.expectOpen("after the third reload", recent)

	c.must(callee.Stop(time.Minute))
	c.must(callee.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
}

func TestOldProcessesExitWhenTheNewestIsKilled(t *testing.T) {
	runParallelIdle(t)
	c, _ := startHandoverCluster(t, 1, nil)
	n := c.Nodes[0]
	for range 2 {
		conn := c.connectPublished(n)
		c.must(n.Reload())
		c.expectOpen("after a reload", conn)
	}

	newest, err := os.FindProcess(n.Pid())
	c.must(err)
	c.must(newest.Kill())
	c.must(n.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
}

// startReleasedNode runs handoverDB on one node of a release, so that the cluster has that release's level.
func startReleasedNode(t *testing.T, release string) (*cluster, *testcluster.Node) {
	configure := useRelease(t, release)
	runParallelIdle(t)
	if os.Geteuid() != 0 {
		testutil.Missing(t, "service addresses need root")
	}

	c := newVolumeCluster(t, 1, testdataImage(t, "ports"), configure, func(n *testcluster.Node) { useFakeSystemd(t, n) })
	c.apply(fmt.Sprintf(handoverDB, 1))
	c.awaitHealthy("db", 1)
	return c, c.Nodes[0]
}

// The seventh release is stopped for its upgrade, which ends its connections. The next handover ends none.
func TestHandoverWithSeventhRelease(t *testing.T) {
	c, n := startReleasedNode(t, seventhRelease)

	ofRelease := c.connectPublished(n)
	c.upgradeStopped()
	c.awaitEnd(ofRelease)
	c.awaitHealthy("db", 1)

	conn := c.connectPublished(n)
	c.must(n.Reload())
	c.expectOpenFor(2*handover.DrainTimeout, "after the reload", conn)

	c.must(n.Stop(time.Minute))
	c.must(n.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
}

// The last release hands over to this code, and takes over from it again.
func TestHandoverWithLastRelease(t *testing.T) {
	c, n := startReleasedNode(t, lastRelease)
	released := n.Binary

	ofRelease := c.connectPublished(n)
	n.Binary = ""
	c.must(n.Reload())
	c.expectOpenFor(2*handover.DrainTimeout, "after the upgrade", ofRelease)
	c.must(ofRelease.out.(net.Conn).Close())
	c.must(n.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))

	conn := c.connectPublished(n)
	n.Binary = released
	c.must(n.Reload())
	c.expectOpenFor(2*handover.DrainTimeout, "after the downgrade", conn)

	c.must(n.Stop(time.Minute))
	c.must(n.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
}

// The removed node is suspended, so only the old process of the other can end the connection.
func TestOldProcessClosesConnectionsOfARemovedNode(t *testing.T) {
	runParallelIdle(t)
	c, rows := startHandoverCluster(t, 3, nil)
	caller, callee := c.node(rows[0].Node), c.node(rows[1].Node)
	c.via = callee

	conn := c.connectFrom(rows[0], "db-2:7000")
	c.must(callee.Reload())
	c.expectOpenFor(2*handover.DrainTimeout, "after the reload", conn)

	suspended, err := os.FindProcess(caller.Pid())
	c.must(err)
	c.must(suspended.Signal(syscall.SIGSTOP))
	defer caller.Kill()

	c.awaitSuccess("", "node", "rm", caller.ID, "--yes")
	c.must(callee.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
}

// A call that an old process relays is listed, and ends when it is no longer allowed.
func TestOldProcessEndsForbiddenCall(t *testing.T) {
	runParallelIdle(t)
	c := startCallerCluster(t, 1, func(n *testcluster.Node) { useFakeSystemd(t, n) })
	c.ctl("project", "create", "staging")
	c.applyCallers("shop", "name: cache, command: [serve, shop], shared_with: [staging]")
	c.applyCallers("staging", "name: web, command: [serve, staging]")

	web := c.firstContainer("staging-web")
	held := make(chan error, 1)
	go func() {
		_, err := testcluster.Docker(c.ctx, "exec", web, "/caller", "hold", "cache:9000")
		held <- err
	}()

	isOpen := func(call api.Call) bool { return call.Open == 1 }
	c.waitForCall("staging-web", "cache", isOpen)
	for range 2 {
		c.must(c.via.Reload())
		c.waitForCall("staging-web", "cache", isOpen)
	}

	c.applyCallers("shop", "name: cache, command: [serve, shop]")
	c.must(<-held)
	c.must(c.via.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
}
