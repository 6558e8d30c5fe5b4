package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const tunnelTestPath = "/api/v1/_health?confidential"

// natScenario has three nodes that reach each other only through 1:1 NAT.
type natScenario struct {
	*cluster
	network *cloudNetwork
}

func startNATCluster(t *testing.T) natScenario {
	cn := newCloudNetwork(t)
	processes := *binaries
	processes.Engine = "process" // Docker publishes ports only outside the namespaces
	ctx := stepContext(t, t.Context(), 6*time.Minute)
	c := natScenario{newCluster(t, ctx, testcluster.New(&processes, testutil.TempDir(t), 0)), cn}
	c.waitTime = time.Minute
	c.pollInterval = 300 * time.Millisecond
	cleanUpCluster(t, c.cluster)
	for i, m := range cn.machines {
		public := fmt.Sprint("198.51.100.", i+1)
		cn.mapPublicIP(public, privateIP(i))
		cn.mustRun("ip", "netns exec "+cn.router.ns+" iptables -w -t nat -A POSTROUTING -s "+privateIP(i)+" -j SNAT --to-source "+public)
		c.runOn(i, "iptables -w -A OUTPUT -o eth0 -d 10.77.0.0/24 -j DROP")
		n := testcluster.AddNode(c.Cluster, fmt.Sprint("n", i+1), public)
		n.Wrapper = []string{"ip", "netns", "exec", m.ns}
		n.ExtraArgs = []string{
			"--addr=" + privateIP(i), "--advertise-addr=" + public, "--proxy-addr=" + privateIP(i) + ":80",
			"--metrics-addr=127.0.0.1:7483", "--profile=cloud",
		}
		t.Cleanup(func() { // purge runs outside the namespace; this also ends wireguard-go
			if n.Kill(); c.tunnelName(i) != "" {
				c.runOn(i, "ip link del "+c.tunnelName(i))
			}
		})
	}
	c.via = c.Nodes[0]
	manager, err := testutil.NewFakeSystemd(testutil.TempDir(t))
	c.must(err)
	t.Cleanup(manager.Close)
	c.Nodes[1].Manager = manager
	c.HTTP.Transport = &http.Transport{DialContext: func(_ context.Context, network, addr string) (net.Conn, error) {
		return cn.client.dial(clientIP, network, addr, 10*time.Second)
	}, MaxIdleConnsPerHost: testcluster.Workers}
	spec, err := c.WriteSpec("acts", actsSpec(3, 3))
	c.must(err)
	c.joinOverPublicAddresses()
	c.ctl("apply", "--yes", "--wait", "0", "-f", spec)
	for _, n := range c.Nodes {
		_, err = n.WaitHealthy(c.ctx, 3)
		c.must(err)
	}
	return c
}

// joinOverPublicAddresses forms the cluster without the tunnel, which takes a user's choice.
func (c natScenario) joinOverPublicAddresses() {
	if err := c.Up(c.ctx, ""); err == nil || !strings.Contains(err.Error(), "'orchctl wireguard on'") {
		c.t.Fatalf("join before a choice: error = %v, want advice on WireGuard", err)
	}

	c.ctl("wireguard", "off")
	for _, n := range c.Nodes[1:] {
		_, err := n.Join(c.ctx, c.Nodes[0])
		c.must(err)
	}
}

func (c natScenario) runOn(machine int, command string) {
	c.network.mustRun("ip", "netns exec "+c.network.machines[machine].ns+" "+command)
}

func (c natScenario) tunnelName(machine int) string {
	links, err := runCommand("ip", "-n", c.network.machines[machine].ns, "link")
	c.must(err)
	return regexp.MustCompile(`orchwg\w+`).FindString(links)
}

func (c natScenario) waitForOutput(pattern string, args ...string) {
	c.t.Helper()
	c.await("the output matches", func() error {
		if out, _ := c.Nodes[0].Ctl(c.ctx, args...); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("orchctl %v does not match %q:\n%s", args, pattern, out)
		}
		return nil
	})
}

// capture sends requests to the first node. It returns how many containers responded, and whether
// the router saw the text of a request to another node.
func (c natScenario) capture() (containers int, readable bool) {
	const allProtocols = unix.ETH_P_ALL << 8 // in network byte order
	var fd int
	c.must(c.network.router.runInside(func() (err error) {
		fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, allProtocols)
		return err
	}))
	defer unix.Close(fd)
	c.must(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20))
	var load testcluster.Load
	load.Burst(c.ctx, c.Nodes[:1], tunnelTestPath, 30)
	for packet := make([]byte, 1<<16); ; {
		n, err := unix.Read(fd, packet)
		if err != nil {
			return len(load.Shares()), readable
		}
		readable = readable || bytes.Contains(packet[:n], []byte(tunnelTestPath)) && net.IP(packet[12:16]).String() != clientIP
	}
}

func (c natScenario) waitForEncryptedRequests() {
	c.t.Helper()
	c.await("requests are encrypted", func() error {
		containers, readable := c.capture()
		if readable {
			c.t.Fatal("a request between nodes was readable")
		}
		if containers < 3 {
			return fmt.Errorf("%d containers responded, want 3", containers)
		}
		return nil
	})
}

func (c natScenario) turnOnUnderLoad() {
	var load testcluster.Load
	var senders sync.WaitGroup
	ctx, stop := context.WithCancel(c.ctx)
	defer senders.Wait()
	defer stop()
	for _, n := range c.Nodes {
		senders.Go(func() { load.Run(ctx, n, "/api/v1/_health", 100*time.Millisecond) })
	}
	c.runOn(2, "iptables -w -I INPUT -p udp --dport 7484 -j DROP")
	if out, err := c.Nodes[1].Ctl(c.ctx, "wireguard", "on", "--timeout=5s"); err == nil {
		c.t.Fatalf("success despite a blocked port: %s", out)
	}
	c.waitForOutput(`node n2: no response from n3 .*7484/udp.*\n.*not encrypted`, "status")
	c.runOn(2, "iptables -w -D INPUT -p udp --dport 7484 -j DROP")
	c.ctl("wireguard", "on")
	c.waitForEncryptedRequests()
	if failures := load.Failures(); len(failures) > 0 || load.OK.Load() == 0 {
		c.t.Errorf("%d requests succeeded, and these failed: %v", load.OK.Load(), failures)
	}
}

func TestWireGuardBehindNAT(t *testing.T) {
	if _, err := exec.LookPath("wireguard-go"); err != nil {
		testutil.Missing(t, "%v", err)
	}
	runParallel(t)
	c := startNATCluster(t)
	if _, readable := c.capture(); !readable || c.tunnelName(0) != "" {
		t.Fatalf("without WireGuard: requests readable: %t, interface: %q", readable, c.tunnelName(0))
	}
	c.turnOnUnderLoad()

	t.Log("a blocked port while the tunnel is on")
	c.runOn(0, "iptables -w -I INPUT -p udp --dport 7484 -j DROP")
	c.waitForOutput(`node n1: no response from n2.*\n.*only the tunnel`, "status")
	if _, readable := c.capture(); readable {
		t.Error("requests fell back to plain text")
	}
	c.runOn(0, "iptables -w -D INPUT -p udp --dport 7484 -j DROP")
	c.waitForEncryptedRequests()

	t.Log("a reload and a crash")
	c.must(c.Nodes[1].Reload())
	c.waitForEncryptedRequests()
	c.Nodes[2].Kill()
	if c.tunnelName(2) == "" {
		t.Error("the tunnel ended with orchd")
	}
	c.must(c.Nodes[2].Start(c.ctx))
	c.waitForEncryptedRequests()

	t.Log("a restart without the interface, as after a reboot")
	c.Nodes[0].Kill()
	c.runOn(0, "ip link del "+c.tunnelName(0))
	c.must(c.Nodes[0].Start(c.ctx))
	c.waitForEncryptedRequests()

	t.Log("a removed node")
	c.Nodes[2].Kill()
	c.await("n3 is removed", func() error {
		_, err := c.Nodes[0].Ctl(c.ctx, "remove", "n3", "--force")
		return err
	})
	name := c.tunnelName(0)
	c.await("n2 is the only peer", func() error {
		return c.network.machines[0].runInside(func() error { return checkOnlyPeer(name, public2) })
	})
	c.waitForOutput("WireGuard is off", "wireguard", "off")
	c.await("the tunnel is off", func() error {
		if _, readable := c.capture(); !readable {
			return errors.New("requests still use the tunnel")
		}
		return nil
	})
}

func checkOnlyPeer(name, ip string) error {
	client, err := wgctrl.New()
	if err != nil {
		return err
	}
	defer client.Close()
	device, err := client.Device(name)
	if err == nil && (len(device.Peers) != 1 || !strings.HasPrefix(device.Peers[0].Endpoint.String(), ip+":")) {
		return fmt.Errorf("peers are %v, want only %s", device.Peers, ip)
	}
	return err
}
