package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	listenAllWeb = `name: web
image: %s
container_port: 3000
command: ["3000"]
scale: {min: 1, max: 1}
allow: [192.0.2.0/24, "2001:db8::100", "fe80::/10"]
ports: [{public: 3000, container: 3000}]
` + fastRollout

	// Its service address has a listener on port 443, and none on port 80.
	listenAllDB = `name: db
image: %s
protocol: tcp
container_port: 443
command: ["443", "80", "3000"]
env: {NAME: db}
scale: {min: 1, max: 1}
allow: [192.0.2.0/24, "2001:db8::100"]
ports: [{public: %d, container: 3000}]
` + fastRollout

	curlRefused = "exit status 7:"
)

// dualStackNode is a node with its own Docker Engine, in a namespace that only its client's reaches.
type dualStackNode struct {
	*cluster
	machine, client *netNamespace
}

func TestListenAll(t *testing.T) {
	runParallel(t)
	d := startDualStackNode(t)
	d.expectResponse("http://192.0.2.1/client", "192.0.2.100 for=")
	d.expectResponse("http://[2001:db8::1]", curlRefused)
	d.expectStatus("n1 serves requests on 192.0.2.1, but not on 2001:db8::1; to serve all its addresses, add --listen-all")

	d.restartWith("--listen-all")
	d.expectResponse("http://[2001:db8::1]/client", "2001:db8::100 for=")
	d.ip(d.machine, "addr add 192.0.2.2/24 dev eth0")
	cert, key := testutil.Certificate(t, t.TempDir(), "shop.example")
	d.ctl("cert", "put", cert, key)
	d.checkAllAddresses()
	d.checkServiceAddresses()
	d.must(d.via.Reload())
	d.must(d.via.WaitForPredecessors(stepContext(t, t.Context(), time.Minute)))
	d.checkAllAddresses()
	d.checkServiceAddresses()
	if status := d.ctl("status"); strings.Contains(status, "--listen-all") {
		t.Errorf("status notes an unserved address:\n%s", status)
	}

	d.restartWith()
	d.expectResponse("http://192.0.2.1/client", "192.0.2.100 for=")
	d.expectResponse("http://192.0.2.2", curlRefused)
	d.expectResponse("https://[2001:db8::1]", curlRefused)

	d.restartWith("--listen-all", "--proxy-addr=:80")
	d.expectResponse("http://[2001:db8::1]:3000/client", "2001:db8::100 for=")
	d.expectResponse("http://[2001:db8::1]:3000 --interface 2001:db8::101", "status 403")
	d.expectResponse("http://[2001:db8::1]:3001", "status 200")
	d.expectResponse("http://[2001:db8::1]:3001 --interface 2001:db8::101", "status 000")
	d.ctl("cert", "rm", "shop.example")
	d.applyInProject("shop", fmt.Sprintf(listenAllDB, d.image, 443))
	d.expectStatus("port 443 of shop-db cannot be opened: orchd listens there itself")
	d.must(d.via.Reload())
	d.expectStatus("port 443 of shop-db cannot be opened: orchd listens there itself")
}

func TestListenAllWithoutIPv6(t *testing.T) {
	runParallel(t)
	d := newDualStackNode(t)
	d.must(d.machine.runInside(func() error { return os.WriteFile("/proc/sys/net/ipv6/conf/all/disable_ipv6", []byte("1"), 0) }))
	d.ip(d.machine, "addr add 192.0.2.2/24 dev eth0")
	d.setFlags("--listen-all", "--engine=process")
	d.must(d.Up(stepContext(t, t.Context(), time.Minute), ""))
	d.expectResponse("http://192.0.2.2/-/alive", "status 200")
}

func (d dualStackNode) checkAllAddresses() {
	d.t.Helper()
	for _, via := range []string{"--http1.1 http://web", "--http2-prior-knowledge http://web", "--http1.1 https://shop.example", "--http2 https://shop.example"} {
		request := via + "/client --connect-to ::"
		d.expectResponse(request+"192.0.2.2:", "192.0.2.100 for=192.0.2.100;")
		d.expectResponse(request+"[2001:db8::1]:", `2001:db8::100 for="[2001:db8::100]";`)
		d.expectResponse(request+"[2001:db8::1]: --interface 2001:db8::101", "status 403")
	}
	for _, version := range []string{"--http1.1", "--http2-prior-knowledge"} {
		d.expectResponse(version+" http://[fe80::1%25eth0]/client", `fe80::100 for="[fe80::100]";`)
	}
	for _, client := range []string{"192.0.2.100", "2001:db8::100", "fe80::100"} {
		d.awaitText("="+client+" ", func() (string, error) { return d.via.Log(100), nil })
	}
	for _, published := range []string{":3000", ":3001"} {
		d.expectResponse("http://192.0.2.1"+published, "status 200")
		d.expectResponse("http://192.0.2.2"+published, curlRefused)
		d.expectResponse("http://[2001:db8::1]"+published, curlRefused)
	}
}

// checkServiceAddresses checks that ports 80 and 443 of db lead to it, and only from its project.
func (d dualStackNode) checkServiceAddresses() {
	d.t.Helper()
	dial := func(from, addr string) func() (string, error) {
		return func() (string, error) { return d.via.Ctl(d.t.Context(), "exec", from, "--", "/ports", "dial", addr) }
	}
	refusal, _ := dial("shop-db", "db:1")()
	_, addr, _ := strings.Cut(refusal, "dial tcp ")
	addr, _, _ = strings.Cut(addr, ":")
	for _, port := range []string{":80", ":443"} {
		d.awaitText("db"+port+" hello bye", dial("shop-db", "db"+port))
		d.awaitText(addr+port+": connect: connection refused", dial("blog-web", addr+port))
	}
}

func newDualStackNode(t *testing.T) dualStackNode {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "network namespaces need root")
	}
	d := dualStackNode{cluster: newCluster(t, t.Context(), testcluster.New(binariesFor(t), testutil.TempDir(t), 0))}
	d.waitTime = 20 * time.Second
	d.pollInterval = 200 * time.Millisecond
	d.machine, d.client = d.addNamespace(), d.addNamespace()
	d.ip(d.machine, "link add eth0 type veth peer name eth0 netns "+d.client.ns)
	for nn, host := range map[*netNamespace]string{d.machine: "1", d.client: "100"} {
		d.ip(nn, "link set eth0 addrgenmode none", "link set eth0 up", "link set lo up", "addr add 192.0.2."+host+"/24 dev eth0",
			"addr add 2001:db8::"+host+"/64 dev eth0 nodad", "addr add fe80::"+host+"/64 dev eth0 nodad")
	}
	d.ip(d.client, "addr add 2001:db8::101/64 dev eth0 nodad preferred_lft 0") // never the default source
	manager, err := testutil.NewFakeSystemd(testutil.TempDir(t))
	d.must(err)
	t.Cleanup(manager.Close)
	d.via = testcluster.AddNode(d.Cluster, "n1", "192.0.2.1")
	d.via.Manager, d.via.Wrapper = manager, []string{"nsenter", "--net=/run/netns/" + d.machine.ns}
	d.setFlags()
	cleanUpCluster(t, d.cluster)
	return d
}

// startDualStackEngine starts the node, with the image of a program in testdata.
func startDualStackEngine(t *testing.T, program string) dualStackNode {
	d, ctx := newDualStackNode(t), stepContext(t, t.Context(), 3*time.Minute)
	d.image = testdataImage(t, program)
	d.must(d.machine.runInside(func() (err error) {
		d.via.Engine, err = testcluster.StartEngine(ctx, filepath.Join(d.Dir, "e"))
		return err
	}))
	archive := filepath.Join(t.TempDir(), "image.tar")
	_, err := testcluster.Docker(ctx, "save", "-o", archive, d.image)
	d.must(err)
	_, err = d.via.Engine.Docker(ctx, "load", "-i", archive)
	d.must(err)
	d.must(d.Up(ctx, ""))
	return d
}

// startDualStackNode runs web and db in two isolated projects.
func startDualStackNode(t *testing.T) dualStackNode {
	d, ctx := startDualStackEngine(t, "ports"), stepContext(t, t.Context(), 3*time.Minute)
	d.ctl("project", "create", "blog")
	d.ctl("project", "create", "shop")
	d.applyInProject("blog", fmt.Sprintf(listenAllWeb, d.image))
	d.applyInProject("shop", fmt.Sprintf(listenAllDB, d.image, 3001))
	_, err := d.via.WaitHealthy(ctx, 2)
	d.must(err)
	return d
}

func (d dualStackNode) addNamespace() *netNamespace {
	nn := &netNamespace{t: d.t, ns: fmt.Sprintf("orche2e-%08x", rand.Uint32())}
	_, err := runCommand("ip", "netns", "add", nn.ns)
	d.must(err)
	d.t.Cleanup(func() { runCommand("ip", "netns", "del", nn.ns) })
	return nn
}

func (d dualStackNode) ip(nn *netNamespace, commands ...string) {
	d.t.Helper()
	for _, c := range commands {
		_, err := runCommand("ip", strings.Fields("-n "+nn.ns+" "+c)...)
		d.must(err)
	}
}

func (d dualStackNode) setFlags(flags ...string) {
	d.via.ExtraArgs = append(flags, "--metrics-addr=127.0.0.1:7483", "--access-log=1")
}

// restartWith changes the addresses, which a reload must refuse.
func (d dualStackNode) restartWith(flags ...string) {
	d.t.Helper()
	d.setFlags(flags...)
	if err := d.via.Reload(); err == nil || !strings.Contains(err.Error(), "'systemctl restart orchd' to change addresses") {
		d.t.Fatalf("reload with %v = %v, want the advice to restart", flags, err)
	}
	d.must(d.via.Stop(time.Minute))
	d.must(d.via.Start(stepContext(d.t, d.t.Context(), time.Minute)))
}

func (d dualStackNode) applyInProject(project, spec string) {
	d.t.Helper()
	d.applyFile(project, "project: "+project+"\n"+spec)
}

func (d dualStackNode) expectStatus(want string) {
	d.t.Helper()
	d.awaitText(want, func() (string, error) { return d.via.Ctl(d.t.Context(), "status") })
}

func (d dualStackNode) expectResponse(curlArgs, want string) {
	d.t.Helper()
	args := strings.Fields("netns exec " + d.client.ns + " curl -gsSk -m 30 --noproxy * " + curlArgs)
	d.awaitText(want, func() (string, error) { return runCommand("ip", append(args, "-w", " status %{http_code}")...) })
}

// awaitText waits until the output or the error of run contains want.
func (d dualStackNode) awaitText(want string, run func() (string, error)) {
	d.t.Helper()
	d.await("the text appears", func() error {
		if got := strings.Join(strings.Fields(fmt.Sprintln(run())), " "); !strings.Contains(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}
